//! Types the commands of `docs/guides/cluster-without-rust.md` into shells, and compares their output.

use std::{collections::BTreeMap, fs};

use mosaik_testkit::{CommandOutput, TempDir, blocking::eventually};

use crate::{
    deploy::{
        console::steps,
        host::{self, set_access},
        tutorial::{HOSTS, enter, open_shell, start},
    },
    host::has_programs,
};

const GUIDE: &str = include_str!("../../../docs/guides/cluster-without-rust.md");
const HTTP_GUIDE: &str = include_str!("../../../docs/guides/http.md");

#[test]
fn one_member_works_without_options() {
    type_on_one_host("Start one member");
}

#[test]
fn a_client_has_only_the_names_in_its_ticket() {
    type_on_one_host("Give each client its own names");
}

fn type_on_one_host(heading: &str) {
    let Some(lan) = host::lan(1) else { return };
    let home = TempDir::new();
    let host = start(&lan, 0, &home);
    let mut shell = open_shell(&host);
    for step in steps(GUIDE, heading) {
        enter(&mut shell, &step);
    }
}

#[test]
fn three_hosts_run_a_worker_and_a_locked_job_lose_a_host_and_are_restored() {
    let Some(lan) = host::lan(3).filter(|_| has_programs(&["python3"])) else { return };
    let homes = HOSTS.map(|_| TempDir::new());
    let hosts: Vec<_> = (0..).zip(&homes).map(|(index, home)| start(&lan, index, home)).collect();
    let mut shells: BTreeMap<_, _> = HOSTS.into_iter().zip(hosts.iter().map(open_shell)).collect();
    let (_, worker) = HTTP_GUIDE.split_once("```python\n").expect("a program");
    homes[1].write("worker.py", worker.split("```").next().expect("a block"));
    let sections =
        ["Run three hosts", "Run a worker and a locked job", "Lose a host", "Back up and restore"];
    for step in sections.iter().flat_map(|heading| steps(GUIDE, heading)) {
        // A reader is slower than the worker.
        if let Some(file) = step.command.strip_prefix("cat ") {
            let lines = || fs::read_to_string(homes[1].join(file)).unwrap().lines().count();
            eventually(|| lines() >= step.output.len());
        }
        for (name, shell) in &mut shells {
            if step.prompt.is_empty() || step.prompt == *name {
                enter(shell, &step);
            }
        }
        if step.command.ends_with("> admin.id") {
            for home in &homes[1..] {
                for file in ["network.secret", "admin.id"] {
                    fs::copy(homes[0].join(file), home.join(file)).unwrap();
                    set_access(&home.join(file), 1000, 1000, 0o600);
                }
            }
        }
    }
}

#[test]
fn nothing_leaves_loopback_without_a_secret_or_tickets() {
    let Some(lan) = host::lan(3) else { return };
    let home = TempDir::new();
    let host = start(&lan, 0, &home);
    let options = [
        "--listen 4400",
        "--listen 127.0.0.1 --listen [::]:4400",
        "--listen-tcp 4400",
        "--http 0.0.0.0:4480",
        "--metrics 0.0.0.0:9400",
        "--bootstrap a,b,c",
        "--bootstrap tcp://b:4400 --listen 127.0.0.1",
        &format!("--external-addr {}:4400", host.addr),
        "--dht b:6881",
        "--port-mapping on",
    ];
    for options in options {
        let ran = CommandOutput::of(&mut host.command(&format!("mosaik serve data {options}")));
        ran.fails(2, &["without credentials stays on its host", "mosaik secret generate"]);
    }
    let empty = "MOSAIK_SECRET= mosaik serve other --listen 4400";
    CommandOutput::of(&mut host.command(empty)).fails(2, &["secret"]);
    assert!(!home.join("data").exists());
}
