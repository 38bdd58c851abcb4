//! Groups: Raft clusters that replicate a state machine.
//!
//! # Theory of operation
//!
//! A node can be a member of many groups. This core is their registry: it owns the connections,
//! channels and timers, and routes each event to its group. A member has four parts:
//!
//! ```text
//! node ── Groups: routes channels and timers to groups
//!           └ Group: operators' requests, status; the order of a step
//!             └ LocalMember
//!               ├ Bonds       member authentication, announcements, channels
//!               ├ Cluster     bootstrap, joining, split brain; the Raft instance
//!               ├ Commands    client ids, proposals, deduplication, linearizable reads
//!               └ Snapshots   taking, serving and fetching snapshots; state checksums
//! ```
//!
//! `member.rs` steps these parts together, and `group.rs` lists what builds on them. Three terms recur:
//!
//! - A *bond* is an authenticated channel between two members of a group.
//! - A *lineage* is the id of one Raft cluster and its log. Members that bootstrap separately
//!   create different lineages of the same group.
//! - A [`ReplicaId`](crate::raft::ReplicaId) is a peer together with one instance of its storage.
//!
//! **Discovery** (GRP-03). A member lists the group in its signed peer record. Two members that
//! pass each other's predicate and ticket checks stay connected, and the one with the smaller id
//! opens the bond's channel. Every pair of members has a bond, learners included. All groups of two
//! nodes share one connection.
//!
//! **Authentication** (GRP-02). Each side proves that it knows the group's secret. The proof is
//! bound to the connection (by a TLS exporter), the sender's key, its side of the channel and its
//! announcement, so it cannot be replayed. A peer without a valid proof does not even learn that
//! this node is in the group.
//!
//! ```text
//! smaller id                          larger id
//!    OPEN + announcement ────────────────►   checks proof, predicate, tickets
//!    ◄──────────────────────────── ANNOUNCE
//!    READY ──────────────────────────────►   up
//!    up                                      from now on: ANNOUNCE when something changes, Raft
//! ```
//!
//! **Announcements** (GRP-05, GRP-06). An announcement describes a member's state. The bond's
//! channel is ordered, so Raft messages omit the lineage and replica id: those of the sender's
//! latest announcement apply. Each message also carries the number of announcements that the sender
//! had received, so the receiver can drop messages meant for its previous lineage or replica id.
//!
//! **Request channels** (GRP-07). Commands and snapshots use separate channels, so they never delay
//! a heartbeat. The requesting member opens them once the bond is up, responses come back on the
//! same channel, and they close with the bond.
//!
//! # Invariants
//!
//! - INV-GRP-1: a channel is routed to a bond exactly as long as the bond owns the channel.
//! - INV-GRP-2: for every bond a group sees `Up`, then frames and changes, then `Down`. It sees
//!   each frame together with the announcement that was current when the frame was sent.
//! - INV-GRP-3: no input from a peer reaches a group before the peer has passed the proof,
//!   predicate and ticket checks.
//! - INV-GRP-4: when a step ends, every change of members or roles has been acted on.
//! - INV-GRP-5: a replica with commands is discarded only for one of the reasons of GRP-19.
//!
//! References: `docs/spec/groups.md` (GRP rules); RFC 9266 (channel bindings).

pub(crate) mod bonds;
mod cluster;
pub(crate) mod commands;
mod commit_point;
mod config;
mod context;
mod death;
pub(crate) mod deleted_leases;
mod diagnostics;
mod dirty_flags;
mod events;
mod existing_network;
mod faults;
mod freshness;
mod group;
pub(crate) mod health;
mod index;
mod index_floors;
mod invariants;
mod known_data;
mod known_stores;
mod leader_probes;
mod lease_audiences;
mod lifecycle;
mod listing;
mod log_extent;
mod member;
mod operator_notices;
mod precedence;
mod redundancy;
mod rejection;
mod repeated_search;
mod restore;
mod root_cause;
mod seed_confirmations;
mod snapshots;
mod split_brain;
mod status;
mod step_context;
pub(crate) mod store_marks;
pub(crate) mod tombstone;
mod tombstone_delivery;
mod tombstones;
mod withheld_locks;
pub(crate) mod write_history;

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};

use bytes::Bytes;

use self::deleted_leases::DeletedLease;
pub(crate) use self::write_history::WriteHistory;
use self::{
    bonds::frames,
    context::{Cx, Link, Shared, Timer},
    group::Group,
    leader_probes::ProbeAction,
};
pub use self::{
    bonds::key::GroupKey,
    config::{ConsensusConfig, ConsensusConfigBuilder, GroupConfig, InvalidTiming, MemberOptions},
    death::ProcessId,
    events::{
        AdminInput, AdminOutput, Applying, CommandInput, CommitPoint, CoreInput, CoreOutput,
        Counter, DeletionInput, DeletionOutput, Env, Input, InstallFault, LimitsInput,
        LimitsOutput, MachineInput, MachineOutput, NodeInput, NodeOutput, OperatorError, Outcome,
        Output, SearchInput, SessionState, SetAside, StorageInput, StorageOutput,
    },
    health::{Blocked, Member, Status},
    index::{Cursor, Index, IndexRange},
    operator_notices::Notice,
    rejection::{Awaited, Rejection},
    restore::Restore,
    snapshots::{
        header::head_length,
        snapshot_digest::SnapshotDigest,
        stored_state::{Loaded, SnapshotHead, StoreFault},
    },
    tombstone::{DeletionClaim, Tombstone},
};
use crate::{
    core::{Core, Outbox},
    discovery::Presence,
    ids::{ChannelId, GroupId, PeerId},
    limits, raft,
    rng::Rng,
    support::{channels::Opened, refusals::By, resources::Resources, sorted::SortedMap},
    time::{Instant, earliest},
    wire::CloseCode,
};
pub use crate::{
    discovery::MissingSeeds,
    schema::{Mismatch, Schema, Shape},
};

/// The sans-I/O state of all groups of a node. See the [module documentation](self).
#[doc(alias("raft", "cluster"))]
#[derive(Debug)]
pub struct GroupsCore {
    me: PeerId,
    groups: SortedMap<GroupId, Group>,
    /// Maps legacy group ids and schema family ids to current group ids.
    former: SortedMap<GroupId, GroupId>,
    /// Groups to rejoin as soon as their pending leave completes.
    rejoin: SortedMap<GroupId, Box<GroupConfig>>,
    /// Joined groups that this node's record does not list yet. True after their first check.
    unlisted: SortedMap<GroupId, bool>,
    shared: Shared,
    /// True once the node is shutting down and refuses to join groups.
    shutting_down: bool,
    /// True while [`CoreOutput::Left`] still has to be emitted.
    left_pending: bool,
}

impl GroupsCore {
    /// Creates the core with no groups.
    #[must_use]
    pub fn new(me: PeerId, rng: Rng) -> Self {
        Self {
            me,
            groups: SortedMap::new(),
            former: SortedMap::new(),
            rejoin: SortedMap::new(),
            unlisted: SortedMap::new(),
            shared: Shared::new(rng),
            shutting_down: false,
            left_pending: false,
        }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.shared.resources = resources.clone();
        self
    }

    // --- groups ----------------------------------------------------------------------------

    /// Resolves a group id used by a peer, which may be a legacy id, to the current id.
    fn resolve_id(&self, id: &GroupId) -> GroupId {
        let known = self.groups.contains_key(id);
        self.former.get(id).filter(|_| !known).copied().unwrap_or(*id)
    }

    fn join(&mut self, env: Env<'_>, config: Box<GroupConfig>, out: &mut Outbox<CoreOutput>) {
        let id = config.id;
        self.former.extend(config.alias.filter(|alias| *alias != id).map(|alias| (alias, id)));
        if self.groups.contains_key(&id) {
            // The group is still being left. Rejoin it when that completes.
            self.rejoin.insert(id, config);
            return;
        }
        assert!(self.groups.len() < limits::GROUPS, "the driver must limit the number of groups");
        let mut cx = Cx { env, me: self.me, shared: &mut self.shared, out };
        let mut group = Group::join(*config, &mut cx);
        for (former, _) in self.former.iter().filter(|(_, group)| **group == id) {
            group.member.bonds.identity.add_legacy_id(*former, &group.member.config);
        }
        self.groups.insert(id, group);
        self.await_listing(env, id);
        self.review_leases(env, out);
        self.with_group(env, id, out, |_, _| {});
    }

    /// Runs `act` on a group, and then all of its parts.
    fn with_group<R>(
        &mut self,
        env: Env<'_>,
        id: GroupId,
        out: &mut Outbox<CoreOutput>,
        act: impl FnOnce(&mut Group, &mut Cx<'_>) -> R,
    ) -> Option<R> {
        self.step_group(env, id, out, |group, cx| {
            group.mark_changed();
            act(group, cx)
        })
    }

    /// Runs `act` on a group, ends the step, and removes the group if it closed. Idle parts are
    /// skipped, unless `act` marks the group as changed.
    fn step_group<R>(
        &mut self,
        env: Env<'_>,
        id: GroupId,
        out: &mut Outbox<CoreOutput>,
        act: impl FnOnce(&mut Group, &mut Cx<'_>) -> R,
    ) -> Option<R> {
        let group = self.groups.get_mut(&id)?;
        let cx = &mut Cx { env, me: self.me, shared: &mut self.shared, out };
        let result = act(group, cx);
        group.settle(cx);
        if group.member.is_closed() {
            self.remove_closed(env, id, out);
        }
        Some(result)
    }

    #[cold]
    fn remove_closed(&mut self, env: Env<'_>, id: GroupId, out: &mut Outbox<CoreOutput>) {
        let Some(mut group) = self.groups.remove(&id) else { return };
        let cx = &mut self.context(env, out);
        group.member.bonds.close_all(CloseCode::GRACEFUL_SHUTDOWN, cx);
        cx.set_timer(Timer::Group(id), None);
        cx.shared.led.remove(&id);
        self.end_listing_wait(id);
        if let Some(config) = self.rejoin.remove(&id) {
            self.join(env, config, out);
        } else {
            self.former.retain(|_, group| *group != id);
        }
        self.finish(out);
    }

    fn on_input(
        &mut self,
        env: Env<'_>,
        group: GroupId,
        input: Input,
        out: &mut Outbox<CoreOutput>,
    ) {
        match input {
            Input::Join(config) if !self.shutting_down => self.join(env, config, out),
            Input::Join(_) => out.push(CoreOutput::Output { group, output: Output::Closed }),
            Input::Leave => {
                self.rejoin.remove(&group);
                self.with_group(env, group, out, |group, cx| group.on_input(Input::Leave, cx));
            }
            // These only describe the commands that the group gets next, so they need no step.
            Input::Commands(
                input @ (CommandInput::Deadlines { .. } | CommandInput::Spans { .. }),
            ) => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.member.commands.on_input(input);
                }
            }
            input => {
                self.step_group(env, group, out, |group, cx| group.on_input(input, cx));
            }
        }
    }

    fn on_node_input(&mut self, env: Env<'_>, input: NodeInput, out: &mut Outbox<CoreOutput>) {
        match input {
            NodeInput::Process(process) => self.shared.process = Some(process),
            NodeInput::ProcessEnded { peer, process } => {
                self.with_all(env, out, |group, cx| group.on_process_ended(peer, process, cx));
            }

            NodeInput::Tombstones(tombstones) => self.on_tombstones(env, &tombstones, out),
            NodeInput::IndexFloors(floors) => self.on_stored_floors(&floors),
            NodeInput::DeletedLeases(leases) => self.on_own_leases(env, &leases, out),
            NodeInput::KnownStores(stores) => self.on_saved_stores(env, stores, out),
            NodeInput::LeaveWithin(time) => self.shared.leave_by = Some(env.now.mono + time),
            NodeInput::LeaveNow => {
                self.rejoin.clear();
                self.with_all(env, out, Group::close);
            }
        }
    }

    fn on_search_input(&mut self, env: Env<'_>, input: SearchInput, out: &mut Outbox<CoreOutput>) {
        match input {
            SearchInput::Looking(is_looking) => self.shared.on_looking(is_looking),
            SearchInput::AwaitingSeeds(seeds) => self.shared.seeds = seeds,
            SearchInput::Obstacles(obstacles) => self.shared.obstacles = obstacles,
            SearchInput::Refusals => {}
            SearchInput::SilentProcesses(peers) => {
                self.shared.silent_processes = peers;
                return self.wake_blank_groups(env, out);
            }
            SearchInput::Founded => return self.context(env, out).on_founded(),
            SearchInput::SeedsConfirmed(count) => return self.on_seeds_confirmed(env, count, out),
        }
        self.with_all(env, out, |group, _| group.on_search());
    }

    fn on_seeds_confirmed(&mut self, env: Env<'_>, count: u64, out: &mut Outbox<CoreOutput>) {
        for id in self.shared.confirmations.get_or_insert_default().on_finished(count) {
            self.with_group(env, id, out, |group, _| group.on_search());
        }
    }

    fn with_all(
        &mut self,
        env: Env<'_>,
        out: &mut Outbox<CoreOutput>,
        act: impl Fn(&mut Group, &mut Cx<'_>),
    ) {
        for id in self.groups.keys().copied().collect::<Vec<_>>() {
            self.with_group(env, id, out, &act);
        }
    }

    fn on_shutdown(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        (self.shutting_down, self.left_pending) = (true, true);
        self.rejoin.clear();
        self.with_all(env, out, Group::leave);
        self.finish(out);
    }

    fn finish(&mut self, out: &mut Outbox<CoreOutput>) {
        if self.left_pending && self.groups.is_empty() {
            self.left_pending = false;
            out.push(CoreOutput::Left);
        }
    }

    // --- peers -----------------------------------------------------------------------------

    fn on_connected(
        &mut self,
        env: Env<'_>,
        peer: PeerId,
        link: Link,
        out: &mut Outbox<CoreOutput>,
    ) {
        if self.shared.links.insert(peer, link).is_some() {
            // The old connection is normally reported closed first. Its bonds must end either way,
            // because their proofs are bound to it.
            self.on_disconnected(env, peer, out);
            self.shared.links.insert(peer, link);
        }
        // Predicates may depend on the round-trip time, which is only known once connected.
        self.on_peer_changed(env, peer, out);
    }

    fn on_peer_changed(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<CoreOutput>) {
        self.note_data(env, peer, out);
        self.check_zones(env, out);
        if peer == self.me {
            return self.on_own_record(env);
        }
        self.context(env, out).send_tombstones(peer);
        self.check_lease_sender(env, &peer, out);
        let mut concerned: BTreeSet<GroupId> = self.shared.concerned.of(&peer).collect();
        if let Some(entry) = env.catalog.get(&peer) {
            self.shared.reset_unnamed_wait(entry);
            let listed = entry.groups().iter().chain(entry.hidden_groups());
            let resolve_id = listed.map(|id| self.resolve_id(id));
            concerned.extend(resolve_id.filter(|id| self.groups.contains_key(id)));
            if entry.has_further_groups() {
                let known = self.groups.keys().chain(self.former.keys());
                let resolve_id = known.filter(|id| entry.is_in(id)).map(|id| self.resolve_id(id));
                concerned.extend(resolve_id.filter(|id| self.groups.contains_key(id)));
            }
        }
        for id in concerned {
            self.with_group(env, id, out, |group, cx| group.member.bonds.consider(&peer, cx));
        }
        if let Some(entry) = env.catalog.get(&peer).filter(|entry| entry.lists_any_store()) {
            let own = env.catalog.local().map(|own| own.entry());
            let waits = |group: &Group| {
                group.member.cluster.is_blank()
                    && group.member.bonds.identity.may_keep_data(entry, own)
            };
            let blank = self.groups.iter().filter(|(_, group)| waits(group)).map(|(id, _)| *id);
            for id in blank.collect::<Vec<_>>() {
                self.with_group(env, id, out, |group, _| group.on_search());
            }
        }
    }

    /// GRP-56: updates the groups whose access to their zone may have changed with a record.
    fn check_zones(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        let Some(own) = env.catalog.local() else { return };
        for id in own.hidden_groups() {
            let Some(bonds) = self.groups.get(id).map(|group| &group.member.bonds) else {
                continue;
            };
            if bonds.zone.is_alone_outside() || bonds.zone.has_unchecked_tickets(own.entry()) {
                self.with_group(env, *id, out, |group, _| group.on_search());
            }
        }
    }

    fn on_disconnected(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<CoreOutput>) {
        self.shared.links.remove(&peer);
        self.shared.probes.on_disconnected(&peer);
        self.shared.channels.on_disconnected(&peer);
        self.context(env, out).reset_tombstone_delivery(peer);
        for id in self.shared.concerned.of(&peer).collect::<Vec<_>>() {
            self.with_group(env, id, out, |group, cx| {
                group.member.bonds.on_disconnected(&peer, cx)
            });
        }
    }

    // --- channels --------------------------------------------------------------------------

    fn on_data(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        mut chunk: Bytes,
        out: &mut Outbox<CoreOutput>,
    ) {
        match self.shared.channels.first_frame(channel, &mut chunk, frames::opening_limit) {
            Some(Ok(opened)) if opened.frame.kind == frames::DELETED_LEASES => {
                return self.on_leases(env, &opened, out);
            }
            Some(Ok(opened)) if opened.frame.kind != frames::OPEN => {
                return self.on_claims(env, &opened, out);
            }
            Some(Ok(opened)) => {
                self.on_opened(env, opened, out);
                if chunk.is_empty() {
                    return;
                }
            }
            Some(Err(_)) => {
                out.push(CoreOutput::Close { channel, code: CloseCode::PROTOCOL_VIOLATION });
            }
            None => {}
        }
        // The owner may change with each frame, so it is looked up every time.
        while let Some((id, peer)) = self.shared.channels.owner(channel) {
            self.shared.probes.on_data(&peer, env.now.mono);
            let more = self.step_group(env, id, out, |group, cx| {
                group.on_data(&peer, channel, &mut chunk, cx)
            });
            if more != Some(true) || chunk.is_empty() {
                return;
            }
        }
    }

    /// Assigns a new channel to a bond of the group named in its first frame, or closes the
    /// channel.
    fn on_opened(&mut self, env: Env<'_>, opened: Opened, out: &mut Outbox<CoreOutput>) {
        let Opened { peer, channel, frame, reader } = opened;
        let Ok((open, sealed)) = frames::read_open(&frame.payload) else {
            return out.push(CoreOutput::Close { channel, code: CloseCode::PROTOCOL_VIOLATION });
        };
        let kept = self.with_group(env, self.resolve_id(&open.group), out, |group, cx| {
            let result = group.member.bonds.on_opened(peer, (channel, reader), &open, &sealed, cx);
            result.inspect_err(|code| cx.count(Counter::BondRefused(open.group, *code)))
        });
        if let Err(code) = kept.unwrap_or(Err(CloseCode::GROUP_NOT_FOUND)) {
            let group = self.resolve_id(&open.group);
            self.shared.refused(group, peer, By::Us, code, env.now.mono);
            // TKT-10: a peer outside the zone must not learn that the group exists.
            let has = |zone: &Presence| zone.groups.contains(&group);
            let hidden = env.catalog.conceals_from(&peer, has, &mut self.shared.resources, env.now);
            let code = if hidden { CloseCode::GROUP_NOT_FOUND } else { code };
            out.push(CoreOutput::Close { channel, code });
        }
    }

    fn on_drained(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        bytes: u32,
        out: &mut Outbox<CoreOutput>,
    ) {
        if let Some((id, peer)) = self.shared.channels.owner(channel) {
            self.step_group(env, id, out, |group, cx| group.on_drained(peer, channel, bytes, cx));
        }
    }

    fn on_channel_down(&mut self, env: Env<'_>, channel: ChannelId, out: &mut Outbox<CoreOutput>) {
        if let Some((id, peer)) = self.shared.channels.end(channel) {
            self.with_group(env, id, out, |group, cx| {
                group.member.bonds.on_channel_down(&peer, channel, cx);
            });
        }
    }

    fn on_timeout(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        let now = env.now.mono;
        loop {
            let next = self.shared.timers.next();
            if let Some(channel) = self.shared.channels.pop_expired(now, next) {
                out.push(CoreOutput::Close { channel, code: CloseCode::GROUP_TIMEOUT });
                continue;
            }
            let Some(timer) = self.shared.timers.pop_due(now) else { return };
            match timer {
                Timer::Bond(id, peer) => {
                    self.with_group(env, id, out, |group, cx| {
                        group.member.bonds.on_timer(&peer, cx)
                    });
                }
                Timer::Recheck(id, peer) if peer == self.me => {
                    self.with_group(env, id, out, |group, _| group.on_search());
                }
                Timer::Recheck(id, peer) => {
                    self.with_group(env, id, out, |group, cx| {
                        group.member.bonds.recheck(&peer, cx)
                    });
                }
                Timer::Group(id) => {
                    self.with_group(env, id, out, Group::on_timeout);
                }
                Timer::Listing(id) => self.check_listing(env, id, out),
                Timer::Probe(peer) => self.on_probe(env, peer, out),
                Timer::SaveStores => self.context(env, out).save_known_stores(),
                Timer::DeletedLeases => self.review_leases(env, out),
                Timer::Tombstones(peer) => self.context(env, out).send_tombstones(peer),
            }
        }
    }

    fn on_probe(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<CoreOutput>) {
        let rtt = env.paths.rtt(&peer).unwrap_or_default();
        match self.shared.probes.on_timeout(&peer, rtt, env.now.mono) {
            Some(ProbeAction::Wait(next)) => self.shared.timers.set(Timer::Probe(peer), Some(next)),
            Some(ProbeAction::Ping(id, next)) => {
                self.shared.timers.set(Timer::Probe(peer), Some(next));
                self.with_group(env, id, out, |group, cx| {
                    group.member.bonds.signal(&peer, frames::Signal::Ping, cx)
                });
            }
            Some(ProbeAction::Suspect(groups)) => {
                for id in groups {
                    // Its next message makes it the leader again.
                    self.with_group(env, id, out, |group, cx| {
                        group.member.raft(raft::Input::SuspectLeader, cx)
                    });
                }
            }
            None => {}
        }
    }
}

impl Core for GroupsCore {
    type Env<'a> = Env<'a>;
    type Event = CoreInput;
    type Action = CoreOutput;

    fn handle(&mut self, env: Env<'_>, event: CoreInput, out: &mut Outbox<CoreOutput>) {
        let start = out.len();
        match event {
            CoreInput::Timeout => self.on_timeout(env, out),
            CoreInput::Connected { peer, link, binding } => {
                self.on_connected(env, peer, Link { link, binding }, out);
            }
            CoreInput::Disconnected { peer } => self.on_disconnected(env, peer, out),
            CoreInput::PeerChanged(peer) => self.on_peer_changed(env, peer, out),
            CoreInput::Accepted { peer, channel } => {
                self.shared.channels.accept(peer, channel, env.now.mono);
            }
            CoreInput::Data { channel, chunk } => self.on_data(env, channel, chunk, out),
            CoreInput::Drained { channel, bytes } => self.on_drained(env, channel, bytes, out),
            CoreInput::ChannelDown { channel, reason } => {
                if !self.on_delivery_ended(env, (channel, reason), out) {
                    self.bond_refused(channel, reason, env.now.mono);
                    self.on_channel_down(env, channel, out);
                }
            }
            CoreInput::Input { group, input } => self.on_input(env, group, input, out),
            CoreInput::Node(input) => self.on_node_input(env, input, out),
            CoreInput::Search(input) => self.on_search_input(env, input, out),
            CoreInput::Shutdown => self.on_shutdown(env, out),
        }
        // Reports go first: spans precede their commands, and a tombstone its `Wipe`.
        if !self.shared.reports.is_empty() {
            out.insert(start, self.shared.reports.drain(..));
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let all = [self.shared.timers.next(), self.shared.channels.deadline()];
        earliest(all)
    }
}

#[cfg(test)]
mod tests;
