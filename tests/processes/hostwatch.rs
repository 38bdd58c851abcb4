//! The hostwatch example as real processes: on one host, on three, and in two networks.
//!
//! `sim/tests/worlds/latency_bounds.rs` checks the timing.

#![cfg(unix)]

use std::process::Command;

use mosaik_testkit::{Process, RuntimeDir, TempDir, example, unique};
use serde_json::Value;

use crate::support::{Hosts, hosts};

/// Where the processes run: on this host or in three network namespaces, with a shared file system.
struct Deployment {
    network: String,
    runtime: RuntimeDir,
    homes: TempDir,
    hosts: Option<Hosts>,
    /// True if processes must discover each other over the network instead of through files.
    wire: bool,
}

impl Deployment {
    fn new(hosts: Option<Hosts>) -> Self {
        let (runtime, homes) = (RuntimeDir::new(), TempDir::new());
        Self { network: unique("hostwatch"), runtime, homes, hosts, wire: false }
    }

    /// Starts one of three processes. The network and the index determine its data directory and
    /// key.
    fn start(&self, index: u8, bootstrap: Option<&str>) -> Hostwatch {
        self.start_in(&self.network, index, bootstrap)
    }

    fn start_in(&self, network: &str, index: u8, bootstrap: Option<&str>) -> Hostwatch {
        let more: Vec<_> = bootstrap.iter().flat_map(|peer| ["--bootstrap", peer]).collect();
        self.start_with(network, index, &more)
    }

    fn start_with(&self, network: &str, index: u8, more: &[&str]) -> Hostwatch {
        let program = example("hostwatch");
        let mut command = match &self.hosts {
            Some(hosts) => hosts.command(index, program),
            None => Command::new(program),
        };
        let name = format!("{network}:{index}");
        command
            .args(["--json", "--name", &name, "--network", network, "--data-dir"])
            .arg(self.homes.path().join(&name))
            // The process ends by itself if its test was killed.
            .args(["--for", &mosaik_testkit::long_timeout().as_secs().to_string()])
            .args(more)
            .env("MOSAIK_RUNTIME_DIR", self.runtime.path())
            .env("RUST_LOG", "mosaik=debug,mosaik_driver=debug,mosaik_proto=debug");
        if self.wire {
            let own = self.homes.path().join(format!("host {index}"));
            command.env("MOSAIK_RUNTIME_DIR", own).env("MOSAIK_MDNS", "on");
        }
        Hostwatch { process: Process::start(&name, &mut command), name }
    }

    /// Returns a process's bootstrap address, or `None` if all processes run on one host.
    fn bootstrap(&self, watch: &Hostwatch, index: u8) -> Option<String> {
        let addr = self.hosts.as_ref()?.addr(index).to_string();
        Some(watch.address(&addr))
    }
}

struct Hostwatch {
    process: Process,
    name: String,
}

impl Hostwatch {
    /// Waits until this event has been printed `times` times for process `of`, and returns the
    /// count.
    fn sees(&self, event: &str, of: &str, times: usize) -> usize {
        let what = format!("{event} {of}, {times} times");
        self.process.find(&what, |lines| {
            let count = count(lines, event, of);
            (count >= times).then_some(count)
        })
    }

    /// Returns how often this event has been printed for process `of`.
    fn count(&self, event: &str, of: &str) -> usize {
        count(&self.process.lines(), event, of)
    }

    /// The process's own `<peer>@<addr>` with an address that begins with `addr`.
    fn address(&self, addr: &str) -> String {
        self.process.find_err(addr, |lines| {
            let mut words = lines.iter().flat_map(|line| line.split(' '));
            let at = format!("@{addr}");
            words.find(|word| word.contains(&at)).map(str::to_owned)
        })
    }

    /// Names of the process's threads.
    fn threads(&self) -> Vec<String> {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.process.pid()));
        let names = tasks.expect("a process has threads").filter_map(|task| {
            std::fs::read_to_string(task.expect("a thread").path().join("comm")).ok()
        });
        names.collect()
    }

    /// Stops the process with a signal, and checks that it exits gracefully.
    fn stop(mut self, signal: &str) {
        self.process.signal(signal);
        let status = self.process.exited();
        assert_eq!(status.code(), Some(0), "{} exits with 0", self.name);
    }
}

fn count(lines: &[String], event: &str, name: &str) -> usize {
    lines.iter().filter(|line| parse(line) == (event.to_owned(), name.to_owned())).count()
}

/// Takes the event and the name out of a line, and checks its format.
fn parse(line: &str) -> (String, String) {
    assert!(line.starts_with(r#"{"event":""#) && !line.contains(' '), "{line}");
    let object: Value = serde_json::from_str(line).expect(line);
    let peer = object["peer"].as_str().expect(line);
    assert!(peer.len() == 64 && peer.chars().all(|digit| digit.is_ascii_hexdigit()), "{line}");
    assert!(object["load1"].is_number() || cfg!(not(target_os = "linux")), "{line}");
    let text = |key: &str| object[key].as_str().expect(line).to_owned();
    (text("event"), text("name"))
}

/// Three processes find each other; one leaves, one dies and comes back.
fn check_join_leave_and_restart(site: &Deployment) {
    let first = site.start(0, None);
    let known = site.bootstrap(&first, 0);
    let second = site.start(1, known.as_deref());
    let third = site.start(2, known.as_deref());
    let names = [&first, &second, &third].map(|watch| watch.name.clone());
    for watch in [&first, &second, &third] {
        for name in &names {
            watch.sees("reading", name, 1);
            assert_eq!(watch.count("joined", name), 1, "{name} at {}", watch.name);
        }
    }

    third.process.signal("INT");
    first.sees("left", &names[2], 1);
    second.sees("left", &names[2], 1);
    third.stop("INT");

    second.process.signal("KILL");
    first.sees("left", &names[1], 1);
    drop(second);

    let readings = first.count("reading", &names[1]);
    let second = site.start(1, known.as_deref());
    first.sees("joined", &names[1], 2);
    second.sees("joined", &names[0], 1);
    // Any duplicate events would arrive while waiting for these readings.
    first.sees("reading", &names[1], readings + 4);
    for (watch, event, name, times) in [
        (&first, "joined", &names[1], 2),
        (&first, "left", &names[1], 1),
        (&first, "joined", &names[2], 1),
        (&first, "left", &names[2], 1),
        (&second, "joined", &names[0], 1),
        (&second, "left", &names[0], 0),
        (&second, "joined", &names[2], 0),
    ] {
        assert_eq!(watch.count(event, name), times, "{} {event} {name}", watch.name);
    }
    second.stop("TERM");
    first.sees("left", &names[1], 2);
    first.stop("INT");
}

#[test]
fn three_processes_on_one_host() {
    check_join_leave_and_restart(&Deployment::new(None));
}

#[test]
fn three_hosts_with_one_bootstrap_peer() {
    let Some(hosts) = hosts(3) else { return };
    check_join_leave_and_restart(&Deployment::new(Some(hosts)));
}

/// Three hosts that share only a local network find each other without a seed.
#[test]
fn three_hosts_on_one_lan() {
    let Some(hosts) = hosts(3) else { return };
    let site = Deployment { wire: true, ..Deployment::new(Some(hosts)) };
    let all = [0, 1, 2].map(|index| site.start(index, None));
    for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
        one.sees("reading", &other.name, 1);
    }
    // A killed process is reported as gone, and is found again after a restart.
    let [first, second, third] = all;
    second.process.signal("KILL");
    // Wait for every observer, because a quick restart would otherwise go unnoticed.
    for observer in [&first, &third] {
        observer.sees("left", &second.name, 1);
    }
    drop(second);
    let second = site.start(1, None);
    third.sees("joined", &second.name, 2);
    second.sees("reading", &first.name, 1);
}

#[test]
fn networks_never_see_each_other() {
    let site = Deployment::new(None);
    let networks = [unique("red"), unique("blue")];
    let red = site.start_in(&networks[0], 0, None);
    // The blue node is even given the address of the red one.
    let blue = site.start_in(&networks[1], 0, Some(&red.address("127.0.0.1")));
    let also_red = site.start_in(&networks[0], 1, None);
    let also_blue = site.start_in(&networks[1], 1, None);
    let sides = [[&red, &also_red], [&blue, &also_blue]];
    for [one, other] in sides {
        one.sees("reading", &other.name, 4);
        other.sees("reading", &one.name, 4);
    }
    for (ours, theirs) in [(sides[0], sides[1]), (sides[1], sides[0])] {
        for watch in ours {
            let strangers = theirs.map(|stranger| watch.count("joined", &stranger.name));
            assert_eq!(strangers, [0, 0], "at {}", watch.name);
        }
    }
}

/// One process on tokio and one on smol see each other's readings.
#[test]
fn tokio_and_smol_processes_interoperate() {
    let site = Deployment::new(None);
    let start = |index, runtime| site.start_with(&site.network, index, &["--runtime", runtime]);
    let (tokio, smol) = (start(0, "tokio"), start(1, "smol"));
    for (one, other) in [(&tokio, &smol), (&smol, &tokio)] {
        one.sees("reading", &other.name, 4);
        assert_eq!(one.count("joined", &other.name), 1, "at {}", one.name);
    }
    if cfg!(target_os = "linux") {
        let on_tokio = |name: &String| name.starts_with("tokio");
        let (there, here) = (tokio.threads(), smol.threads());
        assert!(there.iter().any(on_tokio), "{there:?}");
        assert!(!here.iter().any(on_tokio), "{here:?}");
        assert!(here.iter().any(|name| name.starts_with("mosaik-smol")), "{here:?}");
    }
    // Each node shuts down gracefully, and the other sees it leave.
    smol.process.signal("TERM");
    tokio.sees("left", &smol.name, 1);
    smol.stop("TERM");
    let smol = start(1, "smol");
    smol.sees("reading", &tokio.name, 1);
    tokio.process.signal("INT");
    smol.sees("left", &tokio.name, 1);
    tokio.stop("INT");
    smol.stop("INT");
}

#[test]
fn the_secret_determines_the_peer() {
    let site = Deployment::new(None);
    let watch = site.start_with(&site.network, 0, &["--secret", "a secret"]);
    let peer = mosaik::SecretKey::from(mosaik::Digest::from("a secret")).public();
    assert!(watch.address("").starts_with(&format!("{peer}@")));
}
