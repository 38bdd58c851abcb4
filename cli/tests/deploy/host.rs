//! A host or container with its own network, files and processes.

use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    os::unix::fs::{PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    thread,
    time::{Duration, Instant},
};

use mosaik_sim::netns::Hosts;
use mosaik_testkit::{Process, TempDir, example};

/// The timeout for anything that a test expects to happen.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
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
        process.find("its start", Instant::now() + TIMEOUT, |lines| lines.first().map(drop));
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
        // The default timeout of the CLI is too short for a busy machine.
        command.args(self.spec.prefix()).args(["MOSAIK_TIMEOUT=60s", "sh", "-c", script]);
        command
    }

    /// Runs a script that has to succeed, and returns its standard output.
    pub(crate) fn run(&self, script: &str) -> String {
        let output = self.command(script).output().expect("nsenter runs");
        let out = String::from_utf8_lossy(&output.stdout);
        let err = String::from_utf8_lossy(&output.stderr);
        print!("{}$ {script}\n{err}{out}", self.spec.name);
        assert!(output.status.success(), "{script}: {}", output.status);
        out.trim_end().to_owned()
    }

    /// Signals process 1, and waits until it has exited.
    pub(crate) fn stop(&mut self, signal: &str, timeout: Duration) -> ExitStatus {
        signal_child(&self.process, signal);
        self.process.exited(Instant::now() + timeout)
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

/// Creates a LAN. Skips the test and returns `None` if that is not possible.
pub(crate) fn lan(addresses: u8) -> Option<Hosts> {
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

/// Repeats a check until it returns `Ok`.
pub(crate) fn eventually<T>(what: &str, mut check: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + mosaik_testkit::scaled(TIMEOUT);
    loop {
        match check() {
            Ok(value) => return value,
            Err(last) => assert!(Instant::now() < deadline, "timed out waiting for {what}: {last}"),
        }
        thread::sleep(Duration::from_millis(100));
    }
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
