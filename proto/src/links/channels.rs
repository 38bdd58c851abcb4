//! The channels of all links, with the protocol that each is for.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use bytes::{Buf as _, Bytes};

use super::{Action, Counter, LinkLimits};
use crate::{
    core::Outbox,
    ids::{ChannelId, LinkId},
    wire::{CloseCode, Protocol},
};

/// The first byte of a channel of reach, which counts as [`Protocol::Control`] from there on.
const REACH: u8 = 4;

/// The first byte of a channel that a sibling opens.
pub(super) const fn first_byte(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Control => REACH,
        other => other as u8,
    }
}

#[derive(Clone, Copy, Debug)]
struct Channel {
    link: LinkId,
    /// `None` until the first byte of a channel that the other end opened.
    protocol: Option<Protocol>,
    /// True if the first byte must name the control protocol, as on the first channel of a link.
    control: bool,
}

/// The recipient of the bytes of a channel.
#[derive(Clone, Copy, Debug)]
pub(super) enum Named {
    /// The channel is not open (any more).
    Unknown,
    /// The first byte is still missing.
    Waiting,
    /// The first byte is not one that may stand there.
    Nonsense(LinkId),
    /// The channel has an owner; `fresh` if its first byte came just now.
    Owned { link: LinkId, protocol: Protocol, fresh: bool },
}

/// How many channels a link has.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    all: usize,
    /// Channels whose first byte is missing.
    unnamed: usize,
}

/// All open channels of a node.
#[derive(Debug, Default)]
pub(super) struct Channels {
    by_id: BTreeMap<ChannelId, Channel>,
    by_link: BTreeSet<(LinkId, ChannelId)>,
    /// The number of channels per link, so that one more costs the same however many there are.
    counts: BTreeMap<LinkId, Count>,
}

impl Channels {
    /// Adds a channel that we opened.
    pub(super) fn open(&mut self, link: LinkId, channel: ChannelId, protocol: Protocol) {
        let protocol = Some(protocol);
        self.insert(channel, Channel { link, protocol, control: false });
    }

    /// Adds the first channel of a link that the other end dialled.
    pub(super) fn expect_control(&mut self, link: LinkId, channel: ChannelId) {
        self.insert(channel, Channel { link, protocol: None, control: true });
    }

    /// Adds a further channel that the other end opened, or refuses it above the limits.
    pub(super) fn accept(
        &mut self,
        link: LinkId,
        channel: ChannelId,
        limits: &LinkLimits,
        out: &mut Outbox<Action>,
    ) {
        let Count { all, unnamed } = self.counts.get(&link).copied().unwrap_or_default();
        if all >= limits.channels_per_link || unnamed >= limits.unnamed_channels_per_link {
            out.push(Action::Count(Counter::ChannelRefused));
            out.push(Action::CloseChannel { channel, code: CloseCode::BUSY });
        } else {
            self.insert(channel, Channel { link, protocol: None, control: false });
        }
    }

    /// Reads the first byte if it is still to come, and says which protocol the rest is for.
    pub(super) fn name(&mut self, id: ChannelId, chunk: &mut Bytes, reach: bool) -> Named {
        let Some(channel) = self.by_id.get_mut(&id) else { return Named::Unknown };
        let link = channel.link;
        if let Some(protocol) = channel.protocol {
            return Named::Owned { link, protocol, fresh: false };
        }
        if chunk.is_empty() {
            return Named::Waiting;
        }
        let byte = chunk.get_u8();
        let further = (reach && byte == REACH).then_some(Protocol::Control);
        match Protocol::from_byte(byte).or(further) {
            Some(protocol) if (byte == Protocol::Control as u8) == channel.control => {
                channel.protocol = Some(protocol);
                self.counts.entry(link).and_modify(|count| count.unnamed -= 1);
                Named::Owned { link, protocol, fresh: true }
            }
            _ => Named::Nonsense(link),
        }
    }

    /// The link and protocol of a channel that has its first byte.
    pub(super) fn owner(&self, id: ChannelId) -> Option<(LinkId, Protocol)> {
        self.by_id.get(&id).and_then(|channel| Some((channel.link, channel.protocol?)))
    }

    /// Forgets a channel; returns the link that it was on.
    pub(super) fn close(&mut self, id: ChannelId) -> Option<LinkId> {
        let channel = self.by_id.remove(&id)?;
        self.by_link.remove(&(channel.link, id));
        if let Some(count) = self.counts.get_mut(&channel.link) {
            count.all -= 1;
            count.unnamed -= usize::from(channel.protocol.is_none());
        }
        Some(channel.link)
    }

    /// Forgets all channels of a link; returns those that have an owner.
    pub(super) fn close_link(&mut self, link: LinkId) -> Vec<(ChannelId, Protocol)> {
        self.counts.remove(&link);
        let ids: Vec<_> = self.of_link(link).collect();
        ids.into_iter()
            .filter_map(|id| {
                self.by_link.remove(&(link, id));
                Some((id, self.by_id.remove(&id)?.protocol?))
            })
            .collect()
    }

    /// True if the link carries nothing but its control channel.
    pub(super) fn only_control(&self, link: LinkId) -> bool {
        self.of_link(link).take(2).count() <= 1
    }

    fn of_link(&self, link: LinkId) -> impl Iterator<Item = ChannelId> + '_ {
        let all = (link, ChannelId(0))..=(link, ChannelId(u64::MAX));
        self.by_link.range(all).map(|(_, id)| *id)
    }

    fn insert(&mut self, id: ChannelId, channel: Channel) {
        self.by_link.insert((channel.link, id));
        let count = self.counts.entry(channel.link).or_default();
        count.all += 1;
        count.unnamed += usize::from(channel.protocol.is_none());
        self.by_id.insert(id, channel);
    }
}
