//! Tests data directories: a node keeps its identity across restarts, and only one process can use
//! a directory.

#![cfg(unix)]

use std::{
    fs::{self, File},
    path::Path,
};

use futures::FutureExt as _;
use mosaik::{groups::Blocked, network::Error, *};
use mosaik_testkit::{Process, RuntimeDir, TempDir, eventually, soon, unique};

use crate::{
    common::{
        counter::{join, value},
        no_auto_bootstrap, node,
    },
    support::child_role::{self, answer, say},
};

async fn build(id: NetworkId, dir: &Path) -> Result<Network, Error> {
    soon(Network::builder(id).with_data_dir(dir).build()).await
}

async fn start(id: NetworkId, dir: &Path) -> Network {
    build(id, dir).await.expect("a node")
}

#[tokio::test]
async fn a_node_keeps_its_id_across_restarts() {
    let (id, homes) = (NetworkId::random(), TempDir::new());
    let dir = homes.path().join("not").join("there");
    let first = start(id, &dir).await;
    let me = first.local().id();
    soon(first.shutdown()).await;
    let second = start(id, &dir).await;
    assert_eq!(second.local().id(), me);
    // A node that starts while its predecessor is still shutting down waits for it.
    drop(second);
    let third = start(id, &dir).await;
    assert_eq!(third.local().id(), me);
    assert_eq!(fs::read_to_string(dir.join("key.pub")).expect("a file"), format!("{me}\n"));
    let other = start(id, &homes.path().join("other")).await;
    assert_ne!(other.local().id(), me);
}

#[tokio::test]
async fn the_incarnation_rises_although_the_clock_was_set_back() {
    let (id, home) = (NetworkId::random(), TempDir::new());
    let run = async || {
        let node = start(id, home.path()).await;
        let incarnation = node.discovery().me().update_version().incarnation;
        soon(node.shutdown()).await;
        incarnation
    };
    let (first, file) = (run().await, home.path().join("incarnation"));
    assert_eq!(fs::read_to_string(&file).expect("a file"), format!("{first}\n"));
    let tomorrow = first + 86_400_000;
    fs::write(&file, tomorrow.to_string()).expect("written");
    assert_eq!([run().await, run().await], [tomorrow + 1, tomorrow + 2]);
    fs::write(&file, u64::MAX.to_string()).expect("written");
    assert!((first..tomorrow).contains(&run().await), "a corrupt file is ignored");
}

#[tokio::test]
async fn a_data_directory_belongs_to_one_peer() {
    let (id, homes) = (NetworkId::random(), TempDir::new());
    let dir = homes.path();
    let me = start(id, dir).await.local().id();
    let key = SecretKey::load_or_create(dir.join("key")).expect("a key");
    assert_eq!(key.public(), me);
    let with = |key: &SecretKey| {
        soon(Network::builder(id).with_data_dir(dir).with_secret_key(key.clone()).build())
    };
    assert_eq!(with(&key).await.expect("its own key").local().id(), me);

    let stranger = SecretKey::generate();
    let refused = with(&stranger).await.expect_err("another key");
    assert!(matches!(refused, Error::OtherKey { key_of, .. } if key_of == me), "{refused}");

    // A lost key is not replaced by a new one.
    fs::remove_file(dir.join("key")).expect("removed");
    let refused = build(id, dir).await.expect_err("no key").to_string();
    assert!(refused.contains(&me.to_string()) && refused.contains("restore the file"), "{refused}");
    assert!(matches!(with(&stranger).await, Err(Error::OtherKey { .. })));
    assert_eq!(with(&key).await.expect("its own key").local().id(), me);
    assert!(!dir.join("key").exists(), "a key that the program passes in is not written to disk");

    fs::write(dir.join("key"), &key.to_string()[1..]).expect("written");
    let refused = build(id, dir).await.expect_err("the key file is truncated").to_string();
    assert!(refused.contains("found 63"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_stored_in_the_data_directory() {
    let (id, key, homes) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    for round in 0..2 {
        let node = start(id, homes.path()).await;
        let group = join(&node, key);
        assert!(group.config().is_durable());
        soon(group.when().online()).await;
        soon(group.execute(1)).await.expect("the command commits");
        assert_eq!(value(&group).await, round + 1);
        soon(node.shutdown()).await;
    }
}

/// A node waits for a lock held by another host, because it cannot tell whether that host is dead.
#[tokio::test(flavor = "multi_thread")]
async fn a_lock_of_another_host_is_waited_for() {
    let (id, homes) = (NetworkId::random(), TempDir::new());
    let dir = homes.path().join("late");
    soon(start(id, &dir).await.shutdown()).await;
    let theirs = File::open(dir.join("lock")).expect("the lock");
    theirs.try_lock().expect("the lock is free");
    let holder = "mosaik 1\nhost far-away\nkernel another\nprocess 4711\nstarted 1\n";
    fs::write(dir.join("holder"), holder).expect("written");

    let waiting = start(id, &dir).await;
    let group = join(&waiting, GroupKey::random());
    let status = group.status();
    let Some(Blocked::InUse(why)) = &status.blocked else { panic!("{status:?}") };
    assert!(why.contains("process 4711 on host far-away"), "{why}");
    let other = start(id, &homes.path().join("other")).await;
    // The dial fails only after its timeout, during which the node tries the lock again.
    let dialled = soon(other.discovery().sync_with(waiting.local().addr())).await;
    dialled.expect_err("the waiting node does not respond");
    assert!(other.discovery().catalog().get(&waiting.local().id()).is_none());
    assert!(waiting.online().now_or_never().is_none());

    // The waiting node starts once the lock is free.
    drop(theirs);
    soon(waiting.online()).await;
    soon(group.when().online()).await;
    eventually(|| other.discovery().catalog().get(&waiting.local().id()).is_some()).await;
}

#[tokio::test]
async fn a_node_that_waits_for_the_lock_can_shut_down() {
    let (id, homes) = (NetworkId::random(), TempDir::new());
    let theirs = File::create(homes.path().join("lock")).expect("the lock");
    theirs.try_lock().expect("the lock is free");
    let waiting = start(id, homes.path()).await;
    let group = join(&waiting, GroupKey::random());
    let called = group.execute(1);
    soon(waiting.shutdown()).await;
    soon(called).await.expect_err("the node has shut down");
}

/// The same key can run a node in two networks, and a dial reaches the one in the dialler's
/// network.
#[tokio::test]
async fn one_key_in_two_networks_is_reached_in_each() {
    let (key, ids) = (SecretKey::generate(), [NetworkId::random(), NetworkId::random()]);
    let start = |id| {
        soon(
            Network::builder(id)
                .with_secret_key(key.clone())
                .with_discovery(no_auto_bootstrap())
                .build(),
        )
    };
    let _both = [start(ids[0]).await.expect("a node"), start(ids[1]).await.expect("a node")];
    for id in ids {
        let caller = node(id, no_auto_bootstrap()).await;
        soon(caller.discovery().sync_with(key.public())).await.expect("the peer is reachable");
        assert!(caller.discovery().catalog().get(&key.public()).is_some());
    }
}

/// Clones of a `Network` share one node, which shuts down when the last is dropped.
#[tokio::test]
async fn dropping_the_last_clone_shuts_the_node_down() {
    let network = soon(Network::new(unique("clones"))).await.expect("a node");
    let clone = network.clone();
    let closed = network.closed();
    drop(network);
    let other = node(*clone.network_id(), no_auto_bootstrap()).await;
    soon(clone.discovery().sync_with(other.local().addr())).await.expect("the node still runs");
    assert!(clone.closed().now_or_never().is_none());
    drop(clone);
    soon(closed).await;
}

/// The entry point of this file's child processes, which add to a counter and exchange its values.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        let [network, dir] = words[..] else { panic!("no such role: {words:?}") };
        runtime.block_on(async {
            let network = match build(network.into(), Path::new(dir)).await {
                Ok(network) => network,
                Err(error) => return say("refused", error.to_string()),
            };
            say("id", network.local().id());
            let group = join(&network, GroupKey::from_secret("home"));
            let producer = network.streams().produce::<(PeerId, i64)>();
            let mut consumer = network.streams().consume::<(PeerId, i64)>();
            tokio::spawn(async move {
                while let Some((peer, value)) = consumer.next().await {
                    say(&format!("{peer} sent {value}"), ());
                }
            });
            group.when().online().await;
            for line in told {
                group
                    .execute(line.parse::<i64>().expect("a number"))
                    .await
                    .expect("the command commits");
                let value = value(&group).await;
                say(&format!("value {value}"), group.status().voters.len());
                producer.send((network.local().id(), value)).await.expect("sent");
            }
        });
    });
}

struct Programs {
    network: String,
    runtime: RuntimeDir,
    homes: TempDir,
}

impl Programs {
    fn new() -> Self {
        Self { network: unique("home"), runtime: RuntimeDir::new(), homes: TempDir::new() }
    }

    fn start(&self, name: &str) -> Process {
        let dir = self.homes.path().join(name);
        let words = format!("{} {}", self.network, dir.display());
        self.runtime.start(name, &mut child_role::command(module_path!(), None, &words))
    }
}

#[test]
fn a_second_process_is_refused_without_disturbing_the_first() {
    let programs = Programs::new();
    let mut first = programs.start("a");
    let _: PeerId = answer(&first, "id");
    let second = programs.start("a");
    let why: String = answer(&second, "refused");
    let process = format!("this node is already running (process {})", first.pid());
    assert!(why.starts_with(&process), "{why}");
    first.say("5");
    let _: usize = answer(&first, "value 5");
    // A killed process does not keep the directory locked.
    first.signal("KILL");
    drop(first);
    let _: PeerId = answer(&programs.start("a"), "id");
}

#[test]
fn killed_programs_resume_with_their_state() {
    let programs = Programs::new();
    let mut ids: Option<[PeerId; 2]> = None;
    let mut sum = 0;
    for _ in 0..3 {
        let mut both = ["a", "b"].map(|name| programs.start(name));
        let now = [&both[0], &both[1]].map(|process| answer(process, "id"));
        assert_eq!(*ids.get_or_insert(now), now, "the same peers");
        for at in [0, 1] {
            sum += 1;
            both[at].say("1");
            let _: usize = answer(&both[at], &format!("value {sum}"));
            let sent = format!("{} sent {sum}", now[at]);
            let () = answer(&both[1 - at], &sent);
        }
        // The programs are killed at any moment, as by a power cut.
        both.iter().for_each(|process| process.signal("KILL"));
    }
}
