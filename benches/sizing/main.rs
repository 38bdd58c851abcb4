//! The memory and disk that a map takes, compared with `etcd` from `PATH`.
//!
//! `cargo bench --bench sizing [-- [--megabytes N] [--value-bytes N] [--members 3] [--diskless]]`
//!
//! Each member is a process with default settings. The first one loads the content and overwrites it
//! three times. Of several members, the last one joins during the first overwrite. The peaks are those
//! of the member with the highest: resident memory, and allocated disk blocks sampled every 20 ms.
//! Durable members then restart, and the map is cleared.
//!
//! etcd runs as a single member. Its history is compacted after each tenth of the content.

mod etcd_run;
mod member;

use std::{
    fs,
    path::Path,
    process,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::Parser;
use member::{DISKLESS, DURABLE, Member, PASSES, Workload};
use mosaik_bench_support::{
    report::{comparison, result},
    usage::{DiskPeak, Peaks, disk_bytes, status_bytes},
};

/// How long after `clear()` the disk and the backup are measured.
const AFTER_CLEAR: Duration = Duration::from_secs(60);

#[derive(Parser)]
struct Options {
    /// Total size of the values
    #[arg(long, default_value_t = 300)]
    megabytes: u64,
    /// Size of each value
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    value_bytes: u64,
    /// Number of members
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    members: u8,
    /// Run the members without a data directory
    #[arg(long)]
    diskless: bool,
    /// Do not run etcd
    #[arg(long)]
    alone: bool,
    /// Passed by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [role @ (DURABLE | DISKLESS), dir, seeds @ ..] =
        &words.iter().map(String::as_str).collect::<Vec<_>>()[..]
    {
        return member::run((*role == DURABLE).then_some(dir), seeds);
    }
    let options = Options::parse();
    if !options.bench {
        return Ok(());
    }
    let dir = std::env::temp_dir().join(format!("mosaik-sizing-{}", process::id()));
    fs::create_dir(&dir)?;
    let outcome = compare(&options, &dir);
    fs::remove_dir_all(&dir)?;
    outcome
}

fn compare(options: &Options, dir: &Path) -> Result<()> {
    let &Options { megabytes, value_bytes, members, alone, .. } = options;
    let workload = Workload { keys: megabytes * 1_000_000 / value_bytes, value_bytes };
    let name = format!("sizing/{megabytes}MB/{value_bytes}B/{members}");
    if options.diskless {
        let peak = measure_diskless(workload, members, dir)?;
        result(&format!("{name}/diskless/peak-memory"), mb(peak), "MB");
        return Ok(());
    }
    let ours = measure(&name, workload, members, dir)?;
    let theirs = if alone || members > 1 { None } else { etcd_run::measure(workload, dir)? };
    let rows = [
        ("peak-memory", ours.memory, theirs.as_ref().map(|peaks| peaks.memory)),
        ("peak-disk", ours.disk, theirs.as_ref().map(|peaks| peaks.disk)),
    ];
    for (row, ours, theirs) in rows {
        let name = format!("{name}/{row}");
        match theirs {
            Some(theirs) => comparison(&name, mb(ours), "etcd", mb(theirs), "MB"),
            None => result(&name, mb(ours), "MB"),
        }
    }
    Ok(())
}

fn measure(name: &str, workload: Workload, count: u8, dir: &Path) -> Result<Peaks> {
    let print = |row: &str, bytes: u64| result(&format!("{name}/{row}"), mb(bytes), "MB");
    let dirs: Vec<_> = (0..count).map(|number| dir.join(format!("member{number}"))).collect();
    let disk = DiskPeak::watch(dirs.clone());
    let mut members = Member::start_all(&dirs[..(dirs.len() - 1).max(1)])?;
    let started = Instant::now();
    members[0].write(workload, 0)?;
    print("written-by-load", members[0].written()?);
    if let Some(late) = dirs.get(members.len()) {
        members.push(Member::start(DURABLE, late, &members)?);
    }
    for pass in 1..PASSES {
        members[0].write(workload, pass)?;
    }
    result(&format!("{name}/time"), started.elapsed().as_secs_f64(), "s");
    let memory = checked_peak(&mut members, workload)?;

    drop(members);
    let mut members = Member::start_all(&dirs)?;
    print("peak-memory-after-restart", checked_peak(&mut members, workload)?);

    members[0].ask("clear")?;
    sleep(AFTER_CLEAR);
    print("disk-after-clear", dirs.iter().map(|dir| disk_bytes(dir)).max().unwrap_or(0));
    print("memory-after-clear", status_bytes(members[0].pid(), "VmRSS:")?);
    let backup = dir.join("backup");
    members[0].ask(&format!("backup {}", backup.display()))?;
    print("backup-after-clear", fs::metadata(backup)?.len());
    Ok(Peaks { memory, disk: disk.finish() })
}

/// Returns the peak memory of members without a data directory.
fn measure_diskless(workload: Workload, count: u8, dir: &Path) -> Result<u64> {
    let mut members = Vec::new();
    for pass in 0..PASSES {
        let wanted = if pass == 0 { (count - 1).max(1) } else { count };
        for number in members.len()..wanted.into() {
            members.push(Member::start(DISKLESS, &dir.join(format!("member{number}")), &members)?);
        }
        members[0].write(workload, pass)?;
    }
    checked_peak(&mut members, workload)
}

/// Returns the highest peak memory, once every member has the values of the last pass.
fn checked_peak(members: &mut [Member], workload: Workload) -> Result<u64> {
    let mut peak = 0;
    for member in members {
        member.ask(&format!("check {} {}", workload.keys, PASSES - 1))?;
        peak = peak.max(status_bytes(member.pid(), "VmHWM:")?);
    }
    Ok(peak)
}

fn mb(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}
