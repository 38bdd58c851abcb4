//! What a replica does about its own memory, and tells others of it (MEM-04, MEM-14 to MEM-18).

use alloc::vec::Vec;

use super::Collection;
use crate::{
    admission::{Footprint, MemberRoom, kept_tail_bytes},
    eventual::{
        behind::{Behind, Reason},
        channel::Channel,
        context::Cx,
        frames::{Backlog, Flags},
        state::Size,
    },
    ids::PeerId,
    limits,
    support::title::Title,
    time::Instant,
    wire::CloseCode,
};

/// The room for growth below which a member is reported as full.
const FULL_BYTES: u64 = 1024 * 1024;
/// The room for growth that the largest write needs (MEM-03).
const LARGEST_WRITE_BYTES: u64 = 3 * limits::COMMAND_BYTES as u64;

impl Collection {
    pub(super) fn on_memory(&mut self, room: Option<MemberRoom>) {
        // The memory of a catch-up is in use before its writes are part of the content.
        let staged = self.replica.staged.as_ref();
        let staged = staged.map_or(0, |it| it.transfer.state.content().bytes());
        let staged = staged.saturating_sub(self.content().bytes());
        self.memory =
            room.map(|it| MemberRoom { capacity: it.capacity.saturating_add(staged), ..it });
        self.update_ceiling();
    }

    pub(super) fn on_read_only(&mut self, is_read_only: bool) {
        self.is_read_only = is_read_only;
        self.update_ceiling();
    }

    fn update_ceiling(&mut self) {
        let Some(MemberRoom { room, .. }) = self.memory else {
            self.replica.ceiling = None;
            return;
        };
        let state = self.replica.state.size();
        let held = state.plus(self.unfinished_size()).memory();
        // The margin of a small content grows with it (MEM-01), at the expense of the room.
        let margin = room.rewrites.saturating_sub(room.growth).saturating_sub(held) / 2;
        let mut left = room.rewrites - margin;
        if self.is_diskless_reader() {
            // Once the room for growth has ended, the distance between the two ends no longer shows.
            let known = if room.growth == 0 { self.reader_reserve } else { 0 };
            self.reader_reserve = known.max(left.saturating_sub(room.growth) / 4);
            left = left.saturating_sub(self.reader_reserve);
        }
        self.replica.ceiling = Some(match left {
            // The unfinished deltas may have exceeded the room, which must not make them fit.
            0 => self.replica.ceiling.unwrap_or(0).clamp(state.memory(), held),
            _ => held.saturating_add(left),
        });
    }

    const fn is_diskless_reader(&self) -> bool {
        self.is_read_only && !self.config.durable
    }

    /// MEM-04: returns the room that limits the neighbours' writes. Without storage, only a writer
    /// that has the content needs room for them.
    pub(super) fn announced_memory(&self) -> Option<MemberRoom> {
        self.memory.filter(|_| self.config.durable || !self.is_read_only && !self.is_behind())
    }

    /// Returns what the long deltas of channels other than that to `except` hold, unless staged.
    pub(super) fn transfers_size(&self, except: Option<&PeerId>) -> Size {
        let channels = self.channels.values().filter(|channel| Some(&channel.peer) != except);
        let transfers = channels.filter_map(|channel| channel.transfer.as_ref());
        transfers.map(|it| it.size_beside(&self.replica.state)).fold(Size::default(), Size::plus)
    }

    fn unfinished_size(&self) -> Size {
        self.transfers_size(None).plus(self.replica.staged_size())
    }

    /// MEM-18: gives up the older states of outgoing catch-ups, and a paused one, if the room ends.
    pub(super) fn release_memory(&mut self, cx: &mut Cx<'_>) {
        let Some(memory) = self.memory else { return };
        if self.paused_catch_up_expiry().is_some_and(|at| at <= cx.now()) {
            self.replica.discard_paused_catch_up();
        }
        let room = self.replica.room(self.replica.staged_size());
        let growth = memory.room.growth.min(room);
        if growth < LARGEST_WRITE_BYTES {
            // Without a share of the margin, overwrites on a full replica would let no catch-up end.
            let allowed = growth.max(room / 2).max(limits::EVENTUAL_RECEIVE_LEAST);
            let pins = |channel: &Channel| {
                channel.sender.pinned(&self.replica.state, &self.replica.tail) > allowed
            };
            let peers = self.neighbours().filter(|it| pins(it)).map(|it| it.peer).collect();
            self.cancel(peers, cx);
        }
    }

    /// Returns when a paused catch-up is dropped, if writes may be refused because of it.
    pub(super) fn paused_catch_up_expiry(&self) -> Option<Instant> {
        let staged = self.replica.staged.as_ref()?;
        let wanted = staged.transfer.state.content().bytes().min(limits::COMMAND_BYTES as u64);
        let since = staged.paused_since()?;
        (self.memory?.room.growth < wanted).then(|| since + limits::EVENTUAL_ABSENT)
    }

    pub(super) fn update_behind(&mut self, cx: &mut Cx<'_>) {
        if !self.is_behind() {
            return;
        }
        if self.memory.is_none() {
            self.behind = Behind::default();
        }
        self.drop_obsolete_replica(cx);
        self.behind.update(self.replica.state.content().seen(), &self.channels, cx);
        if !self.is_behind() && self.close_by.is_none() {
            self.review_soon(cx);
        }
    }

    /// MEM-35: empties a reader whose removed entries take the room that the current ones need.
    fn drop_obsolete_replica(&mut self, cx: &mut Cx<'_>) {
        let is_pulling = self.channels.values().any(|channel| channel.pull.is_some());
        if !self.is_diskless_reader() || self.close_by.is_some() || is_pulling {
            return;
        }
        let Some(source) = self.channels.values().find(|it| self.should_reload_from(it)) else {
            return;
        };
        tracing::info!(
            collection = %Title(cx.id),
            peer = %source.peer,
            "most entries of this reader have been removed; it is empty until it has loaded the rest"
        );
        self.behind.on_dropped(source, cx.now());
        // A vector cannot shrink within a channel.
        self.cancel(self.channels.keys().copied().collect(), cx);
        self.replica.reset();
        self.commit(false, cx);
    }

    fn should_reload_from(&self, channel: &Channel) -> bool {
        let Some(estimate) = channel.estimate else { return false };
        let Backlog { missing, content, .. } = estimate.backlog;
        let retry = self.behind.retry(channel, self.replica.room(Size::default()));
        // An entry that both have must not end with the neighbour's process.
        let is_safe = channel.says(Flags::DURABLE) || missing.entries == content.entries;
        self.behind.has_refused(&channel.peer)
            && retry.is_none_or(|retry| retry.reason != Reason::Improved)
            && estimate.has_removed_most_of(&self.replica.state)
            && self.replica.ceiling.is_some_and(|ceiling| content.memory() <= ceiling)
            && is_safe
            && !channel.says(Flags::LEAVING)
    }

    fn cancel(&mut self, peers: Vec<PeerId>, cx: &mut Cx<'_>) {
        for peer in peers {
            self.end_channel(&peer, Some(CloseCode::CANCELLED), cx);
        }
    }

    pub(super) fn full_members(&self) -> Vec<PeerId> {
        let content = self.content().bytes();
        let own = self.memory.map(|room| (self.me, room));
        let rooms = own.into_iter().chain(self.neighbour_memory.rooms(&self.channels));
        rooms.filter(|(_, room)| is_full(*room, content)).map(|(peer, _)| peer).collect()
    }

    pub(super) fn behind_for_memory(&self) -> Vec<PeerId> {
        let others = self.neighbours().filter(|it| it.says(Flags::BEHIND)).map(|it| it.peer);
        self.is_behind().then_some(self.me).into_iter().chain(others).collect()
    }
}

fn is_full(member: MemberRoom, content: u64) -> bool {
    let left = member.room.growth.min(member.capacity.saturating_sub(content));
    left < FULL_BYTES && left <= member.capacity / 2
}

impl Collection {
    /// MEM-28: returns the bytes of the tail that can be evicted.
    #[doc(hidden)]
    #[must_use]
    pub fn evictable_tail(&self) -> u64 {
        self.replica.tail.memory().saturating_sub(kept_tail_bytes(self.content().bytes()))
    }

    /// MEM-04: returns the least memory that a neighbour has left, if any has a limit.
    #[doc(hidden)]
    #[must_use]
    pub fn neighbours_memory(&self) -> Option<MemberRoom> {
        self.fullest_neighbour().map(|(_, room)| room)
    }

    /// Like [`neighbours_memory`](Self::neighbours_memory), with the member that has the least.
    #[doc(hidden)]
    #[must_use]
    pub fn fullest_neighbour(&self) -> Option<(PeerId, MemberRoom)> {
        MemberRoom::least_of(self.neighbour_memory.rooms(&self.channels))
    }

    /// MEM-14: returns what the content and the unfinished deltas hold.
    #[doc(hidden)]
    #[must_use]
    pub fn footprint(&self) -> Footprint {
        let unfinished = self.memory.map(|_| self.unfinished_size()).unwrap_or_default();
        Footprint {
            bytes: self.content().encoded_bytes() + unfinished.bytes,
            entries: self.content().len() as u64 + unfinished.entries,
            snapshot: 0,
        }
    }

    /// MEM-02: returns how much of the reserved copy of the tree an unfinished delta has allocated.
    #[doc(hidden)]
    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        if self.memory.is_none() {
            return 0;
        }
        let copies = self.transfers().map(|it| it.state.copied_bytes(&self.replica.state));
        copies.max().unwrap_or(0).min(self.content().len() as u64 * limits::EVENTUAL_ENTRY_COST)
    }

    /// MEM-14: returns true while this replica lacks writes that did not fit in its memory.
    #[doc(hidden)]
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.behind.is_behind()
    }
}
