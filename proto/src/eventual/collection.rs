//! This node's replica of one collection, with its channels.

mod connect;
mod diagnostics;

use alloc::{boxed::Box, collections::BTreeMap, format, string::String, vec::Vec};
use core::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use super::{
    channel::{Channel, Host},
    content::Content,
    context::Cx,
    effects::Feed,
    events::{Config, Counters, Input, Report},
    frames,
    members::Members,
    replica::Replica,
    state::{State, Write, WriteError},
    store::Store,
    vector::Dot,
};
use crate::{
    fmt::Short,
    ids::PeerId,
    limits,
    time::{Instant, earliest},
    wire::CloseCode,
};

/// This node's replica of an eventual collection.
#[derive(Debug)]
pub struct Collection {
    config: Config,
    phase: Phase,
    replica: Replica,
    members: Members,
    channels: BTreeMap<PeerId, Box<Channel>>,
    /// When members and channels are next examined.
    review_at: Option<Instant>,
    /// The neighbour that was last pulled from, so that they take turns.
    pulled: PeerId,
    last_write: Option<Dot>,
    /// When a replica that is closing stops waiting for its neighbours.
    close_by: Option<Instant>,
    /// The latest unresolved problem with a member.
    problem: Option<(PeerId, String)>,
    counters: Counters,
}

#[derive(Debug, PartialEq, Eq)]
enum Phase {
    Loading,
    Running,
    /// The replica has withdrawn for this reason (EVT-32).
    Fenced(String),
}

impl Collection {
    pub(super) fn new(config: Config, cx: &mut Cx<'_>) -> Self {
        let mut collection = Self {
            phase: Phase::Loading,
            replica: Replica::new(&config),
            config,
            members: Members::default(),
            channels: BTreeMap::new(),
            review_at: None,
            pulled: cx.shared.me,
            last_write: None,
            close_by: None,
            problem: None,
            counters: Counters::default(),
        };
        if !collection.config.durable {
            collection.start(cx);
        }
        collection
    }

    /// Returns the entries and the version vector. They are empty until the replica has loaded.
    #[must_use]
    pub const fn content(&self) -> &Content {
        self.replica.state.content()
    }

    /// Returns the whole state, for example to take a [snapshot](State::snapshot).
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.replica.state
    }

    pub(super) fn on_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        let store = self.replica.store.as_mut().filter(|_| self.phase != Phase::Loading);
        match (input, store) {
            (Input::Loaded { state, log_bytes }, _) if self.phase == Phase::Loading => {
                self.replica.load(state, log_bytes);
                self.start(cx);
            }
            (Input::Write(writes), _) => self.on_write(writes, cx),
            (Input::Watch(on), _) => self.replica.feed = on.then(Feed::default),
            (Input::Persisted(ticket), Some(store)) => store.on_persisted(ticket),
            (Input::StoreFailed, Some(store)) => store.restart(false),
            (Input::StoreReady, Some(store)) => store.restart(true),
            (Input::Close, _) => {
                self.close_by.get_or_insert_with(|| cx.now() + limits::EVENTUAL_LINGER);
            }
            _ => {}
        }
    }

    fn on_write(&mut self, writes: Vec<Write>, cx: &mut Cx<'_>) {
        let refusal = match &self.phase {
            _ if self.close_by.is_some() => Some(WriteError::Closed),
            Phase::Loading => Some(WriteError::NotLoaded),
            Phase::Fenced(why) => Some(WriteError::Incompatible(why.clone())),
            Phase::Running => None,
        };
        let results = match refusal {
            Some(error) => alloc::vec![Err(error); writes.len()],
            None => self.replica.write(writes, self.config.max_bytes, cx),
        };
        for written in results.iter().flatten() {
            self.counters.writes += 1;
            self.last_write = Some(written.dot);
        }
        self.commit(true, cx);
        let ticket = self.replica.store.as_ref().map_or(0, Store::ticket);
        cx.report(Report::Written { results, ticket });
    }

    pub(super) fn on_data(&mut self, peer: PeerId, chunk: Bytes, cx: &mut Cx<'_>) {
        let others = self.channels.values().filter(|channel| channel.peer != peer);
        let used: u64 = others.flat_map(|channel| &channel.transfer).map(|it| it.cost).sum();
        let limit = self.config.max_bytes.saturating_mul(2).max(limits::EVENTUAL_UNFINISHED_MIN);
        let Some(channel) = self.channels.get_mut(&peer) else { return };
        let host = &mut Host {
            config: &self.config,
            replica: &mut self.replica,
            counters: &mut self.counters,
            room: limit.saturating_sub(used),
        };
        let was_ready = channel.is_ready();
        if let Err(fault) = channel.on_data(chunk, host, cx) {
            return self.refuse(peer, fault, cx);
        }
        let agrees = channel.agrees.take();
        if !was_ready && channel.is_ready() {
            self.on_ready(peer, cx);
        }
        if agrees == Some(true) {
            self.problem.take_if(|(with, _)| *with == peer);
        } else if agrees.is_some() {
            // EVT-15
            let text = format!(
                "this replica and member {peer} have seen the same writes but hold different \
                 entries, as after a running machine was cloned; write the affected keys again"
            );
            if self.note_problem(peer, &text) {
                tracing::error!(collection = %Short(cx.id), "{text}");
            }
        }
    }

    pub(super) fn on_drained(&mut self, peer: &PeerId, bytes: u32) {
        self.channels.get_mut(peer).into_iter().for_each(|it| it.sender.on_drained(bytes));
    }

    /// Records a problem, and returns true if it is new.
    fn note_problem(&mut self, peer: PeerId, text: &str) -> bool {
        let known = self.problem.as_ref().is_some_and(|(with, _)| self.members.knows(with));
        if !known || self.problem.as_ref().is_some_and(|(with, _)| *with == peer) {
            return self.problem.replace((peer, text.into())).is_none_or(|(_, old)| old != text);
        }
        false
    }

    /// Hands the effects of the step to the storage, the watchers and the channels.
    fn commit(&mut self, local: bool, cx: &mut Cx<'_>) {
        let Some(batch) = self.replica.end_step(local, cx) else { return };
        for channel in self.channels.values_mut().filter(|channel| channel.is_open()) {
            channel.sender.changed(batch.raised.iter().map(|dot| dot.replica));
            channel.transfer.iter_mut().for_each(|transfer| transfer.absorb(&batch.bytes));
            if local && channel.is_ready() {
                channel.sender.push_next(&self.replica.tail);
            }
        }
        self.replica.tail.push(batch);
    }

    /// Does all that is due after an event. Returns false if the replica has closed.
    pub(super) fn end_step(&mut self, cx: &mut Cx<'_>) -> bool {
        let now = cx.now();
        self.commit(false, cx);
        if self.review_at.is_some_and(|at| at <= now) {
            self.review(cx);
        }
        let Replica { state, tail, .. } = &mut self.replica;
        for channel in self.channels.values_mut() {
            channel.forget_seen(state.content().seen());
            channel.sender.pump(state, tail, cx);
            if channel.sender.announcement().is_some_and(|at| at <= now) {
                channel.sender.announce(state.content(), cx);
            }
        }
        tail.trim();
        self.pull(cx);
        self.channels.values_mut().for_each(|it| it.sender.count_into(&mut self.counters));
        let closed = self.close_by.is_some_and(|by| by <= now || self.is_delivered(now));
        if let Some(store) = self.replica.store.as_mut().filter(|_| self.phase == Phase::Running) {
            cx.report(store.snapshot(&self.replica.state, closed));
        }
        if closed {
            self.disconnect(CloseCode::GRACEFUL_SHUTDOWN, cx);
        }
        cx.report(if closed { Report::Closed } else { Report::Updated });
        !closed
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let sending = self.channels.values().filter_map(|it| it.sender.deadline()).min();
        let pulling = self.next_source().and_then(|_| self.pull_allowed());
        earliest([self.review_at, self.close_by, sending, pulling])
    }

    /// EVT-11: asks one neighbour for what is missing, unless another is delivering it.
    fn pull(&mut self, cx: &mut Cx<'_>) {
        let due = self.pull_allowed().is_none_or(|at| at <= cx.now());
        if let Some((peer, missing)) = self.next_source().filter(|_| due)
            && let Some(channel) = self.channels.get_mut(&peer)
            && channel.sender.announce(self.replica.state.content(), cx)
        {
            channel.sender.send(frames::PULL, Bytes::new(), cx);
            (channel.pull, self.pulled) = (Some((missing, channel.stalls_at(cx))), peer);
        }
    }

    /// Returns when all unanswered pulls will have stalled, or `None` if there is none.
    fn pull_allowed(&self) -> Option<Instant> {
        self.channels.values().filter_map(|channel| Some(channel.pull?.1)).max()
    }

    /// Returns the next neighbour that has announced a missing write, and that write.
    fn next_source(&self) -> Option<(PeerId, Dot)> {
        let later = self.channels.range((Excluded(self.pulled), Unbounded));
        later.chain(self.channels.range(..=self.pulled)).find_map(|(peer, channel)| {
            let idle = channel.is_ready() && channel.pull.is_none() && channel.sender.has_room();
            Some((*peer, channel.missing(self.content().seen()).filter(|_| idle)?))
        })
    }

    /// EVT-22: returns true if a neighbour has the last local write, or none can be expected to get it.
    fn is_delivered(&self, now: Instant) -> bool {
        let Some(dot) = self.last_write else { return true };
        self.channels.values().any(|channel| channel.has.contains(dot))
            || self.channels.is_empty() && !self.members.expects_any(now)
    }
}
