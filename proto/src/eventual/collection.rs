//! This node's replica of one collection, with its channels.

mod connect;
mod diagnostics;
mod hand_over;
mod invariants;
pub(crate) mod memory;
mod pull;
mod retention;
mod unfinished;

use alloc::{format, string::String, vec::Vec};

use bytes::Bytes;

use super::{
    behind::Behind,
    channel::{Channel, Channels, Host},
    content::Content,
    context::Cx,
    effects::Feed,
    events::{Config, Counters, Input, Report},
    frames::Flags,
    join::Join,
    members::Members,
    neighbour_memory::NeighbourMemory,
    replica::Replica,
    state::{State, Write, WriteError},
    store::Store,
    vector::Vector,
};
use crate::{
    admission::{MemberRoom, kept_tail_bytes},
    ids::PeerId,
    limits,
    support::{
        retention::{Release, Retention},
        title::Title,
    },
    time::{Instant, earliest},
    wire::CloseCode,
};

/// This node's replica of an eventual collection.
#[derive(Debug)]
pub struct Collection {
    me: PeerId,
    config: Config,
    phase: Phase,
    replica: Replica,
    members: Members,
    channels: Channels,
    join: Join,
    /// The replica's epoch that the channels know of.
    epoch: u64,
    /// When members and channels are next examined.
    review_at: Option<Instant>,
    /// The neighbour that was last pulled from, so that they take turns.
    pulled: PeerId,
    /// How many neighbours with storage the application needs (EVT-24).
    durable_wanted: usize,
    /// What former neighbours with storage had.
    on_disks: Vector,
    /// When a replica that is closing stops waiting for its neighbours.
    close_by: Option<Instant>,
    /// When it stops waiting for seeds.
    search_ends: Option<Instant>,
    retention: Retention,
    /// The latest unresolved problem with a member.
    problem: Option<(PeerId, String)>,
    /// The memory that this node has left, if it has a limit.
    memory: Option<MemberRoom>,
    neighbour_memory: NeighbourMemory,
    behind: Behind,
    /// True while the application has opened the replica only for reading.
    is_read_only: bool,
    /// MEM-14: the room for rewrites that a reader without storage leaves to the rest of its node.
    reader_reserve: u64,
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
            me: cx.shared.me,
            phase: Phase::Loading,
            replica: Replica::new(&config),
            config,
            members: Members::default(),
            channels: Channels::new(),
            join: Join::default(),
            epoch: 0,
            review_at: None,
            pulled: cx.shared.me,
            durable_wanted: 0,
            on_disks: Vector::default(),
            close_by: None,
            search_ends: None,
            retention: Retention::default(),
            problem: None,
            memory: None,
            neighbour_memory: NeighbourMemory::default(),
            behind: Behind::default(),
            is_read_only: false,
            reader_reserve: 0,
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
            (Input::Compact, Some(store)) => store.requested = true,
            (Input::Room(bytes), _) => {
                self.replica.store.iter_mut().for_each(|store| store.garbage.set_room(bytes));
            }
            (Input::Memory(room), _) => self.on_memory(room),
            (Input::EvictTail(keep), _) => {
                let kept = kept_tail_bytes(self.content().bytes());
                self.replica.tail.shrink(keep.saturating_add(kept));
            }
            (Input::ReadOnly(is_read_only), _) => self.on_read_only(is_read_only),
            (Input::Recycle(old), _) => self.replica.state.recycle(old),
            (Input::Released, _) => self.on_released(cx),
            (Input::Reopened, _) => self.on_reopened(),
            (Input::Close, _) => {
                self.confirm_close(cx);
                self.close_by.get_or_insert_with(|| cx.now() + limits::EVENTUAL_LINGER);
            }
            (Input::CloseWithin(time), _) => {
                self.confirm_close(cx);
                self.close_by = earliest([self.close_by, Some(cx.now() + time)]);
            }
            (Input::TrackPersisted(members), _) => {
                self.durable_wanted = self.durable_wanted.max(members);
                self.review_soon(cx);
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
        self.counters.writes += results.iter().flatten().count() as u64;
        self.commit(true, cx);
        let ticket = self.replica.store.as_ref().map_or(0, Store::ticket);
        cx.report(Report::Written { results, ticket });
    }

    pub(super) fn on_data(&mut self, peer: PeerId, chunk: Bytes, cx: &mut Cx<'_>) {
        let room = self.room_for(&peer);
        let clone_room = self.clone_room(&peer);
        let others = self.memory.map(|_| self.transfers_size(Some(&peer))).unwrap_or_default();
        let Some(channel) = self.channels.get_mut(&peer) else { return };
        let host = &mut Host {
            config: &self.config,
            replica: &mut self.replica,
            counters: &mut self.counters,
            room,
            others,
            clone_room,
        };
        let (was_ready, flags) = (channel.is_ready(), channel.flags);
        if let Err(fault) = channel.on_data(chunk, host, cx) {
            return self.refuse(peer, fault, cx);
        }
        let agrees = channel.agrees.take();
        if channel.is_ready() && (!was_ready || channel.flags != flags) {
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
                tracing::error!(collection = %Title(cx.id), "{text}");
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
        if core::mem::replace(&mut self.epoch, self.replica.epoch) != self.epoch {
            let seen = self.replica.state.content().seen();
            for channel in self.channels.values_mut().filter(|channel| channel.is_open()) {
                channel.sender.changed(seen.iter().map(|dot| dot.replica));
            }
        }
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
        self.commit(false, cx);
        self.replica.drop_obsolete_catch_up();
        self.release_memory(cx);
        self.update_behind(cx);
        if self.phase == Phase::Running {
            // A review can end channels that the join waits for, and the join can ask for others.
            self.advance_join(cx);
            for _ in 0..2 {
                if self.review_at.is_none_or(|at| at > cx.now()) {
                    break;
                }
                self.review(cx);
                self.advance_join(cx);
            }
        }
        // Before the flags are sent, which say whether this replica is leaving.
        self.advance_release(cx);
        self.send(cx);
        self.pull(cx);
        let content = self.replica.state.content();
        self.neighbour_memory.update(content, &self.channels);
        self.channels.values_mut().for_each(|it| it.sender.count_into(&mut self.counters));
        let closed = self.retention.release == Release::None && self.is_handover_over(cx);
        if self.phase == Phase::Running {
            self.replica.persist(closed, cx);
        }
        if closed {
            self.report_not_handed_over(cx);
            self.disconnect(CloseCode::GRACEFUL_SHUTDOWN, cx);
        }
        let seeds_until = cx.shared.search.seeds_until.filter(|at| *at > cx.now());
        self.search_ends = seeds_until.filter(|_| self.close_by.is_some());
        cx.report(if closed { Report::Closed } else { Report::Updated });
        !closed
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let sending = self.channels.values().filter_map(|it| it.sender.deadline()).min();
        let closing = earliest([self.close_by, self.search_ends]);
        let store = self.replica.store.as_ref().filter(|_| self.phase == Phase::Running);
        let own = earliest([self.review_at, store.and_then(|store| store.garbage.deadline())]);
        let memory = earliest([self.behind.deadline(), self.paused_catch_up_expiry()]);
        earliest([own, memory, closing, sending, self.pull_deadline(), self.join.deadline()])
    }

    fn advance_join(&mut self, cx: &Cx<'_>) {
        let seen = self.replica.state.content().seen();
        if self.join.advance(&self.members, &mut self.channels, seen, cx) {
            self.review_at = Some(cx.now());
        }
    }

    /// Sends on each channel what is due and has room.
    fn send(&mut self, cx: &mut Cx<'_>) {
        let mut flags = Flags::REFRESHES;
        flags.set(Flags::DURABLE, self.config.durable);
        flags.set(Flags::JOINED, self.join.has_ended() && !self.behind.is_behind());
        flags.set(Flags::LIMITED, self.memory.is_some());
        flags.set(Flags::BEHIND, self.behind.is_behind());
        flags.set(Flags::LEAVING, self.close_by.is_some());
        let memory = self.announced_memory();
        let Replica { state, tail, store, .. } = &mut self.replica;
        for channel in self.channels.values_mut() {
            channel.forget_seen(state.content().seen());
            flags.set(Flags::NEEDED, !channel.ours && self.join.needs(&channel.peer));
            channel.send_flags(flags, cx);
            channel.send_memory(memory, cx);
            channel.sync(store.as_ref(), self.durable_wanted > 0, cx);
            channel.refresh(state.content(), cx);
            channel.sender.pump(state, tail, cx);
            if channel.is_ready() {
                channel.sender.report_backlog(state, tail, cx);
            }
            // Neighbours record what a closing replica has (GRP-120).
            let is_closing = self.close_by.is_some();
            if channel.sender.announcement().is_some_and(|at| is_closing || at <= cx.now()) {
                channel.sender.announce(state.content(), cx);
            }
        }
        tail.trim(self.memory.map(|own| own.room.tail_bytes(state.content().bytes())));
    }

    fn neighbours(&self) -> impl Iterator<Item = &Channel> {
        self.channels.values().map(|channel| &**channel).filter(|channel| channel.is_ready())
    }
}
