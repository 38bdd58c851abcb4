//! Steps of the discovery core in isolation.

use bytes::Bytes;
use mosaik_bench_support::steps::{Case, Steps};
use mosaik_proto::{
    Core as _, Outbox,
    discovery::{Config, DiscoveryCore, Env, Input, LocalEntry, Output},
    ids::{LinkId, PeerId, Side},
    internal::discovery::frames,
    links::Paths,
    rng::Rng,
    wire,
};
use mosaik_testkit::peers::network;

use crate::network::{NOW, entry};

/// The number of peers in the catalog in addition to the connected ones.
const KNOWN: u64 = 300;
/// The number of timeouts in one idle step.
const TIMEOUTS: usize = 64;

pub(crate) fn run(steps: &mut Steps) {
    steps.run("cores/discovery/idle", TIMEOUTS, || Step::new(8, Workload::Idle));
    steps.run("cores/discovery/merge-new", 1, || Step::new(1, Workload::New));
    steps.run("cores/discovery/merge-update", 1, || Step::new(1, Workload::Update));
    steps.run("cores/discovery/merge-known", 1, || Step::new(1, Workload::Known));
    steps.run("cores/discovery/relay-8", 1, || Step::new(9, Workload::Update));
}

/// The event that a step handles.
#[derive(Clone, Copy)]
enum Workload {
    /// A timeout while no timer is due.
    Idle,
    /// The record of a new peer, which is gossiped on all other links.
    New,
    /// A newer record of a known peer, which is gossiped on all other links.
    Update,
    /// A record that the catalog already has.
    Known,
}

struct Step {
    core: DiscoveryCore,
    out: Outbox<Output>,
    paths: Paths,
    peer: PeerId,
    workload: Workload,
    /// The number from which the key of the next new peer is derived.
    next: u64,
    /// The record that `Update` and `Known` steps receive.
    changing: LocalEntry,
    event: Option<Input>,
}

/// The link on which peer records arrive.
const FROM: LinkId = LinkId(1);

impl Step {
    fn new(links: u64, workload: Workload) -> Self {
        let me = entry(0, None);
        let config = Config { no_automatic_bootstrap: true, ..Config::default() };
        let core = DiscoveryCore::new(config, network(), me.id(), Rng::new([1; 32]), NOW);
        let changing = entry(100, None);
        let mut step = Self {
            core,
            out: Outbox::new(),
            paths: Paths::default(),
            peer: entry(1, None).id(),
            workload,
            next: 101,
            changing,
            event: None,
        };
        step.handle(Input::Local(me.signed().clone()));
        for n in 1..=links {
            let entry = entry(n, None).signed().clone();
            let (peer, link, side) = (entry.id(), LinkId(n), Side::Listener);
            step.handle(Input::Connected { peer, link, side, entry });
        }
        let event = step.frame(&step.changing);
        step.handle(event);
        for _ in 0..KNOWN {
            let event = step.new_peer();
            step.handle(event);
        }
        assert_eq!(step.core.catalog().peers().count() as u64, KNOWN + 1 + links);
        step
    }

    fn new_peer(&mut self) -> Input {
        let entry = entry(self.next, None);
        self.next += 1;
        self.frame(&entry)
    }

    /// Encodes a gossip frame with one peer record. Variant 0 of a gossip item is a record.
    fn frame(&self, entry: &LocalEntry) -> Input {
        let payload: Bytes = wire::encode(&(0_u8, entry.signed()));
        Input::Frame { peer: self.peer, link: FROM, kind: frames::ITEMS, payload }
    }

    fn handle(&mut self, event: Input) {
        self.core.handle(Env { now: NOW, paths: &self.paths }, event, &mut self.out);
        self.execute_actions();
    }

    /// Executes all pending actions, as a transport without backpressure would.
    fn execute_actions(&mut self) {
        while !self.out.is_empty() {
            for action in self.out.drain().collect::<Vec<_>>() {
                assert!(!matches!(action, Output::Close { .. }), "the core closed the link");
                if let Output::Send { link, payload, .. } = action {
                    let bytes = (payload.len() + wire::HEADER_LEN) as u32;
                    let event = Input::Drained { link, bytes };
                    self.core.handle(Env { now: NOW, paths: &self.paths }, event, &mut self.out);
                }
            }
        }
        if self.core.deadline().is_some_and(|at| at <= NOW.mono) {
            self.handle(Input::Timeout);
        }
    }
}

impl Case for Step {
    const PREPARES: bool = true;

    fn prepare(&mut self) {
        self.execute_actions();
        self.event = match self.workload {
            Workload::Idle => None,
            Workload::New => Some(self.new_peer()),
            Workload::Update => {
                self.changing.raise(NOW.wall, self.changing.signed().update_version());
                Some(self.frame(&self.changing))
            }
            Workload::Known => Some(self.frame(&self.changing)),
        };
    }

    fn step(&mut self) {
        let env = Env { now: NOW, paths: &self.paths };
        match self.event.take() {
            Some(event) => self.core.handle(env, event, &mut self.out),
            None => {
                for _ in 0..TIMEOUTS {
                    self.core.handle(env, Input::Timeout, &mut self.out);
                }
            }
        }
    }
}
