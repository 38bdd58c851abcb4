//! One of two diskless voters ends without a shutdown, in a real process.

use std::{env, process::Command, sync::Arc};

use mosaik::{
    NetworkId, Wait as _,
    collections::Map,
    driver::{Network, book::Books},
};
use mosaik_driver::{Launch, NetworkBuilder};
use mosaik_driver_smol::{Executor, Smol};
use mosaik_driver_tokio::Tokio;
use mosaik_testkit::{
    Process, RuntimeDir,
    blocking::{eventually, soon},
    child_role,
};
use tokio::runtime::Builder;

/// The second process. After a line of input it returns, and so does the `main` of the test binary.
#[test]
fn role() {
    let Some((args, input)) = child_role::role() else { return };
    let told = smol::unblock(move || drop(input.recv()));
    let on_tokio = |mut builder: Builder| builder.enable_all().build().unwrap();
    match args[0].as_str() {
        "tokio" => {
            on_tokio(Builder::new_multi_thread()).block_on(vote(Tokio::default(), &args, told))
        }
        "current-thread" => {
            on_tokio(Builder::new_current_thread()).block_on(vote(Tokio::default(), &args, told));
        }
        "exit" => on_tokio(Builder::new_current_thread()).block_on(async {
            vote(Tokio::default(), &args, told).await;
            std::process::exit(0)
        }),
        "pool" => vote(Smol::default(), &args, told).wait(),
        "executor" => {
            let executor = Arc::new(Executor::new());
            smol::block_on(executor.run(vote(Smol::on(Arc::clone(&executor)), &args, told)));
        }
        other => panic!("unknown runtime {other}"),
    }
}

async fn vote(launch: impl Launch, args: &[String], told: impl Future<Output = ()>) {
    let builder = on_loopback(launch, &args[1]).with_bootstrap(args[2].as_str());
    let network = builder.build().await.expect("a node");
    let map = Map::<u8, u8>::new(&network, "map");
    map.when().online().await;
    map.insert(2, 2).await.expect("committed");
    println!("written");
    told.await;
}

/// The node is open, because the two voters may have different runtime directories.
fn on_loopback<L: Launch>(launch: L, name: &str) -> NetworkBuilder<L> {
    NetworkBuilder::new(name)
        .with_runtime(launch)
        .with_open_access()
        .with_addresses(([127, 0, 0, 1], 0))
}

/// A voter in this process, and one in another.
struct Pair {
    map: Map<u8, u8>,
    network: Network,
    second: Process,
}

impl Pair {
    fn start(runtime: &str, ours: &RuntimeDir, theirs: &RuntimeDir) -> Self {
        let name = NetworkId::random().to_string();
        let builder =
            on_loopback(Smol::default(), &name).with_books(Books::with_host_dir(ours.path()));
        let network = Network::clone(&soon(builder.build()).expect("a node"));
        let map = Map::<u8, u8>::new(&network, "map");
        soon(map.when().online());
        soon(map.insert(1, 1)).expect("committed");
        let addr = *network.local().addr().addrs.first().expect("an address");
        let command = Command::new(env::current_exe().expect("a path"));
        let role = format!("{runtime} {name} {addr}");
        let second =
            theirs.start(runtime, &mut child_role::configure(command, module_path!(), &role));
        second.wait_for_line("written");
        eventually(|| map.admin().status().voters.len() == 2);
        soon(map.insert(3, 3)).expect("committed by both");
        Self { map, network, second }
    }

    fn assert_first_continues(self) {
        eventually(|| soon(self.map.insert(4, 4)).is_ok());
        assert_eq!(self.map.len(), 4);
        soon(self.network.shutdown());
    }
}

/// The runtime directories differ, as on two hosts, so no lock can testify.
#[test]
fn node_05_a_voter_that_returns_from_main_sends_its_farewell() {
    for runtime in ["tokio", "current-thread", "exit", "pool", "executor"] {
        let [ours, theirs] = [(); 2].map(|()| RuntimeDir::new());
        let mut pair = Pair::start(runtime, &ours, &theirs);
        pair.second.say("return");
        assert!(pair.second.exited().success());
        assert!(!pair.second.log().contains("panicked"));
        pair.assert_first_continues();
    }
}

#[test]
#[cfg(target_os = "linux")]
fn node_04_the_lock_of_a_killed_voter_proves_its_end() {
    let dir = RuntimeDir::new();
    let mut pair = Pair::start("tokio", &dir, &dir);
    eventually(|| {
        let files = std::fs::read_dir(dir.path().join("processes")).into_iter().flatten().flatten();
        files.filter(|file| file.metadata().is_ok_and(|it| it.len() > 0)).count() == 2
    });
    pair.second.kill();
    pair.assert_first_continues();
}
