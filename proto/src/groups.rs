//! Groups: members that agree on one order of commands.
//!
//! # Theory of operation
//!
//! A node takes part in any number of groups; this core is their registry. It knows links, channels and
//! timers and hands each thing to the group concerned. A group is put together from:
//!
//! ```text
//! node ── Groups: which group, whose channel, whose timer
//!           └ Group
//!               ├ Bonds       who is a member, proof, announcements, channels
//!               ├ History     founding, joining, rivals, copies; Raft under one lineage
//!               ├ Commands    sessions, this node's commands, the leader's intake, reads
//!               └ Snapshots   freezing, serving, fetching, comparing states
//! ```
//!
//! A group is to its parts what a node is to its cores: `group.rs` says who feeds whom.
//!
//! **Finding each other** (GRP-03). A member lists the group in its signed entry. Two members that
//! accept each other by predicate and tickets keep a link, and the one with the smaller id opens
//! the channel of their bond. Bonds hold between every two members, learners included; all groups
//! of two nodes share one link.
//!
//! **Proof** (GRP-02). Each end proves that it knows the group's secret, bound to the link (TLS
//! exporter), to its own key, to its end of the channel and to what it announces: a proof is of no
//! use on any other link and for nobody else. A peer that cannot prove it learns nothing, not even
//! that the group is here.
//!
//! ```text
//! smaller id                          larger id
//!    OPEN + announcement ────────────────►   checks proof, predicate, tickets
//!    ◄──────────────────────────── ANNOUNCE
//!    READY ──────────────────────────────►   up
//!    up                                      from now on: ANNOUNCE when something changes, Raft
//! ```
//!
//! **Announcements** (GRP-05, GRP-06). A bond's channel is ordered, so what its ends announced last is known
//! exactly at every point of it. Raft messages name neither lineage nor seat: they are said in the
//! lineage and by the seat announced last, and carry the number of the announcement that the sender
//! had heard last. What was meant for an earlier lineage or seat of the receiver is dropped there.
//!
//! **Further channels** (GRP-07) for commands and snapshots are opened by the member that asks, on
//! the link of a bond that is up, and end with it. Answers come back on the channel of the
//! question. So no snapshot and no burst of commands stands before a heartbeat.
//!
//! # Invariants
//!
//! - INV-GRP-1: a channel has a route to a bond exactly as long as the bond has the channel.
//! - INV-GRP-2: a group sees `Up`, then frames and changes, then `Down`, for every bond; and each frame
//!   with the announcement that was in force when it was sent.
//! - INV-GRP-3: nothing of a peer reaches a group before its proof, its predicate and its tickets did.
//!
//! References: `docs/spec/groups.md` (GRP rules); RFC 9266 (channel bindings).

mod bonds;
mod changes;
mod commands;
mod commit_point;
mod config;
mod context;
mod facts;
mod faults;
mod group;
mod health;
mod history;
mod index;
mod notice;
mod probes;
mod removals;
mod restore;
mod schema;
mod snapshots;
mod stance;
mod status;
mod step;
mod vocabulary;
mod why;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use bytes::Bytes;

pub use self::{
    bonds::key::{GroupKey, GroupTerms},
    config::{ConsensusConfig, GroupConfig, InvalidTiming},
    facts::{CommitPoint, Fact, MemberOptions, MissingSeeds, Report, SetAside},
    health::{Blocked, Member, Status},
    history::LOST_STORE,
    index::{Cursor, Index, IndexRange},
    notice::Notice,
    restore::Restore,
    schema::{Mismatch, Schema, Shape},
    snapshots::{
        head::head_length,
        loaded::{FrozenHead, Loaded, StoreFault},
        snapshot_digest::SnapshotDigest,
    },
    vocabulary::{
        Action, Applying, Counter, Env, Event, Input, InstallFault, OperatorError, Outcome, Output,
        Rejection,
    },
};
use self::{
    bonds::{frames, schemas::Versioned},
    context::{Cx, Link, Search, Shared, Timer},
    group::Group,
    probes::Due,
};
use crate::{
    channels::Opened,
    core::{Core, Outbox},
    ids::{ChannelId, GroupId, PeerId},
    limits,
    refusals::By,
    rng::Rng,
    time::{Instant, earliest},
    wire::CloseCode,
};

/// The core of groups. See the module's documentation.
#[derive(Debug)]
pub struct Groups {
    me: PeerId,
    groups: BTreeMap<GroupId, Group>,
    /// The ids that earlier versions have for groups, with those of today.
    former: BTreeMap<GroupId, GroupId>,
    /// The schemas of groups that are about to be joined.
    schemas: BTreeMap<GroupId, Versioned>,
    /// Groups that are to be joined again as soon as they have been left.
    again: BTreeMap<GroupId, Box<GroupConfig>>,
    shared: Shared,
    /// True once the node ends: nothing is joined any more.
    ending: bool,
    /// True while [`Action::Left`] is owed.
    owes_end: bool,
}

impl Groups {
    /// A core without groups.
    #[must_use]
    pub const fn new(me: PeerId, rng: Rng) -> Self {
        Self {
            me,
            groups: BTreeMap::new(),
            former: BTreeMap::new(),
            schemas: BTreeMap::new(),
            again: BTreeMap::new(),
            shared: Shared::new(rng),
            ending: false,
            owes_end: false,
        }
    }

    // --- groups ----------------------------------------------------------------------------

    /// The group that a peer means by an id.
    fn meant(&self, id: &GroupId) -> GroupId {
        let known = self.groups.contains_key(id);
        self.former.get(id).filter(|_| !known).copied().unwrap_or(*id)
    }

    fn join(&mut self, env: Env<'_>, config: Box<GroupConfig>, out: &mut Outbox<Action>) {
        let id = config.id;
        if self.groups.contains_key(&id) {
            // The group is being left; a new part in it begins when the old one has ended.
            self.again.insert(id, config);
            return;
        }
        assert!(self.groups.len() < limits::GROUPS, "the host bounds its groups");
        let mut cx = Cx { env, me: self.me, shared: &mut self.shared, out };
        let mut group = Group::join(*config, &mut cx);
        for (former, _) in self.former.iter().filter(|(_, group)| **group == id) {
            group.also_known_as(*former);
        }
        if let Some(versioned) = self.schemas.remove(&id) {
            group.bonds.set_schema(versioned);
        }
        self.groups.insert(id, group);
        self.with_group(env, id, out, |_, _| {});
    }

    /// Lets a group act, and takes the consequences: its timer, its end.
    fn with_group<R>(
        &mut self,
        env: Env<'_>,
        id: GroupId,
        out: &mut Outbox<Action>,
        act: impl FnOnce(&mut Group, &mut Cx<'_>) -> R,
    ) -> Option<R> {
        let group = self.groups.get_mut(&id)?;
        let cx = &mut Cx { env, me: self.me, shared: &mut self.shared, out };
        let result = act(group, cx);
        group.settle(cx);
        if !group.is_closed() {
            cx.set_timer(Timer::Group(id), group.deadline());
            return Some(result);
        }
        group.bonds.close_all(CloseCode::GRACEFUL_SHUTDOWN, cx);
        cx.set_timer(Timer::Group(id), None);
        self.groups.remove(&id);
        if let Some(config) = self.again.remove(&id) {
            self.join(env, config, out);
        } else {
            self.former.retain(|_, group| *group != id);
        }
        self.finish(out);
        Some(result)
    }

    fn on_input(&mut self, env: Env<'_>, group: GroupId, input: Input, out: &mut Outbox<Action>) {
        match input {
            Input::Join(config) if !self.ending => self.join(env, config, out),
            Input::Join(_) => out.push(Action::Output { group, output: Output::Closed }),
            Input::Leave => {
                self.again.remove(&group);
                self.with_group(env, group, out, |group, cx| group.on_input(Input::Leave, cx));
            }
            input => {
                self.with_group(env, group, out, |group, cx| group.on_input(input, cx));
            }
        }
    }

    /// Takes in a fact that the host knows. Stands beside [`handle`](Core::handle), whose events
    /// programs may match one by one.
    pub fn learn(&mut self, env: Env<'_>, fact: Fact, out: &mut Outbox<Action>) {
        match fact {
            Fact::Looking(looking) => {
                self.shared.search = if looking { Search::Running } else { Search::Done };
                self.on_search(env, out);
            }
            Fact::AwaitingSeeds(seeds) => {
                self.shared.seeds = seeds;
                self.on_search(env, out);
            }
            Fact::Options { group, options } => {
                self.with_group(env, group, out, |group, cx| group.on_options(options, cx));
            }
            Fact::Committed { group, point } => {
                self.with_group(env, group, out, |group, cx| group.on_commit_point(point, cx));
            }
            Fact::RemoveVoter { group, request, peer } => {
                self.with_group(env, group, out, |group, cx| group.remove_voter(request, peer, cx));
            }
            Fact::Probe { group, peer } => {
                self.with_group(env, group, out, |group, cx| group.probe_writer(peer, cx));
            }
            Fact::CheckUpgraded { group, request } => {
                self.with_group(env, group, out, |group, cx| group.check_upgraded(request, cx));
            }
            Fact::RequireUpgraded { group, required } => {
                self.with_group(env, group, out, |group, cx| group.require_upgraded(required, cx));
            }
            Fact::SetAside { group, store } => {
                self.with_group(env, group, out, |group, _| group.on_set_aside(store));
            }
            Fact::FormerId { group, former } if group != former => {
                self.former.insert(former, group);
            }
            Fact::FormerId { .. } => {}
            Fact::Schema { group, family, schema } => {
                self.former.insert(family, group);
                self.schemas.insert(group, Versioned { family, schema });
            }
            Fact::Spans { group, spans } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.trace(spans);
                }
            }
        }
    }

    fn on_search(&mut self, env: Env<'_>, out: &mut Outbox<Action>) {
        for id in self.groups.keys().copied().collect::<Vec<_>>() {
            self.with_group(env, id, out, |group, _| group.on_search());
        }
    }

    /// The next report to the host; to be asked for after each step.
    pub fn report(&mut self) -> Option<Report> {
        self.shared.reports.pop_front()
    }

    fn on_shutdown(&mut self, env: Env<'_>, out: &mut Outbox<Action>) {
        (self.ending, self.owes_end) = (true, true);
        self.again.clear();
        let all: Vec<_> = self.groups.keys().copied().collect();
        for id in all {
            self.with_group(env, id, out, |group, cx| group.on_input(Input::Leave, cx));
        }
        self.finish(out);
    }

    fn finish(&mut self, out: &mut Outbox<Action>) {
        if self.owes_end && self.groups.is_empty() {
            self.owes_end = false;
            out.push(Action::Left);
        }
    }

    // --- peers -----------------------------------------------------------------------------

    fn on_connected(&mut self, env: Env<'_>, peer: PeerId, link: Link, out: &mut Outbox<Action>) {
        if self.shared.links.insert(peer, link).is_some() {
            // Normally the end of the old link is reported first. In any case a proof must not
            // outlive its link.
            self.on_disconnected(env, peer, out);
            self.shared.links.insert(peer, link);
        }
        // With a link there is a round-trip time, which predicates may ask for.
        self.on_peer_changed(env, peer, out);
    }

    fn on_peer_changed(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<Action>) {
        let mut concerned: BTreeSet<GroupId> = self.shared.concerned.of(&peer).collect();
        if let Some(entry) = env.catalog.get(&peer) {
            let listed = entry.groups().iter().chain(entry.hidden_groups());
            let meant = listed.map(|id| self.meant(id));
            concerned.extend(meant.filter(|id| self.groups.contains_key(id)));
            if entry.has_further_groups() {
                let known = self.groups.keys().chain(self.former.keys());
                let meant = known.filter(|id| entry.is_in(id)).map(|id| self.meant(id));
                concerned.extend(meant.filter(|id| self.groups.contains_key(id)));
            }
        }
        for id in concerned {
            self.with_group(env, id, out, |group, cx| group.bonds.consider(&peer, cx));
        }
    }

    fn on_disconnected(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<Action>) {
        self.shared.links.remove(&peer);
        self.shared.probes.on_disconnected(&peer);
        self.shared.channels.on_disconnected(&peer);
        for id in self.shared.concerned.of(&peer).collect::<Vec<_>>() {
            self.with_group(env, id, out, |group, cx| group.bonds.on_disconnected(&peer, cx));
        }
    }

    // --- channels --------------------------------------------------------------------------

    fn on_data(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        mut chunk: Bytes,
        out: &mut Outbox<Action>,
    ) {
        match self.shared.channels.first_frame(channel, &mut chunk, frames::opening_limit) {
            Some(Ok(opened)) => {
                self.on_opened(env, opened, out);
                if chunk.is_empty() {
                    return;
                }
            }
            Some(Err(_)) => {
                out.push(Action::Close { channel, code: CloseCode::PROTOCOL_VIOLATION });
            }
            None => {}
        }
        // The owner may change with each frame, so it is looked up every time.
        while let Some((id, peer)) = self.shared.channels.owner(channel) {
            self.shared.probes.on_data(&peer, env.now.mono);
            let more = self.with_group(env, id, out, |group, cx| {
                group.bonds.on_data(&peer, channel, &mut chunk, cx)
            });
            if more != Some(true) || chunk.is_empty() {
                return;
            }
        }
    }

    /// Gives a new channel to the bond in the group that its first frame names, or closes it.
    fn on_opened(&mut self, env: Env<'_>, opened: Opened, out: &mut Outbox<Action>) {
        let Opened { peer, channel, frame, reader } = opened;
        let Ok((open, sealed)) = frames::read_open(&frame.payload) else {
            return out.push(Action::Close { channel, code: CloseCode::PROTOCOL_VIOLATION });
        };
        let kept = self.with_group(env, self.meant(&open.group), out, |group, cx| {
            let result = group.bonds.on_opened(peer, (channel, reader), &open, &sealed, cx);
            result.inspect_err(|code| cx.count(Counter::BondRefused(open.group, *code)))
        });
        if let Err(code) = kept.unwrap_or(Err(CloseCode::GROUP_NOT_FOUND)) {
            let group = self.meant(&open.group);
            self.shared.refused(group, peer, By::Us, code);
            // TKT-10: who is not in the zone does not learn that the group exists.
            let hidden = env.catalog.local().is_some_and(|ours| ours.hides_group(&group));
            let code = if hidden { CloseCode::GROUP_NOT_FOUND } else { code };
            out.push(Action::Close { channel, code });
        }
    }

    fn on_drained(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        bytes: u32,
        out: &mut Outbox<Action>,
    ) {
        if let Some((id, peer)) = self.shared.channels.owner(channel) {
            self.with_group(env, id, out, |group, _| {
                group.bonds.on_drained(&peer, channel, bytes);
            });
        }
    }

    fn on_channel_down(&mut self, env: Env<'_>, channel: ChannelId, out: &mut Outbox<Action>) {
        if let Some((id, peer)) = self.shared.channels.end(channel) {
            self.with_group(env, id, out, |group, cx| {
                group.bonds.on_channel_down(&peer, channel, cx);
            });
        }
    }

    fn on_timeout(&mut self, env: Env<'_>, out: &mut Outbox<Action>) {
        let now = env.now.mono;
        loop {
            let next = self.shared.timers.next();
            if let Some(channel) = self.shared.channels.overdue(now, next) {
                out.push(Action::Close { channel, code: CloseCode::GROUP_TIMEOUT });
                continue;
            }
            let Some(timer) = self.shared.timers.pop_due(now) else { return };
            match timer {
                Timer::Bond(id, peer) => {
                    self.with_group(env, id, out, |group, cx| group.bonds.on_timer(&peer, cx));
                }
                Timer::Tickets(id, peer) => {
                    self.with_group(env, id, out, |group, cx| group.bonds.check_tickets(&peer, cx));
                }
                Timer::Group(id) => {
                    self.with_group(env, id, out, Group::on_timeout);
                }
                Timer::Probe(peer) => self.on_probe(env, peer, out),
            }
        }
    }

    fn on_probe(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<Action>) {
        let rtt = env.paths.rtt(&peer).unwrap_or_default();
        match self.shared.probes.on_timeout(&peer, rtt, env.now.mono) {
            Some(Due::Wait(next)) => self.shared.timers.set(Timer::Probe(peer), Some(next)),
            Some(Due::Ping(id, next)) => {
                self.shared.timers.set(Timer::Probe(peer), Some(next));
                self.with_group(env, id, out, |group, cx| {
                    group.bonds.signal(&peer, frames::Signal::Ping, cx)
                });
            }
            Some(Due::Suspect(groups)) => {
                for id in groups {
                    self.with_group(env, id, out, Group::suspect_leader);
                }
            }
            None => {}
        }
    }
}

impl Core for Groups {
    type Env<'a> = Env<'a>;
    type Event = Event;
    type Action = Action;

    fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Action>) {
        match event {
            Event::Timeout => self.on_timeout(env, out),
            Event::Connected { peer, link, binding } => {
                self.on_connected(env, peer, Link { link, binding }, out);
            }
            Event::Disconnected { peer } => self.on_disconnected(env, peer, out),
            Event::PeerChanged(peer) => self.on_peer_changed(env, peer, out),
            Event::Accepted { peer, channel } => {
                self.shared.channels.accept(peer, channel, env.now.mono);
            }
            Event::Data { channel, chunk } => self.on_data(env, channel, chunk, out),
            Event::Drained { channel, bytes } => self.on_drained(env, channel, bytes, out),
            Event::ChannelDown { channel, reason } => {
                self.bond_refused(channel, reason);
                self.on_channel_down(env, channel, out);
            }
            Event::Input { group, input } => self.on_input(env, group, input, out),
            Event::Shutdown => self.on_shutdown(env, out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let all = [self.shared.timers.next(), self.shared.channels.deadline()];
        earliest(all)
    }
}

#[cfg(test)]
mod tests;
