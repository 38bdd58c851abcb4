//! The event loop's view of connections and channels whose I/O runs in tasks of their own.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    ids::{ChannelId, LinkId},
    internal::sorted::{SortedMap, SortedSet},
    links::DownReason,
    node::Event,
    time::Instant,
    wire::{CloseCode, Head, Protocol},
};

use crate::{
    shared::Shared,
    transport::links::{
        channel::{self, Channel},
        link_state::{self, SharedLink},
        registry::Registry,
    },
};

/// The interval at which an active connection's round-trip time is sampled.
const RTT_INTERVAL: Duration = Duration::from_secs(1);
/// The same for an idle connection.
const IDLE_RTT_INTERVAL: Duration = Duration::from_secs(10);

/// The connections (links) and channels that the protocol core knows of.
pub(crate) struct TaskLinks {
    shared: Arc<Shared>,
    registry: Arc<Registry>,
    links: SortedMap<LinkId, Link>,
    /// Connections that the core has closed and the transport has not yet reported as down.
    closing: SortedMap<LinkId, Arc<SharedLink>>,
    channels: SortedMap<ChannelId, Arc<Channel>>,
    of_link: SortedSet<(LinkId, ChannelId)>,
    /// Closed channels whose last bytes the peer has not acknowledged yet.
    settling: SortedMap<ChannelId, Arc<Channel>>,
    idle_sampled: Instant,
}

struct Link {
    slot: Arc<SharedLink>,
    rtt_at: Instant,
}

/// The pending events of one connection, during its turn in the event loop.
#[derive(Debug)]
pub(crate) struct LinkTurn {
    slot: Arc<SharedLink>,
    events: link_state::PendingEvents,
}

/// The pending events of one channel, during its turn in the event loop.
#[derive(Debug)]
pub(crate) struct ChannelTurn {
    slot: Arc<Channel>,
    /// A new sample of the connection's round-trip time, if one is due.
    rtt: Option<Duration>,
    chunks: VecDeque<Bytes>,
    drained: u32,
    ended: Option<DownReason>,
}

impl TaskLinks {
    pub(super) fn new(shared: &Arc<Shared>, registry: &Arc<Registry>) -> Self {
        Self {
            shared: Arc::clone(shared),
            registry: Arc::clone(registry),
            links: SortedMap::new(),
            closing: SortedMap::new(),
            channels: SortedMap::new(),
            of_link: SortedSet::new(),
            settling: SortedMap::new(),
            idle_sampled: Instant::ZERO,
        }
    }

    pub(super) fn has_settled(&self) -> bool {
        self.settling.is_empty()
    }

    /// Takes the pending events of a connection that was established, opened a channel or closed.
    pub(crate) fn link(&self, id: LinkId) -> Option<LinkTurn> {
        let known = self.links.get(&id).map(|link| &link.slot).or_else(|| self.closing.get(&id));
        let slot = known.map(Arc::clone).or_else(|| self.registry.take_new(id))?;
        let events = slot.take();
        Some(LinkTurn { slot, events })
    }

    /// Returns the next event of a connection. Handling any event may close the connection.
    pub(crate) fn next_of_link(&mut self, turn: &mut LinkTurn, now: Instant) -> Option<Event> {
        let id = turn.slot.id;
        if let Some(up) = turn.events.up.take() {
            self.shared.metrics.links.opened.increment(1);
            self.links.insert(id, Link { slot: Arc::clone(&turn.slot), rtt_at: now });
            return Some(up);
        }
        while let Some(channel) = turn.events.accepted.pop_front() {
            if self.links.contains_key(&id) {
                let (link, id) = (channel.link, channel.id);
                self.of_link.insert((link, id));
                self.channels.insert(id, channel);
                return Some(Event::ChannelUp { link, channel: id });
            }
            channel.close(CloseCode::CANCELLED);
        }
        let reason = turn.events.down.take()?;
        self.drop_link(id, CloseCode::CANCELLED);
        self.closing.remove(&id);
        Some(Event::LinkDown { link: id, reason })
    }

    /// Takes the pending events of a channel that received data, sent data or closed.
    pub(crate) fn channel(&mut self, id: ChannelId, now: Instant) -> Option<ChannelTurn> {
        let Some(slot) = self.channels.get(&id).map(Arc::clone) else {
            // For a closed channel, only check whether the peer has received everything.
            if self.settling.get(&id).is_some_and(|slot| slot.take().settled) {
                self.settling.remove(&id);
            }
            return None;
        };
        let channel::PendingEvents { chunks, drained, ended, .. } = slot.take();
        let rtt = self.sample_rtt(slot.link, now);
        Some(ChannelTurn { slot, rtt, chunks, drained, ended })
    }

    /// Returns the next event of a channel. Handling any event may close the channel.
    pub(crate) fn next_of_channel(&mut self, turn: &mut ChannelTurn) -> Option<Event> {
        let (link, channel) = (turn.slot.link, turn.slot.id);
        if let Some(rtt) = turn.rtt.take() {
            return Some(Event::LinkRtt { link, rtt });
        }
        if let Some(chunk) = turn.chunks.pop_front() {
            self.shared.metrics.links.ingress.increment(chunk.len() as u64);
            return Some(Event::Data { channel, chunk });
        }
        let bytes = std::mem::take(&mut turn.drained);
        if bytes > 0 {
            self.shared.metrics.links.egress.increment(u64::from(bytes));
            return Some(Event::Drained { channel, bytes });
        }
        let reason = turn.ended.take()?;
        let slot = self.drop_channel(channel)?;
        // Close the sending direction too.
        slot.close(match reason {
            DownReason::Finished => CloseCode::SUCCESS,
            _ => CloseCode::CANCELLED,
        });
        Some(Event::ChannelDown { channel, reason })
    }

    /// Returns the round-trip times of the idle connections, if they are due. This needs no timer,
    /// because an idle loop runs more often.
    pub(crate) fn sample_idle(&mut self, now: Instant) -> Vec<Event> {
        if now.since(self.idle_sampled) < IDLE_RTT_INTERVAL {
            return Vec::new();
        }
        self.idle_sampled = now;
        let idle = self.links.iter().filter(|(_, it)| now.since(it.rtt_at) >= IDLE_RTT_INTERVAL);
        idle.map(|(id, link)| Event::LinkRtt { link: *id, rtt: link.slot.rtt() }).collect()
    }

    fn sample_rtt(&mut self, id: LinkId, now: Instant) -> Option<Duration> {
        let link = self.links.get_mut(&id).filter(|link| now.since(link.rtt_at) >= RTT_INTERVAL)?;
        link.rtt_at = now;
        Some(link.slot.rtt())
    }

    pub(crate) fn open_channel(&mut self, link: LinkId, channel: ChannelId, protocol: Protocol) {
        if let Some(state) = self.links.get(&link) {
            let slot = Arc::new(Channel::new(channel, link, Some(protocol)));
            self.of_link.insert((link, channel));
            self.channels.insert(channel, Arc::clone(&slot));
            state.slot.open(slot);
        }
    }

    pub(crate) fn write(&mut self, channel: ChannelId, head: Head, body: Bytes) {
        if let Some(channel) = self.channels.get(&channel) {
            channel.write(head, body);
        }
    }

    /// Closes a channel. After a graceful shutdown it is tracked until the peer has received
    /// everything.
    pub(crate) fn close_channel(&mut self, id: ChannelId, code: CloseCode) {
        if let Some(channel) = self.drop_channel(id)
            && channel.close(code)
            && code == CloseCode::GRACEFUL_SHUTDOWN
        {
            self.settling.insert(id, channel);
        }
    }

    pub(crate) fn close_link(&mut self, id: LinkId, code: CloseCode) {
        if let Some(link) = self.links.get(&id) {
            link.slot.close(code);
            self.closing.insert(id, Arc::clone(&link.slot));
        }
        self.drop_link(id, code);
    }

    /// Tells the transport that the core admitted the link.
    pub(crate) fn admitted(&mut self, id: LinkId) {
        if let Some(link) = self.links.get(&id) {
            link.slot.admitted();
        }
    }

    /// Removes a connection and closes its channels. An error code is passed to the channels too,
    /// because the peer may see a channel close first.
    fn drop_link(&mut self, link: LinkId, code: CloseCode) {
        let code = if channel::graceful(code) { CloseCode::CANCELLED } else { code };
        self.links.remove(&link);
        let all = (link, ChannelId(0))..=(link, ChannelId(u64::MAX));
        self.settling.retain(|_, channel| channel.link != link);
        let channels: Vec<_> = self.of_link.range(all).map(|(_, channel)| *channel).collect();
        for id in channels {
            let Some(channel) = self.drop_channel(id) else { continue };
            // An idle read or write task does not notice that its connection has closed.
            channel.close(code);
        }
    }

    fn drop_channel(&mut self, id: ChannelId) -> Option<Arc<Channel>> {
        let channel = self.channels.remove(&id)?;
        self.of_link.remove(&(channel.link, id));
        Some(channel)
    }
}

/// Ends the tasks of all channels. An idle one does not notice that its connection has closed.
impl Drop for TaskLinks {
    fn drop(&mut self) {
        self.registry.end();
        let links = self.links.values().map(|link| &link.slot);
        links.chain(self.closing.values()).for_each(|slot| slot.abandon());
        self.channels.values().for_each(|channel| _ = channel.close(CloseCode::CANCELLED));
    }
}
