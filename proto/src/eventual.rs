//! Eventual collections: a delta-state CRDT that every member can write, also alone or in a
//! partition, and its replication.
//!
//! # Theory of operation
//!
//! One CRDT, [`State`], carries maps, sets, cells, counters and lists. Each write has a unique
//! [`Dot`], and a [`Vector`] records which dots a replica has seen. The live entries are a function
//! of that vector, so replicas need no tombstones and may return after any time, or from any backup.
//! A `State` can be used by itself, with any transport for its [`Delta`]s.
//!
//! [`Replicas`] replicates the collections of a node. Members find each other through discovery and
//! prove that they know the collection's key. Each pair of neighbours then exchanges vectors:
//!
//! ```text
//!  write ──► state ──► effects ──┬──► storage, watchers
//!              ▲                 └──► tail ──► push, if the neighbour has all before it
//!              │                        └────► answer to a pull, or a catch-up if it is too short
//!  delta ──────┴── pull ◄── announcement of a write that is missing here
//! ```
//!
//! The numbered rules are in `docs/spec/eventual.md`.

pub(crate) mod behind;
mod channel;
pub(crate) mod collection;
pub(crate) mod content;
mod context;
mod delta;
mod effects;
mod estimate;
mod events;
mod frames;
mod growth;
mod invariants;
mod join;
mod members;
mod neighbour_memory;
mod position;
mod replica;
mod sender;
mod staged;
pub(crate) mod state;
mod store;
mod tail;
mod transfer;
mod vector;

use alloc::vec::Vec;

use bytes::Bytes;

use self::context::{Cx, Search, Shared};
pub(crate) use self::frames::first_limit as first_frame_limit;
pub use self::{
    collection::Collection,
    content::{Content, Entry},
    delta::{Delta, DeltaError},
    effects::Change,
    events::{
        Action, CatchUp, Config, Counters, Env, Event, Input, Neighbour, Report, Status,
        collection_id,
    },
    state::{Loader, Parts, State, Write, WriteError, Written},
    vector::{Dot, ReplicaId, Vector},
};
pub use crate::collections::Blob;
use crate::{
    core::{Core, Outbox},
    ids::{ChannelId, GroupId, PeerId},
    rng::Rng,
    support::{channels::Opened, resources::Resources, sorted::SortedMap},
    time::{Instant, TimerQueue, earliest},
    wire::CloseCode,
};

/// The replicas of eventual collections on one node. See the module's documentation.
#[derive(Debug)]
pub struct Replicas {
    collections: SortedMap<GroupId, Collection>,
    timers: TimerQueue<GroupId>,
    shared: Shared,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    Leaving,
    Left,
}

impl Replicas {
    /// Creates a core without replicas. `rng` must be seeded differently at each start.
    #[must_use]
    pub const fn new(me: PeerId, rng: Rng) -> Self {
        let shared = Shared::new(me, rng);
        Self {
            collections: SortedMap::new(),
            timers: TimerQueue::new(),
            shared,
            phase: Phase::Running,
        }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.shared.resources = resources.clone();
        self
    }

    /// Returns a replica from [`Input::Open`] until [`Report::Closed`].
    #[must_use]
    pub fn get(&self, collection: &GroupId) -> Option<&Collection> {
        self.collections.get(collection)
    }

    /// Handles a channel whose first frame is `OPEN`.
    fn on_opened(&mut self, env: Env<'_>, opened: Opened, out: &mut Outbox<Action>) {
        let Opened { peer, channel, frame, .. } = opened;
        let mut result = Err(CloseCode::PROTOCOL_VIOLATION);
        if let (&[id, proof], []) = frame.payload.as_chunks() {
            result = Err(CloseCode::GROUP_NOT_FOUND);
            self.with(env, GroupId::from_bytes(id), out, |it, cx| {
                result = it.accept((peer, channel), proof, cx);
            });
        }
        out.extend(result.err().map(|code| Action::Close(channel, code)));
    }

    /// Runs one step of a replica, if it is open.
    fn with(
        &mut self,
        env: Env<'_>,
        id: GroupId,
        out: &mut Outbox<Action>,
        act: impl FnOnce(&mut Collection, &mut Cx<'_>),
    ) {
        let Some(collection) = self.collections.get_mut(&id) else { return };
        let cx = &mut Cx { id, env, shared: &mut self.shared, out };
        act(collection, cx);
        if collection.end_step(cx) {
            self.timers.set(id, collection.deadline());
        } else {
            self.timers.cancel(&id);
            self.collections.remove(&id);
        }
    }

    fn on_input(&mut self, env: Env<'_>, id: GroupId, input: Input, out: &mut Outbox<Action>) {
        match input {
            input if self.collections.contains_key(&id) => {
                self.with(env, id, out, |it, cx| it.on_input(input, cx));
            }
            Input::Open(config) if self.phase == Phase::Running => {
                let cx = &mut Cx { id, env, shared: &mut self.shared, out };
                self.collections.insert(id, Collection::new(*config, cx));
                self.with(env, id, out, |_, _| ());
            }
            Input::Open(_) => out.push(Action::Report(id, Report::Closed)),
            Input::Write(writes) => {
                let results = alloc::vec![Err(WriteError::Closed); writes.len()];
                out.push(Action::Report(id, Report::Written { results, ticket: 0 }));
            }
            _ => {}
        }
    }

    fn on_peer_changed(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<Action>) {
        let entry = env.catalog.get(&peer);
        let listed = |id: &GroupId| entry.is_some_and(|entry| entry.is_in(id));
        let concerned = self.collections.iter().filter(|(id, it)| it.concerns(&peer, listed(id)));
        for id in concerned.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.with(env, id, out, |it, cx| it.on_peer_changed(peer, cx));
        }
    }

    fn on_data(&mut self, env: Env<'_>, id: ChannelId, mut chunk: Bytes, out: &mut Outbox<Action>) {
        match self.shared.channels.first_frame(id, &mut chunk, frames::first_limit) {
            Some(Ok(opened)) => self.on_opened(env, opened, out),
            Some(Err(_)) => out.push(Action::Close(id, CloseCode::PROTOCOL_VIOLATION)),
            None => {}
        }
        if let Some((collection, peer)) = self.shared.channels.owner(id) {
            self.with(env, collection, out, |it, cx| it.on_data(peer, chunk, cx));
        }
    }

    fn on_timeout(&mut self, env: Env<'_>, out: &mut Outbox<Action>) {
        while let Some(channel) = self.shared.channels.pop_expired(env.now.mono, None) {
            out.push(Action::Close(channel, CloseCode::TIMEOUT));
        }
        let due: Vec<_> = core::iter::from_fn(|| self.timers.pop_due(env.now.mono)).collect();
        due.into_iter().for_each(|id| self.with(env, id, out, |_, _| ()));
    }
}

impl Core for Replicas {
    type Env<'a> = Env<'a>;
    type Event = Event;
    type Action = Action;

    fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Action>) {
        match event {
            Event::Timeout => self.on_timeout(env, out),
            Event::Input(id, input) => self.on_input(env, id, input, out),
            Event::PeerChanged(peer) => self.on_peer_changed(env, peer, out),
            Event::Connected { peer, link, binding } => {
                self.shared.links.insert(peer, (link, binding));
                for id in self.shared.wants.of(&peer).collect::<Vec<_>>() {
                    self.with(env, id, out, |it, cx| it.on_connected(&peer, cx));
                }
            }
            Event::Disconnected(peer) => {
                self.shared.links.remove(&peer);
                self.shared.channels.on_disconnected(&peer);
                for id in self.shared.wants.of(&peer).collect::<Vec<_>>() {
                    self.with(env, id, out, |it, cx| it.review_soon(cx));
                }
            }
            Event::Accepted(peer, channel) => {
                self.shared.channels.accept(peer, channel, env.now.mono)
            }
            Event::Data(channel, chunk) => self.on_data(env, channel, chunk, out),
            Event::Drained(channel, bytes) => {
                if let Some((id, peer)) = self.shared.channels.owner(channel) {
                    self.with(env, id, out, |it, _| it.on_drained(&peer, bytes));
                }
            }
            Event::ChannelDown(channel, reason) => {
                if let Some((id, peer)) = self.shared.channels.end(channel) {
                    self.with(env, id, out, |it, cx| it.on_down(peer, reason, cx));
                }
            }
            Event::Search { looking, seeds_until } => {
                self.shared.search = Search { looking, seeds_until };
                for id in self.collections.keys().copied().collect::<Vec<_>>() {
                    self.with(env, id, out, |_, _| ());
                }
            }
            Event::Shutdown => {
                self.phase = Phase::Leaving;
                for id in self.collections.keys().copied().collect::<Vec<_>>() {
                    self.on_input(env, id, Input::Close, out);
                }
            }
        }
        if self.phase == Phase::Leaving && self.collections.is_empty() {
            self.phase = Phase::Left;
            out.push(Action::Left);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        earliest([self.timers.next(), self.shared.channels.deadline()])
    }
}
