//! The loop's side of links and channels: their events for the core, and the core's actions.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    ids::{self, ChannelId, LinkId},
    links::{Counter, DownReason, LinkLimits},
    node::Event,
    time::Instant,
    wire::{CloseCode, Head},
};

use super::{
    channel::{self, Channel},
    link,
    registry::Registry,
    slot::{self, LinkSlot},
};
use crate::{
    quic::{Polled, Sockets},
    runtime::Runtime,
    shared::Shared,
    transport::Transport,
};

/// How often the round-trip time of a link in use is read.
const RTT_EVERY: Duration = Duration::from_secs(1);

/// The links and channels that the core knows.
pub(crate) struct Side<R, T> {
    runtime: Arc<R>,
    transport: Arc<T>,
    shared: Arc<Shared>,
    registry: Arc<Registry>,
    links: BTreeMap<LinkId, Link>,
    /// Links that the core closed, until they are down.
    closing: BTreeMap<LinkId, Arc<LinkSlot>>,
    channels: BTreeMap<ChannelId, Arc<Channel>>,
    of_link: BTreeSet<(LinkId, ChannelId)>,
    /// Closed channels whose last bytes the other end has not confirmed.
    settling: BTreeMap<ChannelId, Arc<Channel>>,
    /// Links and channels of a transport that the loop drives itself; then there are none above.
    polled: Option<Box<Polled>>,
}

struct Link {
    slot: Arc<LinkSlot>,
    rtt_at: Instant,
}

/// A link at its turn.
#[derive(Debug)]
pub(crate) struct LinkTurn {
    slot: Arc<LinkSlot>,
    news: slot::News,
}

/// A channel at its turn.
#[derive(Debug)]
pub(crate) struct ChannelTurn {
    slot: Arc<Channel>,
    /// The round-trip time of its link, if a new one is due.
    rtt: Option<Duration>,
    chunks: VecDeque<Bytes>,
    drained: u32,
    ended: Option<DownReason>,
}

impl<R: Runtime, T: Transport> Side<R, T> {
    pub(crate) fn new(
        runtime: &Arc<R>,
        transport: &Arc<T>,
        sockets: Option<Sockets>,
        shared: &Arc<Shared>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            transport: Arc::clone(transport),
            shared: Arc::clone(shared),
            registry: Arc::new(Registry::new(Arc::clone(&shared.inbox))),
            links: BTreeMap::new(),
            closing: BTreeMap::new(),
            channels: BTreeMap::new(),
            of_link: BTreeSet::new(),
            settling: BTreeMap::new(),
            polled: sockets.map(|sockets| Box::new(Polled::new(sockets, shared))),
        }
    }

    /// Accepts links that others make, until the transport is closed.
    pub(crate) fn accept(&self) {
        if self.polled.is_some() {
            return;
        }
        let (runtime, registry) = (Arc::clone(&self.runtime), Arc::clone(&self.registry));
        self.runtime.spawn(link::accept(runtime, Arc::clone(&self.transport), registry));
    }

    // --- turns: each answers with events until there are none --------------------------------

    /// Begins a link's turn: it came up, opened a channel, or went down.
    pub(crate) fn link(&self, id: LinkId) -> Option<LinkTurn> {
        let known = self.links.get(&id).map(|link| &link.slot).or_else(|| self.closing.get(&id));
        let slot = known.map(Arc::clone).or_else(|| self.registry.meet(id))?;
        let news = slot.take();
        Some(LinkTurn { slot, news })
    }

    /// The next event of a link. Any of them may make the core close it.
    pub(crate) fn next_of_link(&mut self, turn: &mut LinkTurn, now: Instant) -> Option<Event> {
        let id = turn.slot.id;
        if let Some(up) = turn.news.up.take() {
            self.shared.metrics.links.opened.increment(1);
            self.links.insert(id, Link { slot: Arc::clone(&turn.slot), rtt_at: now });
            return Some(up);
        }
        while let Some(channel) = turn.news.accepted.pop_front() {
            if self.links.contains_key(&id) {
                let (link, id) = (channel.link, channel.id);
                self.of_link.insert((link, id));
                self.channels.insert(id, channel);
                return Some(Event::ChannelUp { link, channel: id });
            }
            channel.close(CloseCode::CANCELLED);
        }
        let reason = turn.news.down.take()?;
        self.drop_link(id, CloseCode::CANCELLED);
        self.closing.remove(&id);
        Some(Event::LinkDown { link: id, reason })
    }

    /// Begins a channel's turn: it has bytes, room, or ended.
    pub(crate) fn channel(&mut self, id: ChannelId, now: Instant) -> Option<ChannelTurn> {
        let Some(slot) = self.channels.get(&id).map(Arc::clone) else {
            // For a closed channel only the moment counts at which the other end has everything.
            if self.settling.get(&id).is_some_and(|slot| slot.take().settled) {
                self.settling.remove(&id);
            }
            return None;
        };
        let channel::News { chunks, drained, ended, .. } = slot.take();
        let rtt = self.sample_rtt(slot.link, now);
        Some(ChannelTurn { slot, rtt, chunks, drained, ended })
    }

    /// The next event of a channel. Any of them may make the core close it.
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
        // The other direction has no use any more.
        slot.close(match reason {
            DownReason::Finished => CloseCode::SUCCESS,
            _ => CloseCode::CANCELLED,
        });
        Some(Event::ChannelDown { channel, reason })
    }

    fn sample_rtt(&mut self, id: LinkId, now: Instant) -> Option<Duration> {
        let link = self.links.get_mut(&id).filter(|link| now.since(link.rtt_at) >= RTT_EVERY)?;
        link.rtt_at = now;
        Some(link.slot.rtt())
    }

    /// The transport, if the loop drives it itself.
    pub(crate) fn polled(&mut self) -> Option<&mut Polled> {
        self.polled.as_deref_mut()
    }

    // --- actions ---------------------------------------------------------------------------

    /// Starts a dial in the background, which ends as a link or as `DialFailed`. `known` are the
    /// addresses that others know of this peer.
    pub(crate) fn dial(
        &self,
        peer: PeerId,
        addrs: Vec<SocketAddr>,
        urgent: bool,
        known: impl FnOnce(bool) -> BTreeSet<SocketAddr> + Send + 'static,
    ) {
        self.shared.metrics.links.dials.increment(1);
        // A look into slow books does not hold the port of a node that has ended.
        let (transport, shared) = (Arc::downgrade(&self.transport), Arc::clone(&self.shared));
        let (runtime, registry) = (Arc::clone(&self.runtime), Arc::clone(&self.registry));
        let place = self.polled.as_ref().map(|polled| Arc::clone(polled.place()));
        self.runtime.spawn(async move {
            let (alone, mut all) = (addrs.is_empty(), addrs);
            let known = shared.background.ask(move || known(alone)).await;
            all.extend(known.into_iter().filter(|addr| !all.contains(addr)).collect::<Vec<_>>());
            let failed = if let Some(place) = place {
                place.dial(peer, all, urgent).err()
            } else {
                let Some(transport) = transport.upgrade() else { return };
                let dialled = transport.dial(peer, all).await;
                dialled.map(|link| link::start(&runtime, &registry, link, ids::Side::Dialer)).err()
            };
            if let Some(reason) = failed {
                shared.dial_failed(Event::DialFailed { peer, reason });
            }
        });
    }

    pub(crate) fn open_channel(&mut self, link: LinkId, channel: ChannelId) {
        if let Some(polled) = &mut self.polled {
            return polled.open_channel(link, channel);
        }
        if let Some(state) = self.links.get(&link) {
            let slot = Arc::new(Channel::new(channel, link, true));
            self.of_link.insert((link, channel));
            self.channels.insert(channel, Arc::clone(&slot));
            state.slot.open(slot);
        }
    }

    pub(crate) fn write(&mut self, channel: ChannelId, head: Head, body: Bytes) {
        if let Some(polled) = &mut self.polled {
            return polled.write(channel, &head, body);
        }
        if let Some(channel) = self.channels.get(&channel) {
            channel.write(head, body, &self.registry.inbox);
        }
    }

    /// Closes a channel. One that ends in good order is kept until the other end has everything.
    pub(crate) fn close_channel(&mut self, id: ChannelId, code: CloseCode) {
        if let Some(polled) = &mut self.polled {
            return polled.close_channel(id, code);
        }
        if let Some(channel) = self.drop_channel(id)
            && channel.close(code)
            && code == CloseCode::GRACEFUL_SHUTDOWN
        {
            self.settling.insert(id, channel);
        }
    }

    pub(crate) fn close_link(&mut self, id: LinkId, code: CloseCode) {
        if let Some(polled) = &mut self.polled {
            return polled.close_link(id, code);
        }
        if let Some(link) = self.links.get(&id) {
            link.slot.close(code);
            self.closing.insert(id, Arc::clone(&link.slot));
        }
        self.drop_link(id, code);
    }

    /// Tells the transport that the core admitted the link.
    pub(crate) fn admitted(&mut self, id: LinkId) {
        if let Some(polled) = &mut self.polled {
            return polled.admitted(id);
        }
        if let Some(link) = self.links.get(&id) {
            link.slot.admitted();
        }
    }

    /// Changes the limits on what others may make us hold.
    pub(crate) fn set_limits(&self, limits: LinkLimits) {
        self.transport.set_limits(limits);
    }

    /// Adds to a counter; `neighbors` peers are linked now.
    pub(crate) fn count(&self, counter: Counter, neighbors: usize) {
        let metrics = &self.shared.metrics.links;
        metrics.neighbors.set(neighbors as f64);
        match counter {
            Counter::Admitted => {}
            Counter::Refused(code) => {
                tracing::debug!(%code, "a link was refused");
                metrics.refused.of(&code).increment(1);
            }
            Counter::ChannelRefused => metrics.channels_refused.increment(1),
            Counter::Violation => metrics.violations.increment(1),
        }
    }

    /// Forgets a link and its channels, whose pumps end. A code that names a reason closes the
    /// channels too, because the other end may see the end of a channel first.
    fn drop_link(&mut self, link: LinkId, code: CloseCode) {
        let code = if channel::graceful(code) { CloseCode::CANCELLED } else { code };
        self.links.remove(&link);
        let all = (link, ChannelId(0))..=(link, ChannelId(u64::MAX));
        self.settling.retain(|_, channel| channel.link != link);
        let channels: Vec<_> = self.of_link.range(all).map(|(_, channel)| *channel).collect();
        for id in channels {
            let Some(channel) = self.drop_channel(id) else { continue };
            // An idle pump does not notice the end of its link.
            channel.close(code);
        }
    }

    fn drop_channel(&mut self, id: ChannelId) -> Option<Arc<Channel>> {
        let channel = self.channels.remove(&id)?;
        self.of_link.remove(&(channel.link, id));
        Some(channel)
    }

    // --- the end ---------------------------------------------------------------------------

    /// True if the other ends have everything that was written to closed channels.
    pub(crate) fn has_settled(&self) -> bool {
        self.settling.is_empty() && self.polled.as_ref().is_none_or(|polled| polled.has_settled())
    }

    /// Closes the transport. Resolves when the other ends have been told.
    pub(crate) fn close(&mut self) -> impl Future<Output = ()> + Send + 'static + use<R, T> {
        let (transport, polled) = (Arc::clone(&self.transport), self.polled.take());
        let runtime = Arc::clone(&self.runtime);
        async move {
            if let Some(polled) = polled {
                polled.leave(runtime).await;
            }
            transport.close(CloseCode::GRACEFUL_SHUTDOWN);
            transport.drained().await;
        }
    }
}
