//! Lets the workers of a queue limit writes, unless they are smaller than the voters (MEM-36).
//!
//! Only workers drain a queue, so a backlog that halts them all would stay forever.

use core::time::Duration;

use crate::{
    admission::{MemberRoom, MemoryRoom},
    groups::{bonds::frames::Halt, member::LocalMember},
    ids::PeerId,
    time::Instant,
};

/// How long the room of the last worker outlasts its connection, so that it can restart.
const RESTART_TIME: Duration = Duration::from_secs(10);

/// The least room of the workers that limit this member's writes.
#[derive(Debug, Default)]
pub(super) struct WorkerRooms {
    least: Option<(PeerId, MemberRoom)>,
    /// When that room ends, if no such worker is connected.
    until: Option<Instant>,
}

impl WorkerRooms {
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.until
    }

    pub(super) fn update(
        &mut self,
        member: &LocalMember,
        now: Instant,
    ) -> Option<(PeerId, MemberRoom)> {
        if let Some(least) = MemberRoom::least_of(of_workers(member)) {
            *self = Self { least: Some(least), until: None };
        } else if self.least.is_some() && *self.until.get_or_insert(now + RESTART_TIME) <= now {
            *self = Self::default();
        }
        self.least
    }
}

/// Returns this member's limit, if the others need it to compare the workers with the voters.
pub(super) fn own_limit(member: &LocalMember) -> Option<u64> {
    let has_workers =
        || member.bonds.peers().any(|(peer, _)| member.bonds.memory(&peer).worker.is_some());
    let own = member.memory.room?;
    (member.has_worker || member.cluster.holds() && has_workers()).then_some(own.limit)
}

/// Returns the room that this member announces as a worker.
pub(super) fn own_room(member: &LocalMember) -> Option<MemberRoom> {
    let own =
        member.memory.room.filter(|_| member.has_worker && !member.cluster.holds())?.announcement();
    let MemoryRoom { growth, rewrites } = own.room;
    let room = match member.faults.halt() {
        // The margin grows with the content, and a leader learns that late from a worker that lags.
        None => MemoryRoom { growth, rewrites: growth.max(rewrites / 4 * 3) },
        // The other workers may need rewrites to drain the queue.
        Some(Halt::Memory) => MemoryRoom { growth: 0, rewrites: u64::MAX },
        Some(Halt::Failure) => return None,
    };
    Some(MemberRoom { room, ..own })
}

/// Returns true if this member is a worker whose room limits the others.
pub(super) fn limits_writes(member: &LocalMember) -> bool {
    member.has_worker && member.memory.room.is_some_and(|own| matches_voter(member, own.limit))
}

/// Returns the room of each other connected worker that limits writes.
pub(super) fn of_workers(member: &LocalMember) -> impl Iterator<Item = (PeerId, MemberRoom)> {
    member.bonds.peers().filter_map(|(peer, _)| {
        let room = member.bonds.memory(&peer).worker?;
        matches_voter(member, member.bonds.memory(&peer).limit?).then_some((peer, room))
    })
}

/// Returns true if this limit is no less than a voter's. Equal machines differ slightly in their memory.
fn matches_voter(member: &LocalMember, limit: u64) -> bool {
    let own = member.memory.room.filter(|_| member.cluster.holds()).map(|own| own.limit);
    let voters = member.bonds.peers().filter(|(_, announced)| announced.holds);
    let others = voters.filter_map(|(peer, _)| member.bonds.memory(&peer).limit);
    own.into_iter().chain(others).any(|voter| limit >= voter - voter / 64)
}
