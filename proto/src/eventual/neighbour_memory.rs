//! The memory that a replica's neighbours have left for its writes (MEM-04).

use super::{Content, channel::Channels, members::Members, vector::Vector};
use crate::{
    admission::{MemberRoom, MemoryRoom},
    ids::PeerId,
    limits,
    time::Instant,
};

/// Remembers removals until the neighbours have merged them.
///
/// A neighbour that is behind gets removals and later writes in one delta, and holds the old entries
/// until it has all the new ones. So the removals make no room for those writes.
#[derive(Debug, Default)]
pub(super) struct NeighbourMemory {
    /// The size of the content after the last step.
    content: u64,
    /// The smallest size that a neighbour has yet to reach, and the writes that led to it.
    low: Option<(u64, Vector)>,
    /// The neighbour with the least capacity when one with a limit was last connected.
    fullest: Option<Fullest>,
}

#[derive(Clone, Copy, Debug)]
struct Fullest {
    peer: PeerId,
    capacity: u64,
    /// When it is forgotten, once it is not connected.
    expiry: Option<Instant>,
}

impl NeighbourMemory {
    /// Follows the content and the neighbours, at the end of a step.
    pub(super) fn update(
        &mut self,
        content: &Content,
        channels: &Channels,
        members: &Members,
        now: Instant,
    ) {
        let limited = || channels.values().filter(|channel| channel.memory.is_some());
        self.low.take_if(|(_, writes)| limited().all(|channel| channel.has.covers(writes)));
        let before = core::mem::replace(&mut self.content, content.bytes());
        let lowest = self.low.as_ref().map_or(before, |(bytes, _)| *bytes);
        if self.content < lowest && limited().next().is_some() {
            self.low = Some((self.content, content.seen().clone()));
        }
        self.fullest.take_if(|Fullest { peer, expiry, .. }| {
            let is_connected = channels.get(peer).is_some_and(|channel| channel.is_ready());
            is_connected
                || !members.knows(peer)
                || *expiry.get_or_insert(now + limits::EVENTUAL_REDIAL) <= now
        });
        let capacities = limited().filter_map(|it| Some((it.peer, it.memory?.capacity)));
        if let Some((peer, capacity)) = capacities.min_by_key(|(_, capacity)| *capacity) {
            self.fullest = Some(Fullest { peer, capacity, expiry: None });
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.fullest?.expiry
    }

    /// Returns the least room of a neighbour, if any has a limit.
    pub(super) fn room(&self, channels: &Channels) -> Option<MemberRoom> {
        let rooms = channels.values().filter_map(|channel| {
            let mut theirs = channel.memory?;
            if let Some((bytes, _)) = self.low.as_ref().filter(|low| !channel.has.covers(&low.1)) {
                theirs.capacity = theirs.capacity.min(bytes.saturating_add(theirs.room.growth));
            }
            Some(theirs)
        });
        // A neighbour that is not connected will have to take the content, but not each write.
        let room = MemoryRoom { growth: u64::MAX, rewrites: u64::MAX };
        let lost = self.fullest.map(|fullest| MemberRoom { room, capacity: fullest.capacity });
        rooms.reduce(MemberRoom::least).or(lost)
    }
}
