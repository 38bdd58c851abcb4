//! Loopback channels, for consumers that subscribe to their own node's producers (STR-26).
//!
//! Both ends are in this core and use the normal frames. What one end writes is queued until the
//! current event is done, and then delivered to the other end.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::{Env, Output, StreamsCore};
use crate::{
    core::Outbox,
    ids::ChannelId,
    links::DownReason,
    wire::{CloseCode, Head, Protocol},
};

/// The first id of loopback channels. Other channels are numbered from zero.
const FIRST: u64 = 1 << 60;

/// True for a channel whose other end is in this core as well.
pub(super) const fn is_loopback(channel: ChannelId) -> bool {
    channel.0 >= Protocol::Stream.channel(FIRST).0
}

/// An event for one end of a loopback channel.
#[derive(Debug)]
pub(super) enum LoopbackEvent {
    /// The other end opened the channel.
    Accepted,
    /// The other end wrote.
    Data(Head, Bytes),
    /// The other end closed the channel.
    Down(CloseCode),
}

/// The queued events of all loopback channels.
#[derive(Debug, Default)]
pub(super) struct LoopbackChannels {
    opened: u64,
    due: VecDeque<(ChannelId, LoopbackEvent)>,
}

impl LoopbackChannels {
    pub(super) const fn new() -> Self {
        Self { opened: 0, due: VecDeque::new() }
    }

    /// Opens a loopback channel and returns the consumer's end.
    pub(super) fn open(&mut self) -> ChannelId {
        let end = Protocol::Stream.channel(FIRST + 2 * self.opened);
        self.opened += 1;
        self.due.push_back((Self::other(end), LoopbackEvent::Accepted));
        end
    }

    /// Returns the other end of a loopback channel. The two ids differ in one bit.
    pub(super) const fn other(end: ChannelId) -> ChannelId {
        ChannelId(end.0 ^ Protocol::Stream.channel(0).0 ^ Protocol::Stream.channel(1).0)
    }

    pub(super) fn write(&mut self, from: ChannelId, head: Head, body: Bytes) {
        self.due.push_back((Self::other(from), LoopbackEvent::Data(head, body)));
    }

    pub(super) fn close(&mut self, end: ChannelId, code: CloseCode) {
        self.due.push_back((Self::other(end), LoopbackEvent::Down(code)));
    }

    pub(super) fn pop(&mut self) -> Option<(ChannelId, LoopbackEvent)> {
        self.due.pop_front()
    }
}

impl StreamsCore {
    /// STR-26: delivers the queued events of all loopback channels.
    pub(super) fn deliver_loopback(&mut self, env: Env<'_>, out: &mut Outbox<Output>) {
        while let Some((channel, due)) = self.shared.loopback.pop() {
            match due {
                LoopbackEvent::Accepted => {
                    self.shared.channels.accept(self.me, channel, env.now.mono)
                }
                LoopbackEvent::Data(head, body) => {
                    let bytes = (head.len() + body.len()) as u32;
                    self.on_data(env, channel, Bytes::copy_from_slice(head.as_slice()), out);
                    self.on_data(env, channel, body, out);
                    self.on_drained(env, LoopbackChannels::other(channel), bytes, out);
                }
                LoopbackEvent::Down(code) => {
                    self.on_channel_down(env, channel, DownReason::Closed(code), out);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_end_maps_to_the_other() {
        let mut loopback = LoopbackChannels::new();
        let (one, two) = (loopback.open(), loopback.open());
        let ends = [one, LoopbackChannels::other(one), two, LoopbackChannels::other(two)];
        assert!(
            ends.iter().all(|end| is_loopback(*end)) && !is_loopback(Protocol::Stream.channel(99))
        );
        assert!(ends.iter().enumerate().all(|(at, end)| !ends[..at].contains(end)), "all differ");
        assert_eq!(LoopbackChannels::other(ends[1]), one);
    }
}
