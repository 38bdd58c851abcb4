//! The table of channel owners, which says which core gets the events of each channel.
//!
//! A channel that a core opens belongs to that core. An incoming channel belongs to the core of its
//! protocol, except that three cores share [`Protocol::Stream`]: there the first frame decides.

use bytes::Bytes;

use crate::{
    core::CoreId,
    eventual, functions,
    ids::{ChannelId, PeerId},
    limits, streams,
    support::channels::{ChannelEvent, ChannelTable, Opened},
    time::Instant,
    wire::{CloseCode, Protocol, header},
};

/// Returns the owner of a stream channel whose first frame has this kind, and that frame's size limit.
fn first_frame(kind: u8) -> Option<(CoreId, u32)> {
    let owners = [
        (CoreId::Streams, streams::first_frame_limit(kind)),
        (CoreId::Functions, functions::first_frame_limit(kind)),
        (CoreId::Eventual, eventual::first_frame_limit(kind)),
    ];
    owners.into_iter().find_map(|(owner, limit)| Some((owner, limit?)))
}

/// The owners of all open channels of a node, except the control channels.
pub(super) type Channels = ChannelTable<CoreId>;

impl Default for Channels {
    fn default() -> Self {
        Self::new(limits::SUBSCRIBE_TIMEOUT)
    }
}

impl Channels {
    /// Records a channel that a core opens, and returns its protocol.
    pub(super) fn on_open(&mut self, owner: CoreId, channel: ChannelId) -> Protocol {
        self.assign(channel, owner);
        match owner {
            CoreId::Discovery | CoreId::Reach => Protocol::Control,
            CoreId::Groups => Protocol::Group,
            CoreId::Streams | CoreId::Functions | CoreId::Eventual => Protocol::Stream,
        }
    }

    /// Records an incoming channel, and returns its owner if the protocol decides that.
    pub(super) fn on_accepted(
        &mut self,
        peer: PeerId,
        channel: ChannelId,
        protocol: Protocol,
        now: Instant,
    ) -> Option<CoreId> {
        match protocol {
            Protocol::Control => self.assign(channel, CoreId::Reach),
            Protocol::Group => self.assign(channel, CoreId::Groups),
            Protocol::Stream => self.accept(peer, channel, now),
        }
        self.owner(channel)
    }

    /// Reads from a channel that has no owner yet. Once its first frame is complete, returns the
    /// owner and the channel's events from the start, or the code with which to close it.
    pub(super) fn on_early_data(
        &mut self,
        channel: ChannelId,
        mut chunk: Bytes,
    ) -> Option<Result<(CoreId, [ChannelEvent; 2]), CloseCode>> {
        let limit = |kind| first_frame(kind).map(|(_, limit)| limit);
        let Ok(Opened { peer, frame, .. }) = self.first_frame(channel, &mut chunk, limit)? else {
            return Some(Err(CloseCode::PROTOCOL_VIOLATION));
        };
        let (owner, _) = first_frame(frame.kind)?;
        self.assign(channel, owner);
        let head = header(frame.kind, frame.payload.len() as u32);
        let data = [&head[..], &frame.payload, &chunk].concat().into();
        Some(Ok((owner, [ChannelEvent::Accepted(peer), ChannelEvent::Data(data)])))
    }
}
