//! The `holder` file, which identifies the process that has locked a data directory.
//!
//! ```text
//! mosaik 1
//! host web-1
//! machine 5f0c…                        (the machine id, if the system has one)
//! kernel 3f1e8a0c-…                    (the boot id)
//! pids pid:[4026531836]                (the PID namespace)
//! process 4711
//! started 1234567
//! ```
//!
//! A file lock shows that its holder is alive but not which process it is, and some file systems
//! have no locks. PIDs are reused, so the file also records the process's start time.
#![allow(clippy::disallowed_methods, reason = "this describes the real machine")]

use std::{fmt, io, path::Path};

use mosaik_os::internal::{fs, process, simulation};

const VERSION: &str = "mosaik 1";
/// The maximum size of a valid `holder` file.
const MAX_BYTES: usize = 4_096;

/// The identity of a process, unique across hosts and reboots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Holder {
    host: String,
    machine: Option<String>,
    kernel: Option<String>,
    pids: Option<String>,
    process: u32,
    started: Option<String>,
}

/// Whether the holder of a lock is alive, as far as this process can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Liveness {
    /// The holder is a running process on this host.
    Alive,
    /// The holder ran on this host and has exited.
    Ended,
    /// The holder is on another host or in another container, so its state is unknown.
    Elsewhere,
    /// The holder is on this host, but the system cannot tell whether it is running.
    Unknown,
}

impl Holder {
    /// Returns the identity of this process.
    pub(super) fn me() -> Self {
        let process = process::id();
        if let Some(system) = simulation::current() {
            return Self {
                host: system.host_name(),
                machine: Some(system.host_name()),
                kernel: Some(format!("{} {}", system.host_name(), system.reboots())),
                pids: None,
                process,
                started: started(process),
            };
        }
        Self {
            host: sys::host(),
            machine: first_line("/etc/machine-id"),
            kernel: first_line("/proc/sys/kernel/random/boot_id"),
            pids: link("/proc/self/ns/pid"),
            process,
            started: started(process),
        }
    }

    pub(super) const fn process(&self) -> u32 {
        self.process
    }

    /// The holder's name in messages.
    pub(super) fn name(&self) -> String {
        format!("process {} on host {}", self.process, self.host)
    }

    /// Reads a `holder` file. Returns `None` if it is missing or incomplete.
    pub(super) fn read(path: &Path) -> io::Result<Option<Self>> {
        match fs::read(path) {
            Ok(content) => Ok(String::from_utf8(content).ok().and_then(|text| Self::parse(&text))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        // The last line is complete only if it ends with a line break.
        if text.len() > MAX_BYTES || lines.next()? != VERSION || !text.ends_with('\n') {
            return None;
        }
        let mut holder = Self::default();
        for (word, value) in lines.filter_map(|line| line.split_once(' ')) {
            let value = value.to_owned();
            match word {
                "host" => holder.host = value,
                "machine" => holder.machine = Some(value),
                "kernel" => holder.kernel = Some(value),
                "pids" => holder.pids = Some(value),
                "process" => holder.process = value.parse().ok()?,
                "started" => holder.started = Some(value),
                _ => {}
            }
        }
        (holder.process != 0).then_some(holder)
    }

    /// Determines whether the holder is alive, as seen from the process `me`.
    pub(super) fn liveness(&self, me: &Self) -> Liveness {
        let same_name = self.host == me.host;
        let same_kernel = match (&self.kernel, &me.kernel) {
            (Some(theirs), Some(ours)) => theirs == ours,
            (None, None) => same_name,
            _ => false,
        };
        if same_kernel && self.pids == me.pids {
            if me.started.is_none() {
                return Liveness::Unknown;
            }
            let now = started(self.process);
            let runs = now.is_some() && (self.started.is_none() || self.started == now);
            return if runs { Liveness::Alive } else { Liveness::Ended };
        }
        // This host has rebooted since the holder wrote the file.
        if !same_kernel && same_name && self.machine.is_some() && self.machine == me.machine {
            return Liveness::Ended;
        }
        Liveness::Elsewhere
    }
}

/// Formats the contents of the `holder` file.
impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{VERSION}\nhost {}", self.host)?;
        let more = [("machine", &self.machine), ("kernel", &self.kernel), ("pids", &self.pids)];
        for (word, value) in more {
            value.iter().try_for_each(|value| writeln!(f, "{word} {value}"))?;
        }
        writeln!(f, "process {}", self.process)?;
        self.started.iter().try_for_each(|started| writeln!(f, "started {started}"))
    }
}

/// Returns the start time of a process; `None` if it is not running.
fn started(process: u32) -> Option<String> {
    match simulation::current() {
        // A simulated host never reuses an id, so any time will do.
        Some(system) => system.is_running(process).then(|| "0".to_owned()),
        None => sys::started(process),
    }
}

fn first_line(path: &str) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().next().map(|line| line.trim().to_owned()).filter(|line| !line.is_empty())
}

fn link(path: &str) -> Option<String> {
    std::fs::read_link(path).ok()?.into_os_string().into_string().ok()
}

#[cfg(any(target_os = "linux", target_os = "android"))]
mod sys {
    use super::fs;

    pub(super) fn host() -> String {
        super::first_line("/proc/sys/kernel/hostname").unwrap_or_else(|| "unnamed".to_owned())
    }

    /// Returns the start time of a process in clock ticks since boot; `None` if it is not running.
    pub(super) fn started(process: u32) -> Option<String> {
        // The main thread has the same state and start time. In `/proc/PID/stat`, QEMU's user mode
        // shows a process another start time than other processes see.
        let stat = fs::read_to_string(format!("/proc/{process}/task/{process}/stat")).ok()?;
        // The name in the second field may hold anything, parentheses too.
        let mut fields = stat.get(stat.rfind(')')? + 1..)?.split_ascii_whitespace();
        let state = fields.next()?;
        // A zombie process has exited.
        if matches!(state, "Z" | "X") {
            return None;
        }
        fields.nth(18).map(str::to_owned)
    }
}

/// Systems without `/proc` get the host name and start time from `uname` and `ps`.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
mod sys {
    use std::{env, process::Command};

    pub(super) fn host() -> String {
        let name = env::var("COMPUTERNAME").ok().or_else(|| command_output("uname", &["-n"]));
        name.unwrap_or_else(|| "unnamed".to_owned())
    }

    pub(super) fn started(process: u32) -> Option<String> {
        // On Windows, a `ps` on the path belongs to a Unix emulation with process ids of its own.
        cfg!(unix).then(|| command_output("ps", &["-o", "lstart=", "-p", &process.to_string()]))?
    }

    fn command_output(program: &str, arguments: &[&str]) -> Option<String> {
        let mut command = Command::new(program);
        let output = command.args(arguments).env("LC_ALL", "C").env("TZ", "UTC").output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        let line = text.lines().next()?.trim();
        (!line.is_empty()).then(|| line.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_file_round_trips() {
        let me = Holder::me();
        assert_eq!(Holder::parse(&me.to_string()), Some(me.clone()));
        let text = me.to_string();
        for cut in 0..text.len() {
            let read = Holder::parse(&text[..cut]);
            assert!(read.is_none_or(|read| read.started.is_none()), "cut at {cut}");
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn liveness_detects_exit_pid_reuse_and_reboot() {
        let me = Holder::me();
        assert_eq!(me.liveness(&me), Liveness::Alive);
        let later = Holder { started: Some("1".into()), ..me.clone() };
        assert_eq!(later.liveness(&me), Liveness::Ended, "another process has this number now");
        let mut child = std::process::Command::new("true").spawn().unwrap();
        let dead = Holder { process: child.id(), ..me.clone() };
        child.wait().unwrap();
        assert_eq!(dead.liveness(&me), Liveness::Ended);
        let container = Holder { pids: Some("pid:[1]".into()), ..me.clone() };
        assert_eq!(container.liveness(&me), Liveness::Elsewhere);
        let host = Holder { kernel: Some("other".into()), machine: None, ..me.clone() };
        assert_eq!(host.liveness(&me), Liveness::Elsewhere);
        let machine = || Some("a machine".to_owned());
        let me = Holder { machine: machine(), ..me };
        let before = Holder { machine: machine(), ..host };
        assert_eq!(before.liveness(&me), Liveness::Ended, "this host, before a reboot");
    }
}
