//! A host or container with its own network, files and processes.

use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    os::unix::fs::{PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use mosaik_sim::netns::Hosts;
use mosaik_testkit::{CommandOutput, Process, TempDir, example, scaled, timeout};

use crate::host::{duration_arg, has_programs, with_operation_timeouts};

const LOCALHOST: &str = "127.0.0.1 localhost\n::1 localhost\n";
/// The directories that each host has for itself. `tmp` is last, because it contains the others.
const PRIVATE: [&str; 5] = ["etc", "run", "usr/local/bin", "var/lib", "tmp"];
/// Takes the host's name, the private directories, pairs of a source and a mount point, `--` and a
/// command.
const SET_UP: &str = r#"
    hostname "$1"; private=$2; shift 2
    while [ "$1" != -- ]; do mount -n --bind "$1" ".$2"; shift 2; done; shift
    for dir in $private; do mount -n --rbind "$dir" "/$dir"; done
    echo started; exec "$@""#;

/// What a host is made of.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spec {
    pub(crate) name: String,
    pub(crate) uid: u32,
    pub(crate) groups: Vec<u32>,
    pub(crate) env: BTreeMap<String, String>,
    /// Directories of the test, each with its path on the host.
    pub(crate) mounts: Vec<(PathBuf, String)>,
    /// The command of process 1. The host ends with it.
    pub(crate) command: Vec<String>,
    /// The initial content of `/etc/hosts`.
    pub(crate) names: String,
}

/// A running host, with `kv` and `mosaik` in its `PATH`. Dropping it kills all its processes.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) process: Process,
    pub(crate) addr: Ipv4Addr,
    spec: Spec,
    /// The id of process 1, as seen from outside.
    pid: String,
    root: TempDir,
}

impl Host {
    /// Starts a host at one of the addresses of a LAN.
    pub(crate) fn start(lan: &Hosts, index: u8, spec: Spec) -> Self {
        let root = TempDir::new();
        for dir in PRIVATE {
            fs::create_dir_all(root.join(dir)).expect("a directory");
        }
        root.write("etc/nsswitch.conf", "hosts: files\n");
        root.write("etc/host.conf", "multi on\n");
        root.write("etc/hosts", format!("{LOCALHOST}{}", spec.names));
        let mut command = lan.command(index, "unshare");
        command.current_dir(root.path()).args(["--uts", "--pid", "--kill-child", "--mount-proc"]);
        command.args(["sh", "-ec", SET_UP, "sh", &spec.name, &PRIVATE.join(" ")]);
        for (name, file) in [("kv", example("kv")), ("mosaik", env!("CARGO_BIN_EXE_mosaik").into())]
        {
            root.write(&format!("usr/local/bin/{name}"), "");
            command.arg(file).arg(format!("/usr/local/bin/{name}"));
        }
        for (source, target) in &spec.mounts {
            fs::create_dir_all(root.join(&target[1..])).expect("a mount point");
            command.arg(source).arg(target);
        }
        command.arg("--").args(spec.prefix()).args(&spec.command);
        let process = Process::start(&spec.name, &mut command);
        process.find("its start", |lines| lines.first().map(drop));
        let pid = child_of(&process).unwrap_or_default();
        Self { process, addr: lan.addr(index), spec, pid, root }
    }

    /// Replaces `/etc/hosts`.
    pub(crate) fn set_names(&self, names: &str) {
        self.root.write("etc/hosts.new", format!("{LOCALHOST}{names}"));
        fs::rename(self.root.join("etc/hosts.new"), self.root.join("etc/hosts")).expect("a file");
    }

    /// Returns a command that runs a shell script with the user and environment of process 1.
    pub(crate) fn command(&self, script: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.pid, "--mount", "--net", "--pid", "--uts"]);
        command.args(self.spec.prefix()).arg(timeout_variable());
        command.args(["sh", "-c", &with_operation_timeouts(script)]);
        command
    }

    /// Runs a script that has to succeed, and returns its standard output.
    pub(crate) fn run(&self, script: &str) -> String {
        let ran = CommandOutput::of(&mut self.command(script));
        print!("{}$ {script}\n{}{}", self.spec.name, ran.err, ran.out);
        ran.success()
    }

    /// Sends SIGTERM to process 1, which has to exit cleanly within its grace period.
    pub(crate) fn stop(&mut self, grace: Duration) {
        signal_child(&self.process, "TERM");
        let signalled = Instant::now();
        let status = self.process.exited();
        assert!(status.success(), "{status}");
        assert!(signalled.elapsed() < scaled(grace), "the shutdown took longer than {grace:?}");
    }

    /// Kills process 1, and waits until it has exited.
    pub(crate) fn kill(&mut self) {
        signal_child(&self.process, "KILL");
        self.process.exited();
    }
}

impl Spec {
    /// The words before a command that give it this user and environment.
    fn prefix(&self) -> Vec<String> {
        let mut words = Vec::new();
        if has_all_users() {
            let groups: Vec<_> = self.groups.iter().map(u32::to_string).collect();
            let ids = format!("--reuid {} --regid {} --groups", self.uid, self.groups[0]);
            let setpriv = format!("setpriv --pdeathsig keep {ids} {}", groups.join(","));
            words.extend(setpriv.split(' ').map(String::from));
        }
        words.extend(
            ["env", "-i", "-C", "/tmp", "PATH=/usr/local/bin:/usr/bin:/bin"].map(String::from),
        );
        words.extend(self.env.iter().map(|(name, value)| format!("{name}={value}")));
        words
    }
}

/// Returns the argument of `env` that replaces the timeout of clients, which is too short for a busy
/// machine.
pub(crate) fn timeout_variable() -> String {
    format!("MOSAIK_TIMEOUT={}", duration_arg(timeout()))
}

/// Creates a LAN. Skips the test and returns `None` if that is not possible.
pub(crate) fn lan(addresses: u8) -> Option<Hosts> {
    if !has_programs(&["bash", "curl", "hostname", "nsenter", "pgrep", "setpriv", "unshare"]) {
        return None;
    }
    let skip = |reason| mosaik_testkit::skip(format!("no network namespaces: {reason}"));
    Hosts::new(addresses).map_err(skip).ok()
}

/// Signals the program that `unshare` or `nsenter` has started.
pub(crate) fn signal_child(parent: &Process, signal: &str) {
    let pid = child_of(parent).expect("the program runs");
    let status = Command::new("kill").args(["-s", signal, &pid]).status().expect("kill runs");
    assert!(status.success(), "{status}");
}

/// Sets the owner, group and mode of a file.
pub(crate) fn set_access(path: &Path, uid: u32, gid: u32, mode: u32) {
    if has_all_users() {
        chown(path, Some(uid), Some(gid)).expect("the owner changes");
    }
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("the mode changes");
}

fn child_of(parent: &Process) -> Option<String> {
    let found = Command::new("pgrep").args(["-P", &parent.pid().to_string()]).output();
    let pids = String::from_utf8(found.expect("pgrep runs").stdout).expect("text");
    pids.lines().next().map(String::from)
}

/// False in a user namespace with a single user, where everything runs as that user.
pub(crate) fn has_all_users() -> bool {
    let map = fs::read_to_string("/proc/self/uid_map").expect("Linux has this file");
    map.split_whitespace().nth(2) != Some("1")
}
