//! The bond with one member, and the channels to it.

use alloc::string::String;
use core::time::Duration;

use bytes::Bytes;

use super::{
    frames::{self, Announcement, Class, Frame, Open},
    key::{End, Prover},
};
use crate::{
    groups::context::Cx,
    ids::ChannelId,
    time::Instant,
    wire::{CloseCode, FrameReader, Head},
};

/// A channel, and what is under way on it.
#[derive(Debug)]
pub(super) struct Lane {
    pub(in crate::groups) channel: ChannelId,
    pub(in crate::groups) reader: FrameReader,
    /// Bytes written and not drained.
    pub(in crate::groups) debt: u64,
}

impl Lane {
    pub(in crate::groups) fn new(channel: ChannelId, reader: FrameReader) -> Self {
        Self { channel, reader, debt: 0 }
    }

    /// A sink that writes to the channel and counts the bytes.
    fn sink<'a>(&'a mut self, cx: &'a mut Cx<'_>) -> impl FnMut(Head, Bytes) + 'a {
        |head, body| {
            self.debt += (head.len() + body.len()) as u64;
            cx.write(self.channel, head, body);
        }
    }

    pub(in crate::groups) fn put_open(&mut self, open: &Open, sealed: &[u8], cx: &mut Cx<'_>) {
        let mut scratch = core::mem::take(&mut cx.shared.scratch);
        frames::put_open(open, sealed, &mut scratch, &mut self.sink(cx));
        cx.shared.scratch = scratch;
    }

    pub(super) fn put_announce(&mut self, sealed: &[u8], cx: &mut Cx<'_>) {
        frames::put_announce(sealed, &mut self.sink(cx));
    }

    pub(in crate::groups) fn put_ready(&mut self, cx: &mut Cx<'_>) {
        frames::put_ready(&mut self.sink(cx));
    }

    pub(super) fn put_schema(&mut self, schema: &[u8], cx: &mut Cx<'_>) {
        frames::put_schema(schema, &mut self.sink(cx));
    }

    pub(super) fn put_heartbeat(&mut self, heartbeat: Duration, cx: &mut Cx<'_>) {
        frames::put_heartbeat(heartbeat, &mut self.sink(cx));
    }

    pub(in crate::groups) fn put_frame(&mut self, frame: &Frame, heard: u32, cx: &mut Cx<'_>) {
        let mut scratch = core::mem::take(&mut cx.shared.scratch);
        frames::put_frame(frame, heard, &mut scratch, &mut self.sink(cx));
        cx.shared.scratch = scratch;
    }
}

/// Phases of a bond's handshake.
///
/// | phase | left by |
/// |---|---|
/// | `Opening` | the acceptor's announcement: `Up`, and `READY` is sent |
/// | `Answered` | the opener's `READY`, or a further channel of it: `Up` |
/// | `Up` | close, link lost, entry or tickets no longer fit |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// We opened, and wait for the acceptor's announcement.
    Opening,
    /// We accepted and answered; the opener has not said yet that it takes our announcement.
    Answered,
    /// Both ends accept each other.
    Up,
}

/// The name of one of a bond's channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Which {
    pub(in crate::groups) class: Class,
    /// True if the peer opened the channel.
    pub(in crate::groups) accepted: bool,
}

/// Counts of the announcements on a bond's channel: a frame says how many its sender had heard.
#[derive(Debug, Default)]
pub(super) struct Count {
    /// Announcements of the peer that came.
    pub(super) heard: u32,
    /// Announcements of ours that were sent.
    pub(super) said: u32,
    /// The number of our announcement with which our lineage or seat last changed.
    pub(super) moved: u32,
}

/// A bond, or the attempt to have one.
#[derive(Debug)]
pub(in crate::groups) struct Bond {
    pub(super) phase: Phase,
    /// Our end of the bond.
    pub(in crate::groups) end: End,
    /// The serial number of the bond's `OPEN`.
    pub(in crate::groups) serial: u64,
    /// Proofs under the group's id that both ends use here.
    pub(in crate::groups) prover: Prover,
    /// The binding of the bond's link.
    pub(in crate::groups) binding: [u8; 32],
    pub(super) main: Lane,
    /// Channels for commands and for snapshots, each by the end that opened it: we, the peer.
    further: [[Option<Lane>; 2]; 2],
    /// The peer's last announcement; `None` only while opening.
    pub(in crate::groups) theirs: Option<Announcement>,
    /// The peer's heartbeat interval when it leads, if it told that.
    pub(in crate::groups) heartbeat: Option<Duration>,
    /// True if the peer may write without a vote.
    pub(super) writes: bool,
    /// True if an earlier announcement of the peer on this bond was a voting writer's.
    pub(super) could_vote: bool,
    /// When data arrived last, on any channel.
    pub(super) last_data: Instant,
    /// The reason why the peer's schema is incompatible with ours.
    pub(super) mismatch: Option<String>,
    pub(super) count: Count,
    pub(in crate::groups) since: Instant,
}

impl Bond {
    pub(in crate::groups) fn new(
        phase: Phase,
        serial: u64,
        prover: Prover,
        binding: [u8; 32],
        main: Lane,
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
            further: [[None, None], [None, None]],
            theirs: None,
            heartbeat: None,
            writes: false,
            could_vote: false,
            last_data: since,
            mismatch: None,
            count: Count::default(),
            since,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.phase == Phase::Up
    }

    /// The role of a channel in this bond; `None` if it belongs to another.
    pub(super) fn which(&self, channel: ChannelId) -> Option<Which> {
        if self.main.channel == channel {
            return Some(Which { class: Class::Bond, accepted: self.end == End::Acceptor });
        }
        for class in [Class::Commands, Class::Snapshot] {
            for accepted in [false, true] {
                let which = Which { class, accepted };
                if self.lane(which).is_some_and(|lane| lane.channel == channel) {
                    return Some(which);
                }
            }
        }
        None
    }

    pub(super) fn slot(&mut self, which: Which) -> Option<&mut Option<Lane>> {
        let of_class = match which.class {
            Class::Bond => return None,
            Class::Commands => &mut self.further[0],
            Class::Snapshot => &mut self.further[1],
        };
        Some(&mut of_class[usize::from(which.accepted)])
    }

    pub(super) fn lane(&self, which: Which) -> Option<&Lane> {
        let of_class = match which.class {
            Class::Bond => return Some(&self.main),
            Class::Commands => &self.further[0],
            Class::Snapshot => &self.further[1],
        };
        of_class[usize::from(which.accepted)].as_ref()
    }

    pub(super) fn lane_mut(&mut self, which: Which) -> Option<&mut Lane> {
        if which.class == Class::Bond {
            return Some(&mut self.main);
        }
        self.slot(which)?.as_mut()
    }

    /// Ends all channels of the bond.
    pub(in crate::groups) fn close(self, code: CloseCode, cx: &mut Cx<'_>) {
        let further = self.further.into_iter().flatten().flatten();
        for lane in further {
            cx.close(lane.channel, code);
        }
        cx.close(self.main.channel, code);
    }
}
