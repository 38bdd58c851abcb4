//! A simulated host: its key, clocks, node process and applications.

mod apps;
mod group;

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use mosaik_group_host::GroupHost;
use mosaik_proto::{
    NetworkId, PeerId,
    crypto::SecretKey,
    discovery::{self, CommandError, EndpointAddr, LocalEntry, PeerEntryVersion},
    groups::OperatorError,
    ids::{ChannelId, ConsumerId, GroupId, ProducerId, RequestId, StreamId, SubscriptionId, Tag},
    internal::{invariants::Pace, sorted::SortedMap},
    node::{Event, NodeCore},
    raft::StorageId,
    streams::{Owner, State},
    time::Instant,
};

pub(crate) use self::apps::{ConsumerApp, ProducerApp};
pub use self::apps::{ConsumerSpec, ProducerSpec};
pub(crate) use self::group::{ClientOp, Command, GroupApp, Registers, Waiting};
pub use self::group::{GroupSpec, Op};
use crate::{
    clock::Clock,
    disk::Contents,
    hostile::Hostile,
    net::{HostId, Process},
};

/// The specification of a host.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    /// The network of the node.
    pub network: NetworkId,
    /// The moment at which the process starts first, in the world's time.
    pub start: Duration,
    /// Hosts whose addresses the node is given.
    pub bootstrap: Vec<HostId>,
    /// The host's clocks.
    pub clock: Clock,
    /// Tags in the node's entry.
    pub tags: Vec<Tag>,
    /// The discovery configuration. The `bootstrap` hosts are added to it.
    pub discovery: discovery::Config,
}

impl NodeSpec {
    /// Creates the specification of a node that starts immediately and has no seeds.
    #[must_use]
    pub fn new(network: NetworkId) -> Self {
        Self {
            network,
            start: Duration::ZERO,
            bootstrap: Vec::new(),
            clock: Clock::default(),
            tags: Vec::new(),
            discovery: discovery::Config::default(),
        }
    }
}

/// A running process.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) node: NodeCore,
    pub(crate) invariant_checks: Pace,
    pub(crate) entry: LocalEntry,
    pub(crate) producers: SortedMap<ProducerId, ProducerApp>,
    pub(crate) consumers: SortedMap<ConsumerId, ConsumerApp>,
    pub(crate) groups: SortedMap<GroupId, GroupApp>,
    pub(crate) group_replies: SortedMap<RequestId, Result<(), OperatorError>>,
    /// The catalog that the published changes add up to.
    pub(crate) view: BTreeMap<PeerId, PeerEntryVersion>,
    /// The subscriptions of all producers and consumers, as published.
    pub(crate) subscriptions: SortedMap<(Owner, SubscriptionId), (PeerId, State)>,
    pub(crate) replies: SortedMap<RequestId, Result<(), CommandError>>,
    /// Bytes sent on each channel that have not yet been reported to the node.
    pub(crate) drained: SortedMap<ChannelId, u32>,
    /// The node's deadline as the world knows it, and the number of the timer armed for it.
    pub(crate) armed: Option<Instant>,
    pub(crate) timer: u64,
    /// The time for which a wake-up of the group host is queued.
    pub(crate) group_host_armed: Option<Instant>,
    /// The time of the last timeout and how often it fired in a row, to detect busy loops.
    pub(crate) spins: (Instant, u32),
    /// The time until which the event loop is paused. Events are queued in `inbox` meanwhile.
    pub(crate) frozen_until: Instant,
    pub(crate) inbox: Vec<Event>,
    pub(crate) leaving: bool,
}

/// A host with everything that runs on it.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) id: HostId,
    pub(crate) key: SecretKey,
    pub(crate) peer: PeerId,
    pub(crate) addr: SocketAddr,
    pub(crate) spec: NodeSpec,
    pub(crate) clock: Clock,
    pub(crate) boots: u32,
    pub(crate) running: Option<Running>,
    /// A protocol fuzzer that runs instead of a node and never stops.
    pub(crate) hostile: Option<Hostile>,
    pub(crate) producers: Vec<ProducerSpec>,
    pub(crate) consumers: Vec<ConsumerSpec>,
    pub(crate) groups: Vec<GroupSpec>,
    /// The driver of those groups, with their stores. It outlives processes.
    pub(crate) group_host: GroupHost<Registers>,
    /// Earlier copies of stores, which a fault may restore.
    pub(crate) copies: SortedMap<GroupId, Option<Contents>>,
    /// The replica ids of stores that were restored from an earlier copy.
    pub(crate) rolled_back: SortedMap<GroupId, StorageId>,
    /// The number of writes of its groups after which the process dies; if true, before the last
    /// reaches the disk.
    pub(crate) dies_at_write: Option<(u32, bool)>,
    /// The next number for a handle of the application; never reused.
    pub(crate) handles: u64,
}

impl Host {
    pub(crate) fn new(id: HostId, key: SecretKey, addr: SocketAddr, spec: NodeSpec) -> Self {
        Self {
            id,
            peer: key.public(),
            key,
            addr,
            clock: spec.clock,
            spec,
            boots: 0,
            running: None,
            hostile: None,
            producers: Vec::new(),
            consumers: Vec::new(),
            groups: Vec::new(),
            group_host: GroupHost::default(),
            copies: SortedMap::new(),
            rolled_back: SortedMap::new(),
            dies_at_write: None,
            handles: 0,
        }
    }

    /// The present process, or the next one if none runs.
    pub(crate) const fn process(&self) -> Process {
        Process { host: self.id, boot: self.boots }
    }

    pub(crate) fn address(&self) -> EndpointAddr {
        EndpointAddr::new(self.peer, [self.addr])
    }

    /// True if the driver reports its search for peers.
    pub(crate) const fn reports_search(&self) -> bool {
        let config = &self.spec.discovery;
        config.local_discovery || !config.no_automatic_bootstrap
    }

    /// The entry of a process that starts now.
    pub(crate) fn first_entry(&self, now: Instant) -> LocalEntry {
        let wall = self.clock.read(now).wall;
        let mut entry = LocalEntry::new(self.spec.network, self.key.clone(), wall);
        let edited = entry.edit(wall, |draft| {
            draft.addrs().insert(self.addr);
            draft.tags().extend(self.spec.tags.iter().copied());
            self.group_host.advertise(draft);
        });
        assert!(edited.is_ok(), "the entry of {} is within the limits", self.id);
        entry
    }

    pub(crate) const fn next_handle(&mut self) -> u64 {
        self.handles += 1;
        self.handles
    }
}

impl Running {
    pub(crate) fn new(node: NodeCore, entry: LocalEntry) -> Self {
        Self {
            node,
            invariant_checks: Pace::default(),
            entry,
            producers: SortedMap::new(),
            consumers: SortedMap::new(),
            groups: SortedMap::new(),
            group_replies: SortedMap::new(),
            view: BTreeMap::new(),
            subscriptions: SortedMap::new(),
            replies: SortedMap::new(),
            drained: SortedMap::new(),
            armed: None,
            timer: 0,
            group_host_armed: None,
            spins: (Instant::ZERO, 0),
            frozen_until: Instant::ZERO,
            inbox: Vec::new(),
            leaving: false,
        }
    }

    /// The streams that open producers offer.
    pub(crate) fn produced(&self) -> Vec<StreamId> {
        self.producers.values().map(|app| app.spec.stream).collect()
    }
}
