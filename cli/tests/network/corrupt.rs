//! `groups` and `members` on a data directory with a corrupt store (ADM-16).

use std::{
    fs,
    path::{Path, PathBuf},
};

use mosaik::{Network, collections::Map};
use mosaik_testkit::soon;
use serde_json::Value;

use crate::host::Host;

/// The bytes of a log file that precede its first entry.
const LOG_HEADER: usize = 3 * 4096;

async fn start(host: &Host) -> Network {
    let builder = host.builder("a").with_data_dir(host.0.join("a")).with_solo_bootstrap(true);
    builder.build().await.expect("a node")
}

/// Writes the maps `intact` and `victim`, stops the node, and returns the store of the latter.
async fn write_stores(host: &Host, compacts: bool) -> PathBuf {
    let node = start(host).await;
    let [intact, victim] = ["intact", "victim"].map(|name| Map::<u8, String>::new(&node, name));
    for map in [&intact, &victim] {
        soon(map.when().online()).await;
        for key in 0..8 {
            soon(map.insert(key, "x".repeat(1_000))).await.expect("written");
        }
    }
    if compacts {
        soon(victim.compact()).await.expect("a snapshot");
    }
    let store = host.0.join("a").join(victim.group_id().to_string());
    soon(node.shutdown()).await;
    store
}

fn files(store: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(store).expect("a store").flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

/// Flips a bit halfway between `start` and the last used byte of the file with this extension.
fn corrupt(store: &Path, extension: &str, start: usize) {
    let file = files(store, extension).pop().expect("such a file");
    let mut bytes = fs::read(&file).expect("a file");
    let end = bytes.iter().rposition(|byte| *byte != 0).expect("content");
    bytes[start.midpoint(end)] ^= 1;
    fs::write(file, bytes).expect("written");
}

/// Asserts that a command lists the intact group, names the corrupt one, and exits with 2.
async fn assert_reported(host: &Host, words: &str) {
    let ran = host.run(words).await;
    assert!(ran.code == 2 && ran.out.contains("intact#"), "{words}: {ran:?}");
    assert!(ran.err.contains("victim#") && ran.err.contains("corrupt"), "{words}: {ran:?}");

    let ran = host.run(&format!("{words} --json")).await;
    assert_eq!(ran.code, 2, "{words}: {ran:?}");
    let listing: Value = serde_json::from_str(&ran.out).expect("JSON");
    let is_blocked = |name: &str| {
        let mut groups = listing["groups"].as_array().into_iter().flatten();
        groups.find(|group| group["name"] == name).map(|group| group["blocked"].is_string())
    };
    assert_eq!(["intact", "victim"].map(is_blocked), [Some(false), Some(true)], "{listing}");
}

#[tokio::test]
async fn adm_16_a_corrupt_log_is_listed_and_fails_the_command() {
    let host = Host::new();
    corrupt(&write_stores(&host, false).await, "wal", LOG_HEADER);
    for words in ["groups a", "members a"] {
        assert_reported(&host, words).await;
    }
    host.expect_output("groups a --group intact", 0, &["closed"]).await;

    let _running = start_without_victim(&host).await;
    for words in ["groups a", "members a", "groups a --wait online"] {
        assert_reported(&host, words).await;
    }
}

#[tokio::test]
async fn adm_16_a_corrupt_snapshot_or_a_missing_log_fails_the_command() {
    let host = Host::new();
    let store = write_stores(&host, true).await;
    corrupt(&store, "snap", 0);
    assert_reported(&host, "groups a").await;

    for log in files(&store, "wal") {
        fs::remove_file(log).expect("removed");
    }
    assert_reported(&host, "groups a").await;
}

/// Starts a node that has only the map `intact` open, and waits until that is online.
async fn start_without_victim(host: &Host) -> (Network, Map<u8, String>) {
    let node = start(host).await;
    let intact = Map::new(&node, "intact");
    host.expect_output("groups a --group intact --wait online", 0, &["online"]).await;
    (node, intact)
}

#[tokio::test]
async fn adm_16_a_wait_checks_no_store_after_its_timeout() {
    let host = Host::new();
    corrupt(&write_stores(&host, true).await, "snap", 0);
    let _running = start_without_victim(&host).await;
    assert_reported(&host, "groups a --wait online").await;

    let ran = host.run("groups a --wait online --timeout 0s").await;
    assert!(ran.code == 1 && ran.err.contains("Timed out waiting for the check"), "{ran:?}");
    assert!(ran.out.contains("intact#") && !ran.out.contains("victim#"), "{ran:?}");
}

/// Each request warns of an unfinished restore, and a second one could fail after a successful wait.
#[tokio::test]
async fn adm_16_a_wait_and_its_check_are_one_request() {
    let host = Host::new();
    write_stores(&host, false).await;
    let _running = start_without_victim(&host).await;
    fs::create_dir(host.0.join("a/restore.tmp")).expect("created");
    let ran = host.run("groups a --wait online").await;
    assert_eq!((ran.code, ran.err.matches("has not finished").count()), (0, 1), "{ran:?}");
}
