//! A world of hosts behind gateways, in which one node counts and another checks the count.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use mosaik_driver::{book::Books, discovery::Events, streams::StreamEvent};
use mosaik_proto::{
    reach::{Reachability, RelayMode, Way},
    time::Instant,
};
use mosaik_sim::{
    Failure, HostId,
    level2::{Host, Network, Options, Paths, World},
    nat::Gateway,
    net,
};

/// The role of a node in the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Idle,
    Counts,
    Checks,
}

/// The findings of all programs.
#[derive(Debug, Default)]
pub(super) struct Notes {
    status: BTreeMap<HostId, Reachability>,
    pub(super) items: u64,
    last: Option<Instant>,
    /// The longest time between two items.
    pub(super) pause: Duration,
    /// The number of subscriptions whose end an application saw.
    pub(super) ends: u32,
}

#[derive(Clone, Default)]
struct Board(Arc<Mutex<Notes>>);

impl Board {
    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.0.lock().expect("no program panicked")
    }
}

pub(super) struct Stage {
    pub(super) world: World,
    board: Board,
    places: u8,
}

impl Stage {
    /// Creates a world with a 40 ms round-trip time, whose first node is the seed.
    pub(super) fn new(seed: u64) -> Self {
        let way = Duration::from_millis(20);
        let net = net::Options { latency: way..=way, ..net::Options::default() };
        let mut world = World::with_options(
            seed,
            Options {
                net,
                trace: std::env::var_os("MOSAIK_TRACE").is_some(),
                ..Options::default()
            },
        );
        world.speak_quic(Paths::default());
        Self { world, board: Board::default(), places: 0 }
    }

    pub(super) fn add(&mut self, part: Part, gateway: Option<Gateway>) -> HostId {
        self.add_in(RelayMode::Auto, part, gateway)
    }

    pub(super) fn add_in(
        &mut self,
        mode: RelayMode,
        part: Part,
        gateway: Option<Gateway>,
    ) -> HostId {
        let board = self.board.clone();
        let host =
            self.world.spawn_node("node", move |host| program(host, mode, part, board.clone()));
        self.relocate(host, gateway);
        host
    }

    /// Moves a host to a previously unused public address.
    pub(super) fn relocate(&mut self, host: HostId, gateway: Option<Gateway>) {
        self.places += 1;
        self.world.place(host, IpAddr::from([198, self.places, 0, 1]), gateway);
    }

    pub(super) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.board.notes()
    }

    pub(super) fn status(&self, host: HostId) -> Reachability {
        self.notes().status.get(&host).cloned().unwrap_or_default()
    }

    pub(super) fn way(&self, from: HostId, to: HostId) -> Option<Way> {
        self.status(from).links.get(&self.world.host(to).peer_id()).copied()
    }

    pub(super) fn through(&self, relay: HostId) -> Option<Way> {
        Some(Way::Relayed { by: self.world.host(relay).peer_id() })
    }

    pub(super) fn wait(&mut self, seconds: u64) -> Result<(), Failure> {
        self.world.run_for(Duration::from_secs(seconds))
    }

    /// Runs until something holds, for so many milliseconds at most.
    #[track_caller]
    pub(super) fn within(
        &mut self,
        millis: u64,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        let limit = self.world.now() + Duration::from_millis(millis);
        while !holds(self) {
            assert!(self.world.now() < limit, "not by {limit:?}: {:?}", self.notes());
            self.world.run_for(Duration::from_millis(10))?;
        }
        Ok(())
    }

    /// Runs until ten more items have arrived.
    #[track_caller]
    pub(super) fn flows_within(&mut self, millis: u64) -> Result<(), Failure> {
        let before = self.notes().items;
        self.within(millis, |stage| stage.notes().items >= before + 10)
    }
}

async fn program(host: Host, mode: RelayMode, part: Part, board: Board) {
    let builder = host.network("reach").with_relay_mode(mode).with_books(Books::isolated());
    let seed = (host.id() != HostId(0)).then(|| host.endpoint_of(HostId(0)));
    let network = builder.with_bootstrap(Vec::from_iter(seed)).build().await.expect("a node");
    host.spawn(play(host.clone(), network.clone(), part, board.clone()));
    let (watcher, watched) = (host.clone(), network.clone());
    host.spawn(async move {
        loop {
            board.notes().status.insert(watcher.id(), watched.reachability());
            watcher.sleep(Duration::from_millis(50)).await;
        }
    });
    host.stopping().await;
    network.shutdown().await;
}

async fn play(host: Host, network: Network, part: Part, board: Board) {
    let count_ends = |mut events: Events<StreamEvent>| {
        let board = board.clone();
        host.spawn(async move {
            while let Ok(event) = events.recv().await {
                board.notes().ends += u32::from(matches!(event, StreamEvent::Disconnected { .. }));
            }
        });
    };
    if part == Part::Counts {
        let producer = network.streams().produce::<u64>();
        count_ends(producer.events());
        for number in 0..u64::MAX {
            producer.send(number).await.expect("the node runs");
            host.sleep(Duration::from_millis(50)).await;
        }
    } else if part == Part::Checks {
        let mut consumer = network.streams().consume::<u64>();
        count_ends(consumer.events());
        while let Some(number) = consumer.recv().await {
            let (now, mut notes) = (host.world_now(), board.notes());
            assert_eq!(number, notes.items, "neither a gap nor a repetition");
            notes.items += 1;
            let pause = notes.last.replace(now).map(|last| now.since(last));
            notes.pause = notes.pause.max(pause.unwrap_or_default());
        }
        host.fail("the stream ended");
    }
}
