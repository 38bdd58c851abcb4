//! What members tell each other about their health: numbered pings, whether they are usable, the
//! room on their disks and in their memory, and their sessions.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    Bond, Bonds,
    frames::{CatchUp, Halt, Signal},
};
use crate::{
    admission::MemberRoom,
    groups::{SessionState, context::Cx},
    ids::PeerId,
    limits,
    raft::Membership,
    time::Instant,
};

/// The health signals exchanged on one bond.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// Pongs arrive in the order of their pings, so the counts match them.
    pub(super) pings: u64,
    pongs: u64,
    /// The ping whose response ends a backlog, behind which newer signals may wait.
    backlog_ends: u64,
    /// GRP-72: true if the peer last said that it is usable.
    usable: bool,
    /// What this member last said about itself.
    told_usable: Option<Signal>,
    /// GRP-113: the room that the peer last announced, and the room that it was last told.
    room: Option<u64>,
    told_room: Option<Signal>,
    /// MEM-04: the same for memory.
    memory: MemorySignals,
    told_memory: MemorySignals,
    /// COL-18: the same for sessions.
    sessions: Option<SessionState>,
    told_sessions: Option<Signal>,
}

/// What one member tells another about memory. The default needs no message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::groups) struct MemorySignals {
    /// The memory that the member has left, if it has a limit.
    pub(in crate::groups) room: Option<MemberRoom>,
    pub(in crate::groups) halt: Option<Halt>,
    pub(in crate::groups) catch_up: CatchUp,
    /// True if the member can store only removals.
    pub(in crate::groups) is_saturated: bool,
    pub(in crate::groups) limit: Option<u64>,
    /// The memory that the member has left as a worker.
    pub(in crate::groups) worker: Option<MemberRoom>,
}

impl MemorySignals {
    const fn list(self) -> [Signal; 6] {
        [
            Signal::Halted(self.halt),
            Signal::Memory(self.room),
            Signal::CatchUp(self.catch_up),
            Signal::Saturated(self.is_saturated),
            Signal::Limit(self.limit),
            Signal::Worker(self.worker),
        ]
    }
}

impl Bonds {
    /// Pings a member, and returns the number of the ping. Returns `None` if it is not connected.
    pub(in crate::groups) fn ping(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> Option<u64> {
        self.signal(peer, Signal::Ping, cx).then(|| Some(self.bond(peer)?.health.pings))?
    }

    /// Counts a pong. Returns true if it ends a backlog.
    pub(in crate::groups) fn on_pong(&mut self, peer: &PeerId) -> bool {
        self.bond_mut(peer).is_some_and(|Bond { health, .. }| {
            health.pongs += 1;
            health.pongs == health.backlog_ends
        })
    }

    /// GRP-72: distrusts what a former leader has said until it answers again. A probe was still waiting
    /// behind its entries, and so may the news that its disk has failed.
    pub(in crate::groups) fn await_backlog(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if let Some(ping) = self.ping(peer, cx)
            && let Some(bond) = self.bond_mut(peer)
        {
            bond.health.backlog_ends = ping;
        }
    }

    pub(in crate::groups) fn has_backlog(&self, peer: &PeerId) -> bool {
        self.bond(peer).is_some_and(|bond| bond.health.pongs < bond.health.backlog_ends)
    }

    /// Returns true if a connected member has answered the ping with this number.
    pub(in crate::groups) fn has_pong(&self, peer: &PeerId, ping: u64) -> bool {
        self.bond(peer).is_some_and(|bond| bond.health.pongs >= ping)
    }

    /// Probes a writer, and returns how long it has been unresponsive while this member could reach
    /// a quorum of `voters`.
    pub(in crate::groups) fn probe(
        &mut self,
        peer: PeerId,
        voters: &Membership,
        cx: &mut Cx<'_>,
    ) -> Duration {
        let now = cx.now();
        let heard = self.bond(&peer).and_then(Bond::heard_as_writer_at);
        let mut since = self.liveness.begin_probe(&peer, heard, now);
        self.ping_if_quiet(&peer, cx);
        if now.since(since) >= limits::MEMBER_PROBE_GAP / 2 {
            voters.replicas().iter().for_each(|id| self.ping_if_quiet(&id.peer, cx));
        }
        // A partitioned leader hears from no peer, yet a removal that it proposes could commit
        // later.
        let recent = |at: Instant| now.since(at) <= limits::MEMBER_PROBE_GAP;
        let responds = |peer: &PeerId| *peer == cx.me || self.last_data(peer).is_some_and(recent);
        if now.since(since) >= limits::MEMBER_PROBE_GAP
            && !voters.has_majority(|id| responds(&id.peer), |_| false)
        {
            since = now;
        }
        self.liveness.end_probe(peer, since, now);
        now.since(since)
    }

    /// Returns when data last arrived from a connected member.
    pub(in crate::groups) fn last_data(&self, peer: &PeerId) -> Option<Instant> {
        self.bond(peer).map(|bond| bond.last_data)
    }

    fn ping_if_quiet(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.last_data(peer).is_some_and(|at| cx.now().since(at) >= limits::MEMBER_PROBE) {
            self.signal(peer, Signal::Ping, cx);
        }
    }

    /// Returns true if a member is connected and usable.
    pub(in crate::groups) fn is_usable(&self, peer: &PeerId) -> bool {
        self.bond(peer).is_some_and(|bond| bond.health.usable)
    }

    /// Returns the room of a connected member, if it has little.
    pub(in crate::groups) fn room(&self, peer: &PeerId) -> Option<u64> {
        self.bond(peer)?.health.room
    }

    /// Tells this member's room to the members that do not know it yet.
    pub(in crate::groups) fn announce_room(&mut self, room: Option<u64>, cx: &mut Cx<'_>) {
        self.tell_all(Signal::Room(room), room.is_some(), |health| &mut health.told_room, cx);
    }

    /// Returns what a member has announced about memory, or the default if it is not connected.
    pub(in crate::groups) fn memory(&self, peer: &PeerId) -> MemorySignals {
        self.bond(peer).map(|bond| bond.health.memory).unwrap_or_default()
    }

    /// Records a signal if it describes its sender.
    pub(in crate::groups) fn on_signal(&mut self, peer: &PeerId, signal: Signal) {
        let Some(Bond { health, writes, .. }) = self.bond_mut(peer) else { return };
        match signal {
            Signal::Writes => *writes = true,
            Signal::Usable(usable) => health.usable = usable,
            Signal::Room(room) => health.room = room,
            Signal::Sessions(state) => health.sessions = Some(state),
            Signal::Memory(room) => health.memory.room = room,
            Signal::Halted(halt) => health.memory.halt = halt,
            Signal::CatchUp(catch_up) => health.memory.catch_up = catch_up,
            Signal::Saturated(is_saturated) => health.memory.is_saturated = is_saturated,
            Signal::Limit(limit) => health.memory.limit = limit,
            Signal::Worker(room) => health.memory.worker = room,
            _ => {}
        }
    }

    /// Sends a member those of the signals that have changed.
    pub(in crate::groups) fn announce_memory(
        &mut self,
        peer: &PeerId,
        now: MemorySignals,
        cx: &mut Cx<'_>,
    ) {
        let Some(told) = self.bond(peer).map(|bond| bond.health.told_memory) else { return };
        let mut changed = now.list().into_iter().zip(told.list()).filter(|(now, told)| now != told);
        if told != now
            && changed.all(|(signal, _)| self.signal(peer, signal, cx))
            && let Some(bond) = self.bond_mut(peer)
        {
            bond.health.told_memory = now;
        }
    }

    /// Returns what a connected member has announced about its sessions.
    pub(in crate::groups) fn sessions(&self, peer: &PeerId) -> Option<SessionState> {
        self.bond(peer)?.health.sessions
    }

    /// Tells the state of this member's sessions to the members that do not know it yet.
    pub(in crate::groups) fn announce_sessions(&mut self, state: SessionState, cx: &mut Cx<'_>) {
        self.tell_all(Signal::Sessions(state), true, |health| &mut health.told_sessions, cx);
    }

    /// Tells the members that do not know it yet whether this one is usable. Only voters are
    /// counted, so a member that has never been able to vote saves the messages.
    pub(in crate::groups) fn announce_usable(
        &mut self,
        usable: bool,
        can_vote: bool,
        cx: &mut Cx<'_>,
    ) {
        self.tell_all(Signal::Usable(usable), can_vote, |health| &mut health.told_usable, cx);
    }

    /// Sends a signal to the members that were last `told` another value. Those that were told none
    /// get it only if it `is_needed`.
    fn tell_all(
        &mut self,
        signal: Signal,
        is_needed: bool,
        told: fn(&mut Health) -> &mut Option<Signal>,
        cx: &mut Cx<'_>,
    ) {
        for peer in self.peers().map(|(peer, _)| peer).collect::<Vec<_>>() {
            if let Some(told) = self.bond_mut(&peer).map(|bond| told(&mut bond.health))
                && told.map_or(is_needed, |told| told != signal)
            {
                *told = Some(signal);
                self.signal(&peer, signal, cx);
            }
        }
    }
}
