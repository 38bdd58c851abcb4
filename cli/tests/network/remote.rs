//! The commands that run on a node over the network.

use std::fs;

use mosaik_testkit::{CommandOutput, eventually_async};

use crate::{host::Host, network::cluster::Cluster};

/// The options with which the administrator finds the instances.
const ADMIN: &str = "MOSAIK_RUNTIME_DIR=lan --key admin.key";

async fn start(names: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.administrator = Some(cluster.host.run("key generate admin.key").await.success());
    names.iter().for_each(|name| cluster.start(name));
    cluster.check(|_| false);
    cluster
}

async fn remotely(cluster: &Cluster, words: &str) -> CommandOutput {
    cluster.host.run(&format!("{words} {ADMIN}")).await
}

#[tokio::test]
async fn adm_04_a_cluster_is_repaired_and_restored_without_a_shell_on_a_member() {
    let mut cluster = start(&["a", "b", "c"]).await;
    let [a, c] = ["a", "c"].map(|name| cluster.id(name));
    for name in ["a", "b", "c"] {
        let node = &cluster.id(name)[..8];
        remotely(&cluster, &format!("groups --node {node} --wait redundant")).await.success();
    }
    for words in ["members", "members --addresses", "groups -g typo", "groups -g unused --json"] {
        eventually_async(async || {
            let local = cluster.host.run(&format!("{words} a")).await;
            let remote = remotely(&cluster, &format!("{words} --node {a}")).await;
            let is_same =
                (local.code, &local.out, &local.err) == (remote.code, &remote.out, &remote.err);
            is_same.then_some(()).ok_or_else(|| format!("{local:?} {remote:?}"))
        })
        .await;
    }

    cluster.lose(&["c"]);
    let unconfirmed = remotely(&cluster, &format!("remove-member --node {a} {c}")).await;
    assert!(unconfirmed.code == 2 && unconfirmed.err.contains("Pass --yes"), "{unconfirmed:?}");
    let plain = cluster.host.run("members a -g orders").await.success();
    assert!(plain.lines().all(|line| line.split_whitespace().count() == 4), "{plain}");
    let members = remotely(&cluster, "members --remote -g orders --json").await.json();
    for member in members["groups"][0]["members"].as_array().unwrap() {
        assert!(member["addresses"][0].as_str().unwrap().starts_with("127.0.0.1:"), "{members}");
    }
    let removed = remotely(&cluster, &format!("remove-member {c} --node {a} --yes")).await;
    assert!(removed.success().contains(": removed"));
    let administrator = cluster.administrator.clone().unwrap();
    cluster.processes["a"].wait_for_log(&format!("remove-member \"{c}\" (confirmed)"));
    cluster.processes["a"].wait_for_log(&administrator);

    cluster.check(|_| false);
    let saved_up_to = cluster.sent();
    cluster.check(|_| false);
    let saved = remotely(&cluster, "backup --remote latest").await.success();
    assert!(saved.contains("orders#") && saved.ends_with("to \"latest\"."), "{saved}");
    // STORE-24: without a quorum the file arrives too, but the command fails.
    cluster.lose(&["b"]);
    let stale = remotely(&cluster, &format!("backup --remote stale --node {a} --timeout 2s")).await;
    stale.fails(1, &["--allow-stale"]);
    cluster.host.run("restore --check stale").await.success();
    let earlier = fs::read(cluster.host.0.join("latest")).unwrap();
    let again = format!("backup --remote latest --node {a} --timeout 2s");
    remotely(&cluster, &again).await.fails(1, &["--allow-stale"]);
    assert_eq!(fs::read(cluster.host.0.join("latest")).unwrap(), earlier);
    cluster.host.run("restore --check latest.stale").await.success();
    cluster.lose(&["a"]);
    cluster.host.run("restore latest d --yes").await.success();
    cluster.start("d");
    cluster.start("e");
    cluster.check(|key| *key > saved_up_to);
}

#[tokio::test]
async fn adm_08_a_refusal_says_what_to_do_and_is_logged() {
    let cluster = start(&["a", "b"]).await;
    let host = &cluster.host;
    let a = cluster.id("a");
    let stranger = host.run("key generate other.key").await.success();
    for (earlier, words) in
        ["groups", "members", "backup stolen", "remove-member 0000 --yes"].into_iter().enumerate()
    {
        let words = format!("{words} --node {a} MOSAIK_RUNTIME_DIR=lan --key other.key");
        let ran = host.run(&words).await;
        assert_eq!((ran.code, &*ran.out), (2, ""), "{ran:?}");
        assert!(ran.err.contains("not an administrator") && ran.err.contains(&stranger), "{ran:?}");
        cluster.processes["a"].find_err("a line for each refusal", |lines| {
            let is_refusal =
                |line: &&String| line.contains("refused remote") && line.contains(&stranger);
            lines.iter().filter(is_refusal).nth(earlier).map(drop)
        });
    }
    let names = fs::read_dir(host.0.path()).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(!names.into_iter().any(|name| name.to_string_lossy().starts_with("stolen")));

    for (words, text) in [
        ("groups", "DATA_DIR"),
        ("groups a --remote", "takes no DATA_DIR"),
        ("backup a", "FILE"),
        ("backup a file --remote", "takes no DATA_DIR"),
        ("backup admin.key --remote", "not a mosaik backup"),
        ("remove-member 0000", "PEER"),
        ("retire --remote", "--remote"),
        ("groups --remote --key mistyped.key", "does not exist"),
    ] {
        host.assert_refused(&format!("{words} MOSAIK_RUNTIME_DIR=lan"), text).await;
    }
    // The variables of a service do not make a command remote, and options may come anywhere.
    host.run("backup a --allow-stale local MOSAIK_BOOTSTRAP=127.0.0.1:1").await.success();

    let piped = super::pipes::bytes(&mut host.command(&format!("backup --remote - {ADMIN}")));
    assert!(CommandOutput::with_input(&mut host.command("restore --check -"), piped).code == 0);
}

#[tokio::test]
async fn serve_names_its_administrators_by_key_or_by_claim() {
    let host = Host::new();
    host.assert_refused("serve data --admins anybody", "must be named").await;
    host.assert_refused("serve data --admins claim:role=admin", "--require-ticket").await;
    host.0.write("issuer.pub", host.run("ticket keygen issuer.pem").await.success());
    let mut ids = Vec::new();
    for (name, key) in [("admin", "admin.key"), ("user", "user.key"), ("member", "data/key")] {
        let id = host.run(&format!("key generate {key}")).await.success();
        let issue = format!(
            "ticket issue --key issuer.pem --peer {id} --claim role={name} --expires-in 1h"
        );
        host.0.write(&format!("{name}.jwt"), host.run(&issue).await.success());
        ids.push(id);
    }
    for admins in [&ids[0], "claim:role=admin"] {
        let tickets = "--require-ticket issuer.pub --ticket member.jwt";
        let _member = host.start(&format!("serve data {tickets} --admins {admins}"));
        let groups =
            |name| format!("groups --remote --wait online --key {name}.key --ticket {name}.jwt");
        host.expect_output(&groups("admin"), 0, &["data#"]).await;
        host.assert_refused(&groups("user"), "not an administrator").await;
    }
}
