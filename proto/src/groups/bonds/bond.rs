//! The state of the bond with one member, including its channels.

use alloc::string::String;
use core::time::Duration;

use bytes::Bytes;

use super::{
    frames::{self, Announcement, Class, Frame, Open},
    health::Health,
    key::{End, Prover},
};
use crate::{
    groups::context::Cx,
    ids::ChannelId,
    schema::layout::history::LayoutHistory,
    support::meter::Meter,
    time::Instant,
    wire::{CloseCode, FrameReader, Head},
};

/// One channel of a bond, with its frame reader and the size of its send queue.
#[derive(Debug)]
pub(super) struct Channel {
    pub(in crate::groups) channel: ChannelId,
    pub(in crate::groups) reader: FrameReader,
    /// Bytes written to the channel that the transport has not yet accepted.
    pub(in crate::groups) undrained: u64,
}

impl Channel {
    pub(in crate::groups) fn new(channel: ChannelId, reader: FrameReader) -> Self {
        Self { channel, reader, undrained: 0 }
    }

    /// Returns a sink that writes to the channel and counts the queued bytes.
    fn sink<'a>(&'a mut self, cx: &'a mut Cx<'_>) -> impl FnMut(Head, Bytes) + 'a {
        |head, body| {
            self.undrained += (head.len() + body.len()) as u64;
            cx.write(self.channel, head, body);
        }
    }

    pub(in crate::groups) fn put_open(&mut self, open: &Open, sealed: &[u8], cx: &mut Cx<'_>) {
        let mut scratch = core::mem::take(&mut cx.shared.scratch);
        frames::put_open(open, sealed, &mut scratch, &mut self.sink(cx));
        cx.shared.scratch = scratch;
    }

    /// Writes a frame that the bond handles itself, and whose payload is encoded already.
    pub(super) fn put(&mut self, kind: u8, payload: &[u8], cx: &mut Cx<'_>) {
        frames::put(kind, payload, Bytes::new(), &mut self.sink(cx));
    }

    pub(in crate::groups) fn put_frame(&mut self, frame: &Frame, heard: u32, cx: &mut Cx<'_>) {
        let mut scratch = core::mem::take(&mut cx.shared.scratch);
        frames::put_frame(frame, heard, &mut scratch, &mut self.sink(cx));
        cx.shared.scratch = scratch;
    }
}

/// The phases of a bond's handshake.
///
/// | phase | next phase |
/// |---|---|
/// | `Opening` | `Up` when the acceptor's announcement arrives; `READY` is then sent |
/// | `Answered` | `Up` when the opener sends `READY` or opens a request channel |
/// | `Up` | closed on request, on disconnect, or when the peer fails the admission checks |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// This node opened the channel and waits for the acceptor's announcement.
    Opening,
    /// This node accepted the channel and replied, and waits for the opener's `READY`.
    Answered,
    /// Both sides have accepted each other.
    Up,
}

/// Identifies one of a bond's channels by its class and direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ChannelKey {
    pub(in crate::groups) class: Class,
    /// True if the peer opened the channel.
    pub(in crate::groups) accepted: bool,
}

/// Announcement counters of a bond. Each Raft frame carries the sender's count of received
/// announcements, which reveals stale frames.
#[derive(Debug)]
pub(super) struct AnnouncementCounts {
    /// The number of announcements received from the peer.
    pub(super) heard: u32,
    /// The number of announcements sent to the peer.
    pub(super) announced: u32,
    /// The number of the last sent announcement that changed our lineage or replica id.
    pub(super) moved: u32,
}

/// The bond with one member, established or still in its handshake.
#[derive(Debug)]
pub(in crate::groups) struct Bond {
    pub(super) phase: Phase,
    /// Whether this node opened or accepted the bond.
    pub(in crate::groups) end: End,
    /// The serial number of the bond's `OPEN`.
    pub(in crate::groups) serial: u64,
    /// Computes proofs for the group id that both sides use on this bond.
    pub(in crate::groups) prover: Prover,
    /// The TLS channel binding of the underlying connection.
    pub(in crate::groups) binding: [u8; 32],
    pub(super) main: Channel,
    /// Measures the rate at which the transport drains `main`.
    pub(super) drain_rate: Meter,
    /// The request channels, indexed by class (commands, snapshots) and then by opener (this node,
    /// the peer).
    requests: [[Option<Channel>; 2]; 2],
    /// The peer's last announcement; `None` only while opening.
    pub(in crate::groups) theirs: Option<Announcement>,
    /// The heartbeat interval that the peer uses as leader, if it has sent one.
    pub(in crate::groups) heartbeat: Option<Duration>,
    /// True if the peer may write without a vote.
    pub(super) writes: bool,
    /// True if the peer announced earlier on this bond that it can vote.
    pub(super) could_vote: bool,
    /// When data last arrived on any of the channels.
    pub(super) last_data: Instant,
    /// The reason why the peer's schema is incompatible with ours.
    pub(super) mismatch: Option<String>,
    /// The layouts of the peer's commands, until they are compared.
    pub(super) layouts: Option<LayoutHistory>,
    /// True if the peer was sent the layouts of our commands.
    pub(super) has_our_layouts: bool,
    pub(super) count: AnnouncementCounts,
    pub(super) health: Health,
    pub(in crate::groups) since: Instant,
}

impl Bond {
    pub(in crate::groups) fn new(
        phase: Phase,
        serial: u64,
        prover: Prover,
        binding: [u8; 32],
        main: Channel,
        since: Instant,
    ) -> Self {
        let end = if phase == Phase::Opening { End::Opener } else { End::Acceptor };
        Self {
            phase,
            end,
            serial,
            prover,
            binding,
            main,
            drain_rate: Meter::default(),
            requests: [[None, None], [None, None]],
            theirs: None,
            heartbeat: None,
            writes: false,
            could_vote: false,
            last_data: since,
            health: Health::default(),
            mismatch: None,
            layouts: None,
            has_our_layouts: false,
            // Each side begins by sending its announcement.
            count: AnnouncementCounts { heard: 0, announced: 1, moved: 1 },
            since,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.phase == Phase::Up
    }

    /// GRP-22, GRP-62: returns true if the peer may write.
    pub(super) fn may_write(&self) -> bool {
        self.writes || self.theirs.as_ref().is_some_and(|announced| announced.can_vote)
    }

    /// Returns when data last arrived, if the bond is up and the peer has been a writer on it. One
    /// that returned as a reader cannot remove the entries of its earlier process itself.
    pub(super) fn heard_as_writer_at(&self) -> Option<Instant> {
        (self.is_up() && (self.may_write() || self.could_vote)).then_some(self.last_data)
    }

    /// Iterates over the bond's open channels.
    pub(super) fn channels(&self) -> impl Iterator<Item = ChannelId> {
        let requests = self.requests.iter().flatten().flatten();
        requests.chain([&self.main]).map(|state| state.channel)
    }

    /// Returns the role of a channel in this bond, or `None` if it is not one of this bond's
    /// channels.
    pub(super) fn which(&self, channel: ChannelId) -> Option<ChannelKey> {
        if self.main.channel == channel {
            return Some(ChannelKey { class: Class::Bond, accepted: self.end == End::Acceptor });
        }
        for class in [Class::Commands, Class::Snapshot] {
            for accepted in [false, true] {
                let which = ChannelKey { class, accepted };
                if self
                    .channel_state(which)
                    .is_some_and(|channel_state| channel_state.channel == channel)
                {
                    return Some(which);
                }
            }
        }
        None
    }

    pub(super) fn slot(&mut self, which: ChannelKey) -> Option<&mut Option<Channel>> {
        let of_class = match which.class {
            Class::Bond => return None,
            Class::Commands => &mut self.requests[0],
            Class::Snapshot => &mut self.requests[1],
        };
        Some(&mut of_class[usize::from(which.accepted)])
    }

    pub(super) fn channel_state(&self, which: ChannelKey) -> Option<&Channel> {
        let of_class = match which.class {
            Class::Bond => return Some(&self.main),
            Class::Commands => &self.requests[0],
            Class::Snapshot => &self.requests[1],
        };
        of_class[usize::from(which.accepted)].as_ref()
    }

    pub(super) fn channel_state_mut(&mut self, which: ChannelKey) -> Option<&mut Channel> {
        if which.class == Class::Bond {
            return Some(&mut self.main);
        }
        self.slot(which)?.as_mut()
    }

    /// Closes all channels of the bond.
    pub(in crate::groups) fn close(self, code: CloseCode, cx: &mut Cx<'_>) {
        let requests = self.requests.into_iter().flatten().flatten();
        for channel_state in requests {
            cx.close(channel_state.channel, code);
        }
        cx.close(self.main.channel, code);
    }
}
