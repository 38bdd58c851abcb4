//! The table of open channels, with the connection and protocol of each.

use alloc::vec::Vec;

use bytes::{Buf as _, Bytes};

use super::{Counter, LinkLimits, Output};
use crate::{
    core::Outbox,
    ids::{ChannelId, LinkId},
    support::{
        invariants::{Check, Invariants},
        sorted::{SortedMap, SortedSet},
    },
    wire::{CloseCode, Protocol},
};

/// The first byte of a NAT traversal channel, which is then treated as [`Protocol::Control`].
const REACH: u8 = 4;

/// Returns the first byte of a channel that another core opens.
pub(super) const fn first_byte(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Control => REACH,
        other => other as u8,
    }
}

#[derive(Clone, Copy, Debug)]
struct Channel {
    link: LinkId,
    /// `None` until the first byte of an incoming channel arrives.
    protocol: Option<Protocol>,
    /// True if this is the connection's first channel, which must be the control channel.
    control: bool,
}

/// The result of looking up which protocol a channel's data belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Route {
    /// The channel is not open.
    Unknown,
    /// The first byte, which names the protocol, has not arrived.
    Waiting,
    /// The first byte is not a valid protocol for this channel.
    Invalid(LinkId),
    /// The protocol is known. `fresh` is true if the first byte has just arrived.
    Owned { link: LinkId, protocol: Protocol, fresh: bool },
}

/// The number of open channels on one connection.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    all: usize,
    /// The number of channels whose first byte has not arrived.
    unnamed: usize,
}

/// All open channels of a node.
#[derive(Debug, Default)]
pub(super) struct Channels {
    by_id: SortedMap<ChannelId, Channel>,
    by_link: SortedSet<(LinkId, ChannelId)>,
    /// The number of channels per connection, cached so that limit checks need no scan.
    counts: SortedMap<LinkId, Count>,
    /// The channels that carry calls.
    calls: SortedSet<(LinkId, ChannelId)>,
}

impl Channels {
    /// Adds a channel that we opened.
    pub(super) fn open(&mut self, link: LinkId, channel: ChannelId, protocol: Protocol) {
        let protocol = Some(protocol);
        self.insert(channel, Channel { link, protocol, control: false });
    }

    /// Adds the first channel of an incoming connection, which must be its control channel.
    pub(super) fn expect_control(&mut self, link: LinkId, channel: ChannelId) {
        self.insert(channel, Channel { link, protocol: None, control: true });
    }

    /// Adds another incoming channel, or closes it if a limit is exceeded.
    pub(super) fn accept(
        &mut self,
        link: LinkId,
        channel: ChannelId,
        limits: &LinkLimits,
        out: &mut Outbox<Output>,
    ) {
        let Count { all, unnamed } = self.counts.get(&link).copied().unwrap_or_default();
        if all >= limits.channels_per_link || unnamed >= limits.unnamed_channels_per_link {
            out.push(Output::Count(Counter::ChannelRefused));
            out.push(Output::CloseChannel { channel, code: CloseCode::BUSY });
        } else {
            self.insert(channel, Channel { link, protocol: None, control: false });
        }
    }

    /// Returns the channel's protocol, consuming its first byte from `chunk` if that has not been
    /// read yet.
    pub(super) fn name(&mut self, id: ChannelId, chunk: &mut Bytes, reach: bool) -> Route {
        let Some(channel) = self.by_id.get_mut(&id) else { return Route::Unknown };
        let link = channel.link;
        if let Some(protocol) = channel.protocol {
            return Route::Owned { link, protocol, fresh: false };
        }
        if chunk.is_empty() {
            return Route::Waiting;
        }
        let byte = chunk.get_u8();
        let further = (reach && byte == REACH).then_some(Protocol::Control);
        match Protocol::from_byte(byte).or(further) {
            Some(protocol) if (byte == Protocol::Control as u8) == channel.control => {
                channel.protocol = Some(protocol);
                self.counts.entry(link).and_modify(|count| count.unnamed -= 1);
                Route::Owned { link, protocol, fresh: true }
            }
            _ => Route::Invalid(link),
        }
    }

    /// Returns the connection and protocol of a channel whose protocol is known.
    pub(super) fn owner(&self, id: ChannelId) -> Option<(LinkId, Protocol)> {
        self.by_id.get(&id).and_then(|channel| Some((channel.link, channel.protocol?)))
    }

    /// Removes a channel and returns its connection.
    pub(super) fn close(&mut self, id: ChannelId) -> Option<LinkId> {
        let channel = self.by_id.remove(&id)?;
        self.by_link.remove(&(channel.link, id));
        self.calls.remove(&(channel.link, id));
        if let Some(count) = self.counts.get_mut(&channel.link) {
            count.all -= 1;
            count.unnamed -= usize::from(channel.protocol.is_none());
        }
        Some(channel.link)
    }

    /// Removes all channels of a connection, and returns those whose protocol was known.
    pub(super) fn close_link(&mut self, link: LinkId) -> Vec<(ChannelId, Protocol)> {
        self.counts.remove(&link);
        let ids: Vec<_> = self.of_link(link).collect();
        ids.into_iter()
            .filter_map(|id| {
                self.by_link.remove(&(link, id));
                self.calls.remove(&(link, id));
                Some((id, self.by_id.remove(&id)?.protocol?))
            })
            .collect()
    }

    /// Records that a channel carries calls.
    pub(super) fn mark_calls(&mut self, id: ChannelId) {
        if let Some(channel) = self.by_id.get(&id) {
            self.calls.insert((channel.link, id));
        }
    }

    pub(super) fn has_calls(&self, link: LinkId) -> bool {
        self.calls.range((link, ChannelId(0))..=(link, ChannelId(u64::MAX))).next().is_some()
    }

    /// Removes and returns the channels of a connection that carry no calls.
    pub(super) fn close_all_but_calls(
        &mut self,
        link: LinkId,
    ) -> Vec<(ChannelId, Option<Protocol>)> {
        let others = self.of_link(link).filter(|id| !self.calls.contains(&(link, *id)));
        let others: Vec<_> = others.map(|id| (id, self.by_id[&id].protocol)).collect();
        for (id, _) in &others {
            self.close(*id);
        }
        others
    }

    /// Returns true if the connection has no channel except its control channel.
    pub(super) fn only_control(&self, link: LinkId) -> bool {
        self.of_link(link).take(2).count() <= 1
    }

    /// Iterates over the connections that have or had channels.
    pub(super) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.counts.keys().copied()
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

impl Invariants for Channels {
    fn check_invariants(&self, check: &Check) {
        let mut counted = 0;
        for (link, count) in check.each(&self.counts) {
            let mut all = 0;
            let mut unnamed = 0;
            for id in check.each(self.of_link(*link)) {
                let channel = self.by_id.get(&id).filter(|channel| channel.link == *link);
                let Some(channel) = channel else { panic!("{id:?} is not a channel of {link:?}") };
                all += 1;
                unnamed += usize::from(channel.protocol.is_none());
            }
            assert_eq!(count.all, all, "the channels of {link:?}");
            assert_eq!(count.unnamed, unnamed, "the unnamed channels of {link:?}");
            counted += all;
        }
        assert_eq!(self.by_id.len(), counted, "channels by id");
        assert_eq!(self.by_link.len(), counted, "channels by link");
        for channel in check.each(&self.calls) {
            assert!(self.by_link.contains(channel), "the closed {channel:?} carries calls");
        }
    }
}
