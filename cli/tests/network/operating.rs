//! Commands on a data directory: what they refuse, and the paths that the runbook does not take.

use std::fs;

use mosaik::{Network, collections::Map};
use mosaik_testkit::{eventually_async, soon};

use crate::{host::Host, network::cluster::Cluster};

async fn three() -> Cluster {
    let mut cluster = Cluster::new();
    ["a", "b", "c"].into_iter().for_each(|name| cluster.start(name));
    cluster.check(|_| false);
    for name in ["a", "b", "c"] {
        cluster.host.expect_output(&format!("groups {name} --wait redundant"), 0, &[]).await;
    }
    cluster
}

/// Makes another member the leader. Fails if an election, which a busy machine can cause, interferes.
async fn transfer_leadership(cluster: &Cluster, group: &str) -> Result<(), String> {
    let host = &cluster.host;
    let members = host.run(&format!("members a -g {group} --json")).await.json();
    let leads = |name: &&str| members["groups"][0]["leader"] == cluster.id(name);
    let (leader, others): (Vec<_>, _) = ["a", "b", "c"].into_iter().partition(leads);
    let leader = leader.first().ok_or("the group has no leader")?;
    let next = cluster.id(others[0]);
    let transfer = host.run(&format!("transfer {leader} {} -g {group}", &next[..8])).await;
    assert_ne!(transfer.code, 2, "{transfer:?}");
    let listed = host.run(&format!("members a -g {group}")).await;
    let has_moved = transfer.code == 0 && listed.out.contains(&format!("{next}  leader"));
    if has_moved { Ok(()) } else { Err(format!("{transfer:?} {listed:?}")) }
}

#[tokio::test]
async fn mistakes_leave_a_healthy_cluster_as_it_is() {
    let cluster = three().await;
    let (host, a, b) = (&cluster.host, cluster.id("a"), cluster.id("b"));
    for (words, text) in [
        ("recover a --yes", "it has a quorum"),
        ("recover a --yes -g odrers", "known: orders#"),
        ("recover typo --yes", "cannot use the data directory"),
        ("yield a --yes", "no read-only group"),
        ("retire a", "--yes"),
        ("remove-member a b --yes", "no voter matches"),
        (&format!("remove-member a {a} --yes"), "is this node"),
        ("backup a a/key", "key"),
    ] {
        host.assert_refused(words, text).await;
    }
    host.assert_times_out(&format!("remove-member a {b} --yes"), 2, &["can reach"]);
    assert!(!host.0.join("typo").exists());
    host.expect_output("groups a -g unused", 0, &["1/1", "3 members and no write yet"]).await;
    // Concurrent commands take turns.
    let (members, _) =
        tokio::join!(host.run("members a --json"), host.expect_output("groups a", 0, &["3/3"]));
    let group = &members.json()["groups"][0];
    let id = &group["id"].as_str().unwrap()[..6];
    eventually_async(async || transfer_leadership(&cluster, id).await).await;

    // Repeating a retirement is harmless, also for the only voter of a group without writes.
    let unused = host.run("members a -g unused --json").await.json()["groups"][0]["leader"].take();
    let voter = ["a", "b", "c"].into_iter().find(|name| unused == cluster.id(name)).unwrap();
    cluster.serve(voter, None);
    host.expect_output(&format!("retire {voter} --yes"), 0, &["retired"]).await;
    let again = host.run(&format!("retire {voter} --yes")).await;
    assert_eq!(again.code, 0, "{again:?}");
    cluster.check(|_| false);
}

/// GRP-73: the connection to a killed voter stays open for seconds.
#[tokio::test]
async fn a_killed_voter_does_not_count_as_redundancy() {
    let mut cluster = three().await;
    cluster.kill("c");
    let command = "groups a --wait redundant --timeout 100ms -g ";
    for group in ["orders", "unused"] {
        cluster.host.expect_output(&format!("{command}{group}"), 1, &["Timed out"]).await;
    }
    cluster.start("c");
    cluster.host.expect_output("groups a --wait redundant", 0, &["3/3"]).await;
}

#[tokio::test]
async fn a_survivor_is_backed_up_and_recovered_while_stopped() {
    let mut cluster = three().await;
    cluster.serve("b", None);
    cluster.serve("c", None);
    cluster.check(|_| false);
    let b = cluster.id("b");
    cluster.lose(&["b", "c"]);
    cluster.host.expect_output("backup a file --timeout 1s", 1, &["--allow-stale"]).await;
    cluster.host.expect_output("restore --check file", 0, &["intact"]).await;
    let allowed = "backup a file --allow-stale --timeout 1s";
    cluster.host.expect_output(allowed, 0, &["may have later writes"]).await;
    cluster
        .host
        .expect_output("groups a --wait redundant --timeout 1s", 1, &["no-quorum", &b])
        .await;
    cluster.host.assert_refused(&format!("remove-member a {b} --yes"), "no quorum").await;
    cluster.host.assert_times_out("recover a", 2, &["--yes"]);

    cluster.kill("a");
    cluster.host.assert_refused("retire a --yes", "no node is running").await;
    cluster.host.assert_refused("recover a", &b).await;
    cluster.host.expect_output("members a", 0, &[&b]).await;
    // STORE-24: a backup that may be stale replaces an earlier one only on request.
    let file = cluster.host.0.join("file");
    let earlier = fs::read(&file).unwrap();
    cluster.host.expect_output("backup a file", 1, &["orders", "Saved", "file.stale"]).await;
    assert_eq!(fs::read(&file).unwrap(), earlier);
    cluster.host.expect_output("restore --check file.stale", 0, &["intact"]).await;
    cluster.host.expect_output("backup a file --allow-stale", 0, &["Saved"]).await;
    assert_ne!(fs::read(&file).unwrap(), earlier);
    cluster.host.expect_output("recover a -g orders --yes", 0, &["The old files are in"]).await;
    cluster.start("a");
    cluster.check(|_| false);
}

#[tokio::test]
async fn a_bad_restore_changes_nothing() {
    // The path is too long for a Unix socket, and the name would clear a terminal.
    let (host, dir) = (Host::new(), "d".repeat(200));
    let node: Network = host.builder("").with_data_dir(host.0.join(&dir)).build().await.unwrap();
    let map = Map::<u8, u8>::new(&node, "a\x1b[2J");
    soon(map.when().online()).await;
    soon(map.insert(1, 1)).await.unwrap();
    host.expect_output(&format!("groups {dir} --wait online"), 0, &["a\u{fffd}[2J"]).await;
    assert!(!host.expect_output(&format!("backup {dir} file"), 0, &[]).await.out.contains('\x1b'));
    let bytes = fs::read(host.0.join("file")).unwrap();
    host.0.write("short", &bytes[..bytes.len() - 1]);
    host.0.write("text", "some other file\n".repeat(10));
    for (words, text) in [
        ("restore short new --yes", "truncated"),
        ("restore text new --yes", "backup"),
        ("restore missing new --yes", "missing"),
        ("restore file new --yes -n other", "network"),
        ("restore file new", "--yes"),
        (&format!("restore file {dir} --yes --replace"), "in use"),
    ] {
        host.assert_refused(words, text).await;
        assert!(!host.0.join("new").exists(), "{words}");
    }
    soon(node.shutdown()).await;
    host.assert_refused(&format!("restore file {dir} --yes"), "replace").await;
    host.expect_output(
        &format!("restore file {dir} --yes --replace"),
        0,
        &["The old files are in"],
    )
    .await;

    // A closed pipe neither stops a command nor changes its exit code.
    for (words, code) in [("restore file new --yes", 0), ("members new", 0), ("groups typo", 2)] {
        assert_eq!(host.run_with_closed_pipes(words), Some(code), "{words}");
    }
}

#[tokio::test]
#[cfg(unix)]
async fn a_restore_as_root_says_how_to_hand_the_directory_over() {
    use std::os::unix::fs::{MetadataExt as _, chown};
    let host = Host::new();
    let node: Network = host.builder("").with_data_dir(host.0.join("data")).build().await.unwrap();
    let map = Map::<u8, u8>::new(&node, "map");
    soon(map.when().online()).await;
    soon(map.insert(1, 1)).await.unwrap();
    soon(node.shutdown()).await;
    host.expect_output("backup data file --allow-stale", 0, &[]).await;
    if fs::metadata(host.0.join("file")).unwrap().uid() != 0 {
        return mosaik_testkit::skip("needs root");
    }
    host.expect_output("restore file new --yes", 0, &["chown -R USER: '", "/new'"]).await;

    // A user namespace may map no other user.
    if chown(host.0.join("data/key.pub"), Some(4400), Some(4401)).is_ok() {
        fs::rename(host.0.join("data"), host.0.join("data.old")).unwrap();
        host.expect_output("restore file data --yes", 0, &["chown -R 4400:4401 '"]).await;
        fs::create_dir(host.0.join("owned")).unwrap();
        chown(host.0.join("owned"), Some(4400), Some(4401)).unwrap();
        assert!(
            !host.expect_output("restore file owned --yes", 0, &[]).await.out.contains("chown")
        );
        assert_eq!(fs::metadata(host.0.join("owned/key")).unwrap().uid(), 4400);
    }
}

/// GRP-110, EVT-45
#[tokio::test]
#[cfg(unix)]
async fn compact_replaces_the_logs_of_all_collections() {
    let host = Host::new();
    let node: Network = host.builder("").with_data_dir(host.0.join("data")).build().await.unwrap();
    let raft = Map::<u8, u8>::new(&node, "raft");
    let crdt = mosaik::collections::eventual::Map::<u8, u8>::new(&node, "crdt");
    soon(raft.when().online()).await;
    soon(raft.insert(1, 1)).await.unwrap();
    soon(crdt.insert(1, 1)).await.unwrap();
    let has_snapshot = [raft.group_id(), crdt.group_id()].map(|id| {
        let dir = host.0.join("data").join(id.to_string());
        move || {
            let mut files = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path());
            files.any(|path| path.extension().is_some_and(|it| it == "snap"))
        }
    });
    host.expect_output("groups data --wait online", 0, &[]).await;
    host.expect_output("compact data -g raft", 0, &["compacted"]).await;
    assert!(has_snapshot[0]() && !has_snapshot[1]());
    host.expect_output("compact data", 0, &["crdt#", "raft#"]).await;
    assert!(has_snapshot[1]());
    soon(node.shutdown()).await;
    host.assert_refused("compact data", "no node is running").await;
}

#[tokio::test]
async fn store_91_groups_reports_an_interrupted_restore() {
    let host = Host::new();
    fs::create_dir_all(host.0.join("data/restore.tmp")).unwrap();
    for words in ["groups data", "groups data --wait online --timeout 100ms", "members data"] {
        host.assert_refused(words, "repeat `mosaik restore`").await;
    }
}

/// MEM-24, MEM-34
#[tokio::test]
async fn groups_names_a_full_member() {
    let host = Host::new();
    let builder = host.builder("").with_data_dir(host.0.join("data")).with_memory_limit(400_000);
    let node: Network = builder.build().await.unwrap();
    let map = Map::<usize, String>::new(&node, "map");
    soon(map.when().online()).await;
    while soon(map.insert(map.len(), "x".repeat(10_000))).await.is_ok() {}
    let id = node.local().id().to_string();
    let text = format!("members without memory for more data: {}", &id[..8]);
    host.expect_output("groups data", 0, &[&text]).await;
}
