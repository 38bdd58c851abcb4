//! Finds the processes that descend from this one.
//!
//! A process group would not do: `timeout` and shells with job control start groups of their own, and a
//! command in a new group cannot read from the terminal.

use std::{collections::BTreeMap, process};

use rustix::process::Pid;

/// Makes this process the parent of descendants whose own parent exits, so that none is missed.
pub(super) fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::set_child_subreaper(Some(rustix::process::getpid())) {
        errln!("mosaik: children that outlive their parent cannot be stopped: {error}");
    }
}

/// Returns the descendants, parents before their children.
pub(super) fn list() -> Vec<Pid> {
    let mut children = BTreeMap::<i32, Vec<i32>>::new();
    for Process { id, parent } in processes() {
        children.entry(parent).or_default().push(id);
    }
    let mut found = children.remove(&process::id().cast_signed()).unwrap_or_default();
    let mut visited = 0;
    while let Some(parent) = found.get(visited) {
        let next = children.remove(parent).unwrap_or_default();
        found.extend(next);
        visited += 1;
    }
    found.into_iter().filter_map(Pid::from_raw).collect()
}

struct Process {
    id: i32,
    parent: i32,
}

#[cfg(target_os = "linux")]
fn processes() -> Vec<Process> {
    use std::fs;

    // The ids in the `/proc` of another namespace are those of other processes.
    let own_id = process::id().to_string();
    if !fs::read_link("/proc/self").is_ok_and(|id| id.as_os_str() == own_id.as_str()) {
        return Vec::new();
    }
    let read = |entry: fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        // The name, in parentheses, is followed by the state and the parent.
        let stat = String::from_utf8_lossy(&stat);
        let parent = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?;
        Some(Process { id, parent })
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
}

#[cfg(not(target_os = "linux"))]
fn processes() -> Vec<Process> {
    let mut ps = process::Command::new("ps");
    let ps = ps.args(["-A", "-o", "pid=", "-o", "ppid="]).stdout(process::Stdio::piped()).spawn();
    let Ok(ps) = ps else { return Vec::new() };
    let ps_id = ps.id().cast_signed();
    let table = ps.wait_with_output().map(|output| output.stdout).unwrap_or_default();
    let read = |line: &str| {
        let (id, parent) = line.trim().split_once(' ')?;
        Some(Process { id: id.parse().ok()?, parent: parent.trim().parse().ok()? })
    };
    let table = String::from_utf8_lossy(&table);
    table.lines().filter_map(read).filter(|process| process.id != ps_id).collect()
}
