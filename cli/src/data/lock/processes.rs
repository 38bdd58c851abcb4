//! Reads the system's table of processes.

use std::{collections::BTreeMap, process};

use rustix::process::{Pid, Signal, kill_process};

/// A row of the table.
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) parent: i32,
    pub(super) group: i32,
    /// Tells this process from a later one with the same id.
    pub(super) start_time: String,
    pub(super) is_zombie: bool,
    /// Bit `n - 1` is set if the process ignores signal `n`, or may do so.
    ignored: u64,
}

impl Process {
    pub(super) const fn may_ignore(&self, signal: Signal) -> bool {
        (self.ignored >> (signal.as_raw() - 1)) & 1 == 1
    }
}

/// Makes this process the parent of descendants whose own parent exits. Returns false if the system
/// cannot do that.
pub(super) fn adopt_orphans() -> bool {
    #[cfg(target_os = "linux")]
    return rustix::process::set_child_subreaper(Some(rustix::process::getpid())).is_ok();
    #[cfg(not(target_os = "linux"))]
    false
}

/// Returns the descendants of this process, the processes that `is_known` selects, and their
/// descendants. Parents come before their children.
pub(super) fn descendants(is_known: impl Fn(&Process) -> bool) -> Vec<Process> {
    let mut children = BTreeMap::<i32, Vec<Process>>::new();
    let table = table();
    let known: Vec<_> = table.iter().filter(|it| is_known(it)).map(|it| it.id).collect();
    let own_id = process::id().cast_signed();
    for process in table {
        let is_orphan = known.contains(&process.id) && !known.contains(&process.parent);
        children.entry(if is_orphan { own_id } else { process.parent }).or_default().push(process);
    }
    let mut found = children.remove(&own_id).unwrap_or_default();
    let mut visited = 0;
    while let Some(parent) = found.get(visited) {
        let next = children.remove(&parent.id).unwrap_or_default();
        found.extend(next);
        visited += 1;
    }
    found
}

/// Returns the process group of a process, or of this one for 0. A group from outside the PID namespace
/// has the id 0, which rustix does not allow.
#[allow(unsafe_code, reason = "the standard library has no wrapper for this function")]
pub(super) fn group_of(process: i32) -> i32 {
    // SAFETY: the call takes no pointer.
    unsafe { libc::getpgid(process) }
}

/// Sends a signal to a process, which may have just ended.
pub(super) fn send(id: i32, signal: Signal) {
    if let Some(id) = Pid::from_raw(id) {
        _ = kill_process(id, signal);
    }
}

#[cfg(target_os = "linux")]
fn table() -> Vec<Process> {
    use std::fs;

    // The ids in the `/proc` of another namespace are those of other processes.
    let own_id = process::id().to_string();
    if !fs::read_link("/proc/self").is_ok_and(|id| id.as_os_str() == own_id.as_str()) {
        return Vec::new();
    }
    let read = |entry: fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The fields are numbered as in proc(5). The second is the name, in parentheses.
        let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).copied();
        Some(Process {
            id,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            start_time: field(22)?.to_owned(),
            is_zombie: field(3)? == "Z",
            ignored: field(33)?.parse().ok()?,
        })
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
}

#[cfg(not(target_os = "linux"))]
fn table() -> Vec<Process> {
    let mut ps = process::Command::new("/bin/ps");
    ps.args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "lstart="]);
    let Ok(ps) = ps.stdout(process::Stdio::piped()).spawn() else { return Vec::new() };
    let ps_id = ps.id().cast_signed();
    let table = ps.wait_with_output().map(|output| output.stdout).unwrap_or_default();
    let read = |line: &str| {
        let mut fields = line.split_whitespace();
        Some(Process {
            id: fields.next()?.parse().ok()?,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
            is_zombie: fields.next()?.starts_with('Z'),
            start_time: fields.collect(),
            ignored: u64::MAX,
        })
    };
    let table = String::from_utf8_lossy(&table);
    table.lines().filter_map(read).filter(|process| process.id != ps_id).collect()
}
