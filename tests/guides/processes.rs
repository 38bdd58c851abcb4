//! The programs that build their own node. `processes::readme` compares the examples with the pages.

use std::process::Command;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use mosaik::{
    Network,
    driver::book::Books,
    tickets::{Duration, Hs256, JwtTicketBuilder},
};
use mosaik_testkit::{Process, RuntimeDir, TempDir, blocking::eventually, example};
use serde_json::json;

use crate::support::child_role;

const SIGNALS: [&str; 2] = ["TERM", "KILL"];

/// Starts an example in a working directory.
fn start(host: &RuntimeDir, home: &TempDir, line: &str) -> Process {
    let mut words = line.split(' ');
    let mut command = Command::new(example(words.next().expect("a name")));
    host.start(line, command.current_dir(home.path()).args(words))
}

/// Returns true once a node has started in this runtime directory.
fn is_announced(host: &RuntimeDir) -> bool {
    host.path().read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

fn end(process: &mut Process, signal: &str) {
    process.signal(signal);
    process.exited();
}

/// Interrupts a publisher and a subscriber with each signal, and then runs two of each.
fn publish_and_subscribe(publisher: &str, subscriber: &str) {
    let host = RuntimeDir::new();
    let homes = [TempDir::new(), TempDir::new()];
    for signal in SIGNALS {
        let own_host = RuntimeDir::new();
        let mut waiting = start(&own_host, &homes[0], publisher);
        eventually(|| is_announced(&own_host));
        end(&mut waiting, signal);

        let mut display = start(&host, &homes[0], subscriber);
        start(&host, &homes[0], publisher).finish().success();
        assert_eq!(display.next_line(), "21.5 degrees");
        end(&mut display, signal);
    }

    let first = start(&host, &homes[0], subscriber);
    for publisher in homes.each_ref().map(|home| start(&host, home, publisher)) {
        publisher.finish().success();
        assert_eq!(first.next_line(), "21.5 degrees");
    }
    let second = start(&host, &homes[1], subscriber);
    // The second subscriber may still be starting.
    eventually(|| {
        start(&host, &homes[0], publisher).finish().success();
        first.lines().len() > 2 && !second.lines().is_empty()
    });
}

#[test]
fn sensors_are_restarted_and_run_side_by_side() {
    publish_and_subscribe("sensor 21.5", "sensor");
}

#[test]
fn three_subscribers_print_every_reading() {
    let host = RuntimeDir::new();
    let home = TempDir::new();
    let subscribers = [(); 3].map(|()| start(&host, &home, "sensor"));
    eventually(|| {
        start(&host, &home, "sensor 0").finish().success();
        subscribers.iter().all(|subscriber| !subscriber.lines().is_empty())
    });
    for reading in 1..=20 {
        start(&host, &home, &format!("sensor {reading}")).finish().success();
        let line = format!("{reading} degrees");
        eventually(|| subscribers.iter().all(|subscriber| subscriber.lines().contains(&line)));
    }
}

#[test]
fn measure_and_show_are_restarted_and_run_side_by_side() {
    publish_and_subscribe("measure", "show");
}

#[test]
fn a_second_instance_with_the_same_directory_names_the_first() {
    let host = RuntimeDir::new();
    let home = TempDir::new();
    let first = start(&host, &home, "show");
    start(&host, &home, "measure").finish().success();
    start(&host, &home, "show").finish().fails(1, &[&first.pid().to_string()]);
}

#[test]
fn an_interrupted_counter_adds_at_most_once() {
    let host = RuntimeDir::new();
    let home = TempDir::new();
    let count = || start(&host, &home, "count").finish().success().parse::<i64>().expect("a sum");
    let mut before = count();
    for signal in SIGNALS {
        let own_host = RuntimeDir::new();
        let mut counter = start(&own_host, &home, "count");
        eventually(|| is_announced(&own_host) || !counter.lines().is_empty());
        end(&mut counter, signal);
        let after = count();
        assert!([5, 10].contains(&(after - before)), "from {before} to {after}");
        before = after;
    }
}

#[rustfmt::skip]
mod ticketed {
    use mosaik::{prelude::*, tickets::{Jwt, KeySet, WatchedFile}};

    pub(super) async fn start() -> anyhow::Result<Network> {
        let keys = KeySet::new("plant.example");
        let key_file = WatchedFile::keys("issuer.pub", &keys, None)?;
        let builder = Network::builder("my-app").with_data_dir("data"); // keeps the id that the ticket names
        let ticket = Jwt::ticket(&std::fs::read_to_string("reader.jwt")?); // for the first connections
        let network = builder.require_ticket(Jwt::with_keys(&keys)).with_ticket(ticket).build().await?;
        tokio::spawn(key_file.watch(&network));
        tokio::spawn(WatchedFile::ticket("reader.jwt", &network)?.watch(&network));
        Ok(network)
    }
}

/// Runs the node of `tickets.md` until it has admitted a peer and gets an input line.
#[test]
fn role() {
    child_role::run(|runtime, _, told| {
        let network = runtime.block_on(ticketed::start()).expect("started");
        eventually(|| !network.reachability().links.is_empty());
        println!("connected");
        told.recv().expect("a line");
        runtime.block_on(network.shutdown());
    });
}

/// Returns a working directory with a node's key, its ticket and the issuer's key.
async fn home_with_ticket() -> TempDir {
    let home = TempDir::new();
    let builder = Network::builder("my-app").with_books(Books::isolated());
    let node = builder.with_data_dir(home.join("data")).build().await.expect("a node");
    let issuer = JwtTicketBuilder::new(Hs256::new([7; 32])).expires_in(Duration::hours(1));
    home.write("reader.jwt", issuer.build(&node.local().id()).data());
    let keys = json!({ "keys": [{ "kty": "oct", "k": URL_SAFE_NO_PAD.encode([7; 32]) }] });
    home.write("issuer.pub", keys.to_string());
    node.shutdown().await;
    home
}

#[tokio::test]
async fn the_ticket_in_a_file_admits_its_node_after_each_restart() {
    let host = RuntimeDir::new();
    let homes = [home_with_ticket().await, home_with_ticket().await];
    let start = |home: &TempDir| {
        let mut command = child_role::command(module_path!(), None, "node");
        host.start("node", command.current_dir(home.path()))
    };
    let [_other, mut node] = homes.each_ref().map(start);
    node.wait_for_line("connected");
    node.say("stop");
    assert!(node.exited().success());
    for _ in 0..2 {
        let mut node = start(&homes[1]);
        node.wait_for_line("connected");
        node.kill();
    }
}
