//! The channel desk: the owners of a protocol's channels.
//!
//! A core whose peers open channels (streams, groups) has a desk for them. A channel that a peer opened is
//! a *newcomer*: its first frame has to say what it is for, within a time. The core then gives it an owner,
//! or refuses it. Channels that the core opens itself have an owner from the start.
//!
//! ```text
//! accept ─► newcomer ─► first_frame ─► Opened ─► assign ─► owner ─► end
//!               │                         └────► Close      ▲
//!               └─► overdue ─► Close                open ───┘
//! ```
//!
//! The desk closes nothing itself: the core decides what a refusal means and with which code a
//! channel ends.

use alloc::collections::BTreeMap;
use core::time::Duration;

use bytes::Bytes;

use crate::{
    ids::{ChannelId, PeerId},
    paths::DownReason,
    time::{Instant, TimerQueue},
    wire::{Frame, FrameError, FrameReader, Protocol},
};

/// The channels of one protocol. `O` is the core's type for an owner.
#[derive(Debug)]
pub(crate) struct Desk<O> {
    protocol: Protocol,
    /// The time that a newcomer has for its first frame.
    patience: Duration,
    owners: BTreeMap<ChannelId, O>,
    newcomers: BTreeMap<ChannelId, Newcomer>,
    deadlines: TimerQueue<ChannelId>,
    /// The number of channels that this node opened.
    opened: u64,
}

/// A channel that a peer opened and whose first frame is missing.
#[derive(Debug)]
struct Newcomer {
    peer: PeerId,
    reader: FrameReader,
}

/// A channel whose first frame has arrived. It is off the desk until it is
/// [assigned](Desk::assign).
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) peer: PeerId,
    pub(crate) channel: ChannelId,
    /// The first frame, which says what the channel is for.
    pub(crate) frame: Frame,
    /// The reader for the frames that follow.
    pub(crate) reader: FrameReader,
}

/// An event of a channel that came to the desk of one core and belongs to another.
#[derive(Debug)]
pub(crate) enum Forwarded {
    /// The first frame arrived.
    Opened(Opened),
    /// A later event.
    Channel(ChannelId, News),
}

/// An event of a channel, for the core that has the channels of its protocol.
#[derive(Debug)]
pub(crate) enum News {
    /// This peer opened the channel.
    Accepted(PeerId),
    /// Bytes arrived.
    Data(Bytes),
    /// The transport took this many bytes of ours.
    Drained(u32),
    /// The channel ended.
    Down(DownReason),
}

impl<O: Copy> Desk<O> {
    /// A desk without channels.
    pub(crate) const fn new(protocol: Protocol, patience: Duration) -> Self {
        Self {
            protocol,
            patience,
            owners: BTreeMap::new(),
            newcomers: BTreeMap::new(),
            deadlines: TimerQueue::new(),
            opened: 0,
        }
    }

    /// Takes a channel that a peer opened.
    pub(crate) fn accept(&mut self, peer: PeerId, channel: ChannelId, now: Instant) {
        self.newcomers.insert(channel, Newcomer { peer, reader: FrameReader::new() });
        self.deadlines.set(channel, Some(now + self.patience));
    }

    /// Reads the first frame of a newcomer. `None` if the channel is no newcomer, or if the frame
    /// is not complete: then the chunk is used up. After `Some`, the caller assigns the channel or
    /// closes it.
    pub(crate) fn first_frame(
        &mut self,
        channel: ChannelId,
        chunk: &mut Bytes,
        limit: impl Fn(u8) -> Option<u32>,
    ) -> Option<Result<Opened, FrameError>> {
        let read = self.newcomers.get_mut(&channel)?.reader.read(chunk, limit).transpose()?;
        self.deadlines.cancel(&channel);
        let Newcomer { peer, reader } = self.newcomers.remove(&channel)?;
        Some(read.map(|frame| Opened { peer, channel, frame, reader }))
    }

    /// Takes a newcomer off the desk that is overdue at `now`, the earliest first; the core closes
    /// it. `next` is the core's next timer, which goes before newcomers that are due later.
    pub(crate) fn overdue(&mut self, now: Instant, next: Option<Instant>) -> Option<ChannelId> {
        let channel = self.deadlines.pop_due(next.map_or(now, |next| next.min(now)))?;
        self.newcomers.remove(&channel);
        Some(channel)
    }

    /// The moment at which the next newcomer is [overdue](Self::overdue).
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.next()
    }

    /// Allocates the id of a channel that this node opens for `owner`.
    pub(crate) fn open(&mut self, owner: O) -> ChannelId {
        let channel = self.protocol.channel(self.opened);
        self.opened += 1;
        self.assign(channel, owner);
        channel
    }

    /// Gives a channel an owner.
    pub(crate) fn assign(&mut self, channel: ChannelId, owner: O) {
        self.owners.insert(channel, owner);
    }

    /// The owner of a channel.
    pub(crate) fn owner(&self, channel: ChannelId) -> Option<O> {
        self.owners.get(&channel).copied()
    }

    /// Notes that a channel ended, by either end. Returns its owner.
    pub(crate) fn end(&mut self, channel: ChannelId) -> Option<O> {
        let owner = self.owners.remove(&channel);
        if owner.is_none() && self.newcomers.remove(&channel).is_some() {
            self.deadlines.cancel(&channel);
        }
        owner
    }

    /// Forgets the newcomers of a peer whose link ended. Channels with an owner end one by one.
    pub(crate) fn on_disconnected(&mut self, peer: &PeerId) {
        let deadlines = &mut self.deadlines;
        self.newcomers.retain(|channel, newcomer| {
            let gone = newcomer.peer == *peer;
            if gone {
                deadlines.cancel(channel);
            }
            !gone
        });
    }

    /// The channels with an owner, in their order.
    #[cfg(test)]
    pub(crate) fn owned(&self) -> alloc::vec::Vec<ChannelId> {
        self.owners.keys().copied().collect()
    }

    /// True if no channel is known.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.owners.is_empty() && self.newcomers.is_empty() && self.deadlines.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::header;

    const PATIENCE: Duration = Duration::from_secs(5);

    fn desk() -> Desk<&'static str> {
        Desk::new(Protocol::Stream, PATIENCE)
    }

    fn peer(n: u8) -> PeerId {
        PeerId::from_bytes([n; 32])
    }

    fn limit(kind: u8) -> Option<u32> {
        (kind == 1).then_some(10)
    }

    #[test]
    fn a_newcomer_is_assigned_by_its_first_frame() {
        let (mut desk, channel) = (desk(), ChannelId::driver(1));
        desk.accept(peer(1), channel, Instant::ZERO);
        assert_eq!(desk.deadline(), Some(Instant::ZERO + PATIENCE));
        let mut half = Bytes::copy_from_slice(&header(1, 2));
        assert!(desk.first_frame(channel, &mut half, limit).is_none() && half.is_empty());
        let mut rest = Bytes::from_static(b"hi and more");
        let opened = desk.first_frame(channel, &mut rest, limit).unwrap().unwrap();
        assert_eq!(
            (opened.peer, &opened.frame.payload[..], &rest[..]),
            (peer(1), &b"hi"[..], &b" and more"[..])
        );
        assert!(desk.is_empty(), "nobody's, and not awaited any more");
        desk.assign(channel, "a consumer");
        assert!(desk.first_frame(channel, &mut rest, limit).is_none() && !rest.is_empty());
        assert_eq!(desk.owner(channel), Some("a consumer"));
        assert_eq!((desk.end(channel), desk.end(channel)), (Some("a consumer"), None));
    }

    #[test]
    fn newcomers_leave_the_desk_in_every_way() {
        let mut desk = desk();
        let all @ [nonsense, silent, ended, lost, other] = [1, 2, 3, 4, 5].map(ChannelId::driver);
        for (at, channel) in all.into_iter().enumerate() {
            let of = peer(if channel == lost { 2 } else { 1 });
            desk.accept(of, channel, Instant::from_millis(at as u64));
        }
        let mut chunk = Bytes::copy_from_slice(&header(9, 0));
        assert!(matches!(desk.first_frame(nonsense, &mut chunk, limit), Some(Err(_))));
        assert_eq!(desk.end(ended), None);
        desk.on_disconnected(&peer(2));
        let late = Instant::ZERO + PATIENCE;
        assert_eq!(
            desk.overdue(late, None),
            None,
            "the first that is left came a millisecond later"
        );
        let (late, timer) = (late + PATIENCE, Some(late + Duration::from_millis(2)));
        assert_eq!(desk.overdue(late, timer), Some(silent));
        assert_eq!(desk.overdue(late, timer), None, "the core's own timer comes first");
        assert_eq!([desk.overdue(late, None), desk.overdue(late, None)], [Some(other), None]);
        assert!(desk.is_empty());
    }

    #[test]
    fn channels_of_ours_have_an_owner_from_the_start() {
        let mut desk = desk();
        let (one, two) = (desk.open("one"), desk.open("two"));
        assert_ne!(one, two);
        assert_eq!((desk.owner(one), desk.owner(two)), (Some("one"), Some("two")));
        assert_eq!(desk.owned(), [one, two]);
    }
}
