//! A node in a child process, on tokio or smol, that prints its connection state.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    process::Command,
    sync::Mutex,
    time::{Duration, Instant},
};

use mosaik::{
    SecretKey,
    driver::{Launch, NetworkBuilder},
    network::Way,
};
use mosaik_testkit::{Process, RuntimeDir};
use serde::{Deserialize, Serialize};

use crate::support::child_role;

/// The port of all nodes; each has a host of its own.
pub(super) const PORT: u16 = 4400;

/// The state of a node. Nodes are known by the numbers of their hosts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The linked nodes, each with its relay if it has one.
    pub(super) links: BTreeMap<u8, Option<u8>>,
    pub(super) reachability: String,
    pub(super) items: u64,
    /// The longest time between two items.
    pub(super) pause: Duration,
}

pub(super) struct Node {
    pub(super) process: Process,
    _dir: RuntimeDir,
}

impl Node {
    /// Starts a node that produces numbers (`counts`), consumes them (`checks`), or is `idle`.
    /// Odd-numbered nodes run on smol.
    pub(super) fn start(host: Command, number: u8, part: &str, seed: &str) -> Self {
        let dir = RuntimeDir::new();
        let mut command =
            child_role::configure(host, module_path!(), &format!("{number} {part} {seed}"));
        Self { process: dir.start(&format!("{part} {number}"), &mut command), _dir: dir }
    }

    pub(super) fn until(&self, what: &str, holds: impl Fn(&State) -> bool) -> State {
        self.process.find(what, |lines| {
            serde_json::from_str(lines.last()?.strip_prefix("state: ")?).ok().filter(&holds)
        })
    }

    /// Waits for twelve seconds of state reports, by which time an isolated node's retries have
    /// backed off.
    pub(super) fn wait_for_backoff(&self) {
        self.process.find("many states", |lines| (lines.len() > 120).then_some(()));
    }

    /// Waits until another second's worth of items has arrived.
    pub(super) fn wait_for_items(&self) -> State {
        let before = self.until("its state", |_| true).items;
        self.until("more items", |state| state.items > before + 50)
    }
}

#[test]
fn role() {
    child_role::run(|tokio, words, _| {
        let [number, part, seed] = words else { panic!("{words:?}") };
        let number: u8 = number.parse().expect("a number");
        tracing_subscriber::fmt().with_writer(std::io::stderr).init();
        match number % 2 {
            0 => tokio.block_on(run(mosaik::Network::builder("reach"), number, part, seed)),
            _ => smol::block_on(run(
                mosaik_driver_smol::Network::builder("reach"),
                number,
                part,
                seed,
            )),
        }
    });
}

async fn run<L: Launch>(builder: NetworkBuilder<L>, number: u8, part: &str, seed: &str) {
    let key = |number| SecretKey::from([number + 1; 32]);
    let numbers: BTreeMap<_, _> = (0..8).map(|number| (key(number).public(), number)).collect();
    let builder =
        builder.with_secret_key(key(number)).with_addresses([SocketAddr::from(([0; 4], PORT))]);
    let network = builder.with_bootstrap(seed.split_whitespace()).build().await.expect("a node");
    let state = Mutex::new(State::default());
    let change = |change: &dyn Fn(&mut State)| change(&mut state.lock().expect("no panic"));
    let work = async {
        if part == "counts" {
            let producer = network.streams().produce::<u64>();
            for item in 0..u64::MAX {
                producer.send(item).await.expect("the node runs");
                network.local().sleep(Duration::from_millis(20)).await;
            }
        } else if part == "checks" {
            let (mut consumer, mut last) = (network.streams().consume::<u64>(), None);
            for expected in 0.. {
                assert_eq!(
                    consumer.recv().await,
                    Some(expected),
                    "the stream continues without a gap"
                );
                let pause =
                    last.replace(Instant::now()).map(|last| last.elapsed()).unwrap_or_default();
                change(&|state| {
                    (state.items, state.pause) = (expected + 1, state.pause.max(pause))
                });
            }
        }
    };
    let tell = async {
        while network.local().sleep(Duration::from_millis(100)).await {
            let status = network.reachability();
            let relay =
                |way: &Way| if let Way::Relayed { by } = way { Some(numbers[by]) } else { None };
            change(&|state| {
                state.links =
                    status.links.iter().map(|(peer, way)| (numbers[peer], relay(way))).collect();
                state.reachability = status.to_string();
                child_role::say("state", &*state);
            });
        }
    };
    futures::join!(work, tell);
}
