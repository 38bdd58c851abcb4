//! Runs the example `bootstrap` with a private DHT, in an isolated network of namespaces.

#![cfg(feature = "dht")]

use mosaik_testkit::{RuntimeDir, TempDir, example};

use super::dht_and_port_mapping::{Lab, dht::start_dht};

#[test]
fn a_node_finds_the_seed_through_the_dht() {
    let Some(lab) = Lab::new(&[None; 3]) else { return };
    let (_dht, setting) = start_dht(&lab);
    let home = TempDir::new();
    let command = |host| {
        let mut command = lab.internet.command(host, example("bootstrap"));
        command.arg(format!("--{setting}")).current_dir(home.path());
        command
    };
    let books = [RuntimeDir::new(), RuntimeDir::new()];
    let seed = books[0].start("seed", command(1).args(["--listen", "0.0.0.0:4400"]));
    let node = books[1].start("node", command(2).arg("--join"));
    node.wait_for_line(&seed.next_line().replace("this is", "discovered"));
}
