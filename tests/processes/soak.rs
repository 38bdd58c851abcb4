//! Durable members in processes of their own are killed and started again while clients use them:
//! nothing that was acknowledged is lost, nothing is applied twice, and clients see one copy.
//!
//! This test takes a few seconds. For five minutes with 200 clients run `cargo sim soak`,
//! and the same with `--cut one-way` and `--cut two-way`.

#![cfg(unix)]

use std::{process::Command, time::Duration};

use mosaik_sim::soak::{self, Cut, Options, Place};
use mosaik_testkit::{RuntimeDir, example, scaled, size, unique};

use crate::support::{Hosts, hosts};

/// The number of members in the group.
const MEMBERS: usize = 3;

/// Returns the options for a short run on a busy machine. Only the `soak` command measures recovery
/// time.
fn options(seed: u64, time: Duration, dir: &RuntimeDir) -> Options {
    Options {
        members: MEMBERS,
        clients: size::pick(10, 30),
        keys: 20,
        time,
        pause: Duration::from_millis(30),
        every: (Duration::from_millis(200), Duration::from_secs(1)),
        down: (Duration::from_millis(10), Duration::from_millis(300)),
        cut_off: (Duration::from_secs(1), Duration::from_secs(6)),
        stall: scaled(Duration::from_secs(60)),
        ..Options::new(seed, dir.path().to_owned())
    }
}

fn run(options: &Options, hosts: Option<&Hosts>) -> soak::Summary {
    let (program, name) = (example("soak_member"), unique("soak"));
    let launch = |place: &Place<'_>| {
        let (mut command, bind) = match place.host {
            Some((hosts, index)) => (hosts.command(index, &program), hosts.addr(index).to_string()),
            None => (Command::new(&program), "127.0.0.1".to_owned()),
        };
        let secret = format!("{name} {}", place.index);
        command.args(["--network", &name, "--secret", &secret, "--bind", &bind]);
        command.args(["--founders", &MEMBERS.to_string(), "--dir"]).arg(&place.dir);
        command
    };
    let summary = soak::run(options, hosts, &launch).expect("members start");
    println!("{summary}");
    assert_eq!(summary.failure, None, "{summary}");
    summary
}

/// Makes longer and longer runs until one has writes, reads and enough faults, because a busy machine
/// fits less into a run. Every run has to be correct. With `hosts`, the faults include partitions.
fn run_until(seed: u64, hosts: Option<&Hosts>, has_enough_faults: fn(&soak::Summary) -> bool) {
    for seconds in [size::pick(5, 10), 20, 60] {
        let dir = RuntimeDir::new();
        let time = scaled(Duration::from_secs(seconds));
        let options = Options { cut: hosts.map(|_| Cut::OneWay), ..options(seed, time, &dir) };
        let summary = run(&options, hosts);
        if summary.tally.acknowledged > 0 && summary.tally.reads > 0 && has_enough_faults(&summary)
        {
            return;
        }
    }
    panic!("no run had writes, reads and enough faults");
}

#[test]
fn killed_members_lose_nothing() {
    run_until(1, None, |summary| summary.kills >= 3);
}

#[test]
fn partitioned_members_lose_nothing() {
    let Some(hosts) = hosts(MEMBERS as u8) else { return };
    run_until(2, Some(&hosts), |summary| summary.cuts >= 1);
}
