//! Loopback channels, for consumers that subscribe to their own node's producers (STR-26).
//!
//! Both ends are in this core and use the normal frames. What one end writes is queued until the
//! current event is done, and then delivered to the other end.

use alloc::collections::VecDeque;

use bytes::Bytes;

use crate::{
    ids::ChannelId,
    support::sorted::SortedMap,
    wire::{CloseCode, Head},
};

/// An event for one end of a loopback channel.
#[derive(Debug)]
pub(super) enum LoopbackEvent {
    /// The other end opened the channel.
    Accepted,
    /// The other end, which has this id, wrote.
    Data(ChannelId, Head, Bytes),
    /// The other end closed the channel.
    Down(CloseCode),
}

/// The queued events of all loopback channels.
#[derive(Debug, Default)]
pub(super) struct LoopbackChannels {
    opened: u64,
    /// Maps each open end to the other one.
    ends: SortedMap<ChannelId, ChannelId>,
    due: VecDeque<(ChannelId, LoopbackEvent)>,
}

impl LoopbackChannels {
    /// Opens a loopback channel and returns the consumer's end.
    pub(super) fn open(&mut self) -> ChannelId {
        // Counting down avoids the ids of the transport's channels, which count up.
        let [end, other] = [0, 1].map(|n| ChannelId(u64::MAX - 2 * self.opened - n));
        self.opened += 1;
        self.ends.extend([(end, other), (other, end)]);
        self.due.push_back((other, LoopbackEvent::Accepted));
        end
    }

    /// Returns true for an open channel whose other end is in this core as well.
    pub(super) fn contains(&self, channel: ChannelId) -> bool {
        !self.ends.is_empty() && self.ends.contains_key(&channel)
    }

    pub(super) fn write(&mut self, from: ChannelId, head: Head, body: Bytes) {
        self.due.push_back((self.ends[&from], LoopbackEvent::Data(from, head, body)));
    }

    pub(super) fn close(&mut self, end: ChannelId, code: CloseCode) {
        self.due.extend(self.ends.remove(&end).map(|other| (other, LoopbackEvent::Down(code))));
    }

    /// Removes an end that has learned of the close.
    pub(super) fn forget(&mut self, end: ChannelId) {
        self.ends.remove(&end);
    }

    pub(super) fn pop(&mut self) -> Option<(ChannelId, LoopbackEvent)> {
        self.due.pop_front()
    }
}
