//! Runs the commands of `docs/operations/runbook.md` while a client writes.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use mosaik::Network;
use mosaik_testkit::{CommandOutput, blocking::eventually, timeout};

use crate::{
    host::duration_arg,
    network::cluster::{Cluster, request},
};

const RUNBOOK: &str = include_str!("../../../docs/operations/runbook.md");
/// The commands that ask for confirmation.
const CONFIRMED: [&str; 6] = ["remove-member", "retire", "restore", "recover", "yield", "delete"];
/// The bytes of a log file that precede its first entry.
const LOG_HEADER: usize = 3 * 4096;

#[tokio::test]
async fn every_procedure_keeps_the_acknowledged_writes() {
    let mut cluster = Cluster::new();
    let (mut backed_up, mut after_backup) = (0, 0..0);
    let sections: Vec<_> = RUNBOOK.split("\n## ").skip(1).collect();
    assert_eq!(sections.len(), 9);
    for section in sections {
        match section.lines().next().unwrap() {
            "Rolling restart" => {
                for host in ["a$ ", "b$ ", "c$ "] {
                    run(&mut cluster, &section.replace("a$ ", host)).await;
                }
                let check = section.lines().find(|line| line.starts_with("a$ ")).unwrap();
                run(&mut cluster, check).await;
            }
            "Replace a host" => {
                let section = section.replace("$LOST", &cluster.id("c")[..8]);
                cluster.lose(&["c"]);
                run(&mut cluster, &section).await;
            }
            "Back up" => {
                backed_up = cluster.sent();
                run(&mut cluster, section).await;
            }
            "Restore" => {
                let (section, single) = section.split_once("### Restore one collection").unwrap();
                let (stop, restore) = section.split_at(section.find("a$ mosaik restore").unwrap());
                // The section is written for three hosts, and the earlier ones have left two.
                cluster.start("c");
                run(&mut cluster, stop).await;
                assert!(cluster.processes.is_empty(), "a member of the old cluster still runs");
                after_backup = backed_up..cluster.sent() + 1;
                run(&mut cluster, restore).await;
                cluster.check(|key| after_backup.contains(key));
                for host in ["a", "b", "c"] {
                    cluster.serve(host, None);
                }
                after_backup = backed_up..cluster.sent() + 1;
                run(&mut cluster, single).await;
            }
            "Lost quorum" => {
                // Recovery keeps what has reached the survivor, which includes all that it acknowledged.
                cluster.serve("b", None);
                cluster.serve("c", None);
                cluster.check(|key| after_backup.contains(key));
                cluster.lose(&["b", "c"]);
                run(&mut cluster, section).await;
                check_kept(&cluster, "a", "before-recover").await;
            }
            "Corrupt files" => corrupt_log(section).await,
            "Split brain" => split_brain(&mut cluster, section).await,
            _ => run(&mut cluster, section).await,
        }
        cluster.check(|key| after_backup.contains(key));
    }
}

#[tokio::test]
async fn a_restore_keeps_the_tickets_of_all_hosts_valid() {
    let mut cluster = Cluster::new();
    let host = &cluster.host;
    host.0.write("issuer.pub", host.run("ticket keygen issuer.pem").await.out);
    for name in ["a", "b", "c"] {
        let id = host.run(&format!("key generate {name}/key")).await.out;
        let issue = format!("ticket issue --key issuer.pem --peer {id} --expires-in 1d");
        host.0.write(&format!("{name}.jwt"), host.run(&issue).await.out);
    }
    let section = |title| {
        let (_, rest) = RUNBOOK.split_once(&format!("\n## {title}\n")).unwrap();
        rest.split_once("\n##").unwrap().0
    };
    run(&mut cluster, section("Deploy")).await;
    cluster.check(|_| false);
    let backed_up = cluster.sent();
    run(&mut cluster, section("Back up")).await;
    cluster.check(|_| false);

    let (stop, restore) = section("Restore").split_once("```sh\n").unwrap();
    let (on_every_host, restore) = restore.split_once("```").unwrap();
    run(&mut cluster, stop).await;
    let after_backup = backed_up..cluster.sent() + 1;
    for name in ["a", "b", "c"] {
        let mut shell = Command::new("sh");
        shell.args(["-ec", on_every_host]).env("DATA", cluster.host.0.join(name));
        CommandOutput::of(&mut shell).success();
    }
    run(&mut cluster, restore).await;
    cluster.check(|key| after_backup.contains(key));
    let old = Network::builder("shop").with_data_dir(cluster.host.0.join("b.old"));
    let refused = old.build().await.unwrap_err();
    assert!(format!("{refused:?}").contains("its secret key is missing"), "{refused:?}");
}

/// Corrupts the middle of the log of a node that has the only copy.
async fn corrupt_log(section: &str) {
    let mut cluster = Cluster::new();
    let server = cluster.spawn("a", "lan", 1);
    for key in 0..40 {
        eventually(|| request(server, &key.to_string()));
    }
    cluster.stop("a");
    let used = |path: &PathBuf| fs::read(path).expect("a file").iter().rposition(|byte| *byte != 0);
    let log = logs(&cluster.host.0.join("a")).into_iter().max_by_key(used).expect("a log");
    let mut bytes = fs::read(&log).expect("a file");
    bytes[LOG_HEADER.midpoint(used(&log).expect("entries"))] ^= 1;
    fs::write(&log, bytes).expect("written");

    run(&mut cluster, section).await;
    let server = cluster.spawn("a", "lan", 1);
    let kept = eventually(|| request(server, "keys"));
    assert!((1..40).contains(&kept.len()), "{kept:?}");
    assert_eq!(kept, (0..kept.len() as u64).collect());
}

/// Returns the log files below `path`.
fn logs(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| logs(&entry.path())).collect(),
        Err(_) if path.extension().is_some_and(|ending| ending == "wal") => vec![path.into()],
        Err(_) => Vec::new(),
    }
}

async fn split_brain(cluster: &mut Cluster, section: &str) {
    let apart = cluster.spawn("c", "another-lan", 1);
    eventually(|| request(apart, "0"));
    cluster.stop("c");
    let joined = cluster.spawn("c", "lan", 1);
    cluster.host.expect_output("groups c", 0, &["read-only"]).await;
    for winner in ["groups a", "groups d", "groups e"] {
        cluster.host.expect_output(winner, 0, &["split brain:", "a second cluster"]).await;
    }
    cluster.host.expect_output("yield c", 2, &["discard", "--yes"]).await;
    cluster.host.expect_output("recover c --yes", 2, &["--group", "nothing was changed"]).await;
    run(cluster, &section.replace("$(mosaik key id $DATA)", &cluster.id("c"))).await;
    assert!(!eventually(|| request(joined, "keys")).contains(&0));
    let export = |name| fs::read_to_string(cluster.host.0.join(name)).expect("an export");
    let lost = "{\"key\":0,\"value\":null}\n";
    assert_eq!(export("orders.lost.jsonl"), lost);
    let kept = export("orders.kept.jsonl");
    assert!(!kept.is_empty() && !kept.contains(lost));
    check_kept(cluster, "c", "before-yield").await;
    cluster.serve("c", Some(joined));
}

async fn check_kept(cluster: &Cluster, host: &str, prefix: &str) {
    let files = fs::read_dir(cluster.host.0.join(host)).expect("a directory").flatten();
    let mut names = files.filter_map(|file| file.file_name().into_string().ok());
    let name = names.find(|name| name.starts_with(prefix)).expect("the old state is kept");
    cluster.host.expect_output(&format!("restore --check {host}/{name}"), 0, &["orders"]).await;
}

/// Runs each command of a section once. All have to succeed.
async fn run(cluster: &mut Cluster, section: &str) {
    let commands: Vec<_> = section.lines().filter_map(|line| line.split_once("$ ")).collect();
    assert!(!commands.is_empty());
    let limit = duration_arg(timeout());
    for (host, command) in commands {
        let command =
            command.replace("$DATA", host).replace("--timeout 5m", &format!("--timeout {limit}"));
        println!("{host}$ {command}");
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["systemctl", "start", "app"] => cluster.start(host),
            ["systemctl", "stop", "app"] => cluster.stop(host),
            ["systemctl", "restart", "app"] => {
                cluster.stop(host);
                cluster.start(host);
            }
            ["mv", from, to] => {
                fs::rename(cluster.host.0.join(from), cluster.host.0.join(to))
                    .expect("the directory exists");
            }
            ["mosaik", ref words @ .., ">", file] => {
                let options = format!("MOSAIK_RUNTIME_DIR=lan MOSAIK_TIMEOUT={limit}");
                let ran = cluster.host.run(&format!("{} {options}", words.join(" "))).await;
                assert_eq!(ran.code, 0, "{}", ran.err);
                cluster.host.0.write(file, ran.out);
            }
            ["mosaik", ref words @ ..] => {
                let yes = if CONFIRMED.contains(&words[0]) { "--yes" } else { "" };
                let ran = cluster.host.run(&format!("{} {yes}", words.join(" "))).await;
                print!("{}{}", ran.err, ran.out);
                assert_eq!(ran.code, 0);
            }
            _ => panic!("unknown command"),
        }
    }
}
