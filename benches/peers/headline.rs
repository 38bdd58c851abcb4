//! Storing the figures of `--headline`, with the circumstances of the run.

use std::{collections::BTreeMap, fs, process::Command, thread};

use anyhow::{Context as _, Result, ensure};
use mosaik_bench_results::{Record, Run, load, percentile, publish, repository, save};

use crate::{
    options::{Case, Options},
    report::Runs,
    system::System,
    workloads::Workload,
};

/// The circumstances of this run.
pub(crate) struct Headline {
    commit: String,
    date: String,
    machine: String,
}

impl Headline {
    pub(crate) fn new() -> Result<Self> {
        // An invalid file should fail the run before it has measured anything.
        load()?;
        let mut commit = output("git", &["rev-parse", "--short=8", "HEAD"])?;
        let changed = ["status", "--porcelain", "--", "*.rs", "*Cargo.toml", "*Cargo.lock"];
        if !output("git", &changed)?.is_empty() {
            commit += " with changes";
        }
        Ok(Self { commit, date: output("date", &["-u", "+%F"])?, machine: machine()? })
    }

    /// Replaces the stored rows of one case at once, so that an interrupted run keeps them.
    pub(crate) fn store(&self, options: &Options, case: Case, all: &[Runs]) -> Result<()> {
        let Case { link, workload } = case;
        let run = Run {
            commit: self.commit.clone(),
            date: self.date.clone(),
            machine: self.machine.clone(),
            rounds: options.rounds(link, workload),
        };
        let size = match workload {
            Workload::Cluster(load)
                if load.megabytes(options.megabytes) != load.megabytes(None) =>
            {
                format!("@{}", load.megabytes(options.megabytes))
            }
            _ => String::new(),
        };
        let mut records = load()?;
        for runs in all {
            let system = runs.system.to_string();
            for row in workload.rows().iter().filter(|row| options.selects(row)) {
                let mut figures = figures_of(row, workload, runs);
                // Only a steady phase reports its length, which differs between rounds.
                let mut lengths = figures.remove("seconds").unwrap_or_default();
                lengths.sort_by(f64::total_cmp);
                let planned = options.time(link, workload).as_secs_f64();
                let record = Record {
                    version: version(runs.system)?,
                    run: run.clone(),
                    seconds: percentile(&lengths, 500).map_or(planned, f64::round),
                    figures,
                };
                records.insert(&format!("{link}/{row}{size}"), &system, record);
            }
        }
        Ok(save(&records)?)
    }

    /// Writes the tables and the chart.
    pub(crate) fn publish() -> Result<()> {
        publish(&load()?).context(
            "the figures are stored, but not published; `cargo run -p mosaik-bench-results` retries",
        )
    }
}

/// Returns the values of a row's figures, by their names within the row.
fn figures_of(row: &str, workload: Workload, runs: &Runs) -> BTreeMap<String, Vec<f64>> {
    let mut figures = BTreeMap::<_, Vec<_>>::new();
    for figure in &runs.figures {
        if let Some(name) = format!("{workload}/{}", figure.name).strip_prefix(&format!("{row}/")) {
            figures.entry(name.to_owned()).or_default().push(figure.value);
        }
    }
    figures
}

/// Returns the version of another system's program, or else of its crate.
fn version(system: System) -> Result<String> {
    if system.is_mosaik() {
        return Ok(String::new());
    }
    let text = match system.program() {
        Some(program) => output(program, &["--version"])?,
        None => {
            // A suffix, as in `zenoh-tls`, names a transport of the same crate.
            let system = system.to_string();
            let name = system.split_once('-').map_or(&*system, |(name, _)| name);
            let package = include_str!("Cargo.lock").split_once(&format!("name = \"{name}\"\n"));
            package.with_context(|| format!("`{name}` is not in Cargo.lock"))?.1.to_owned()
        }
    };
    let mut words = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
    Ok(words.find(|word| word.contains('.')).context("no version number")?.to_owned())
}

fn machine() -> Result<String> {
    let field = |file: &str, name: &str| {
        let text = fs::read_to_string(file).ok()?;
        let line = text.lines().find(|line| line.starts_with(name))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    };
    let model = field("/proc/cpuinfo", "model name");
    let memory = field("/proc/meminfo", "MemTotal").context("cannot read /proc/meminfo")?;
    Ok(format!(
        "{} processors ({}), {:.0} GiB, {}",
        thread::available_parallelism()?,
        model.as_deref().unwrap_or(std::env::consts::ARCH),
        memory.trim_end_matches(" kB").parse::<f64>()? / f64::from(1 << 20),
        output("uname", &["-sr"])?,
    ))
}

/// Runs a program in the repository, and returns what it prints.
fn output(program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program).args(args).current_dir(repository()).output();
    let output = output.with_context(|| format!("cannot run `{program}`"))?;
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
