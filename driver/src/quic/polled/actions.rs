//! The node's actions on links and channels.

use bytes::Bytes;
use mosaik_proto::{
    ids::{ChannelId, LinkId, Side},
    limits,
    links::DownReason,
    node::Event,
    reach::{Request, Route, flow::Flow},
    wire::{CloseCode, Head},
};
use quinn::Dir;

use super::{
    Polled,
    channel::{Channel, Phase},
    link::{Link, Proof},
    reach::route,
};
use crate::{
    links::graceful,
    quic::{
        close::{close_code, var_int},
        engine::streams,
        handshakes::HandshakePermit,
    },
};

/// Drained bytes that are worth an event; fewer wait for more.
const DRAINED_WORTH: usize = limits::DRAIN_REPORT as usize;

impl Polled {
    /// Brings a link before the node.
    pub(super) fn link_up(
        &mut self,
        id: LinkId,
        side: Side,
        proof: &Proof,
        permit: Option<HandshakePermit>,
    ) {
        let Some(conn) = self.engine.conn(id) else { return };
        let (Proof { peer, binding }, rtt) = (*proof, conn.rtt());
        self.shared.metrics.links.opened.increment(1);
        let route = route(conn);
        let distant = matches!(route, Route::Direct { remote, .. } if !remote.ip().is_loopback());
        let flow = (distant && side == Side::Dialer).then(Flow::default);
        self.links.insert(id, Link::new(permit, flow, self.now));
        self.events.push_back(Event::Reach(Request::Arriving { link: id, peer, side, route }));
        self.events.push_back(Event::LinkUp { link: id, peer, side, rtt, binding });
    }

    /// Opens a channel. Bytes may be written to it at once, also if the other end allows no more channels yet.
    pub(crate) fn open_channel(&mut self, link: LinkId, channel: ChannelId) {
        if let Some(state) = self.links.get_mut(&link) {
            self.channels.by_id.insert(channel, Channel::opened(link));
            state.waiting.push_back(channel);
            self.open_waiting(link);
        }
    }

    /// Opens channels that wait for it, as many as the other end allows.
    pub(super) fn open_waiting(&mut self, id: LinkId) {
        while let Some(link) = self.links.get_mut(&id)
            && let Some(channel) = link.waiting.front().copied()
            && let Some(stream) = self.engine.conn(id).and_then(|c| c.streams().open(Dir::Bi))
        {
            link.waiting.pop_front();
            link.channels.insert(stream, channel);
            if let Some(state) = self.channels.by_id.get_mut(&channel) {
                state.stream = Some(stream);
            }
            self.send(channel);
        }
    }

    /// Appends bytes to a channel. The core bounds what it writes ahead.
    pub(crate) fn write(&mut self, id: ChannelId, head: &Head, body: Bytes) {
        if let Some(channel) = self.channels.by_id.get_mut(&id).filter(|channel| channel.is_open())
        {
            channel.push(head, body);
            self.send(id);
        }
    }

    /// Gives a connection the bytes of a channel that it takes, and ends the channel behind its last one.
    pub(super) fn send(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return };
        let Some(conn) = self.engine.conn(channel.link) else { return };
        let Some(stream) = channel.stream else { return };
        match streams::write(conn, stream, &mut channel.writes) {
            Ok(bytes) => {
                self.shared.metrics.links.egress.increment(bytes as u64);
                channel.drained += bytes;
            }
            Err(code) => return self.stopped(id, close_code(code)),
        }
        match channel.phase {
            Phase::Open if channel.drained >= DRAINED_WORTH => {
                let bytes = std::mem::take(&mut channel.drained) as u32;
                self.events.push_back(Event::Drained { channel: id, bytes });
            }
            Phase::Ending if channel.writes.is_empty() => {
                channel.phase = Phase::Settling;
                let waits = streams::finish(conn, stream) && self.channels.settling.contains(&id);
                if !waits {
                    self.forget_channel(id);
                }
            }
            _ => {}
        }
    }

    /// The other end reads no more of a channel.
    pub(super) fn stopped(&mut self, id: ChannelId, code: CloseCode) {
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return };
        channel.writes.clear();
        match channel.phase {
            // Its own last bytes may still be under way, and it says behind them that it has finished.
            Phase::Open if graceful(code) => channel.phase = Phase::Unheard,
            Phase::Open => {
                let reason = DownReason::Closed(code);
                self.events.push_back(Event::ChannelDown { channel: id, reason });
            }
            Phase::Unheard => {}
            Phase::Ending | Phase::Settling => {
                if let Some((conn, stream)) = self.engine.conn(channel.link).zip(channel.stream) {
                    streams::finish(conn, stream);
                }
                self.forget_channel(id);
            }
        }
    }

    /// Closes a channel. One that ends in good order is kept until the other end has everything.
    pub(crate) fn close_channel(&mut self, id: ChannelId, code: CloseCode) {
        let Some(channel) = self.channels.by_id.get_mut(&id).filter(|channel| channel.is_open())
        else {
            return;
        };
        let link = channel.link;
        let (conn, code_sent) = (self.engine.conn(link), var_int(code));
        if graceful(code) {
            channel.phase = Phase::Ending;
            if code == CloseCode::GRACEFUL_SHUTDOWN {
                self.channels.settling.insert(id);
            }
            if let Some((conn, stream)) = conn.zip(channel.stream) {
                // An error says that all was read.
                let _ = conn.recv_stream(stream).stop(code_sent);
            }
            return self.send(id);
        }
        if let Some((conn, stream)) = conn.zip(channel.stream) {
            streams::give_up(conn, stream, code_sent);
        }
        self.forget_channel(id);
    }

    /// Closes a link and all its channels.
    pub(crate) fn close_link(&mut self, id: LinkId, code: CloseCode) {
        if self.forget_link(id) {
            self.engine.close(id, self.now, code);
        }
    }

    /// The node admitted a link: it may use everything that a link has, and does not count as a stranger any more.
    pub(crate) fn admitted(&mut self, id: LinkId) {
        if let Some((link, conn)) = self.links.get_mut(&id).zip(self.engine.conn(id)) {
            link.admit(conn);
        }
    }

    /// True if the other ends have everything that was written to closed channels.
    pub(crate) fn has_settled(&self) -> bool {
        self.channels.settling.is_empty()
    }

    // --- ends ------------------------------------------------------------------------------

    /// Forgets a link with its channels. False if that was done before.
    pub(super) fn forget_link(&mut self, id: LinkId) -> bool {
        let Some(link) = self.links.remove(&id) else { return false };
        self.held.release(id);
        for channel in link.channels.values().chain(&link.waiting) {
            self.channels.by_id.remove(channel);
            self.channels.settling.remove(channel);
        }
        true
    }

    pub(super) fn forget_channel(&mut self, id: ChannelId) {
        self.channels.settling.remove(&id);
        let Some(channel) = self.channels.by_id.remove(&id) else { return };
        let Some(link) = self.links.get_mut(&channel.link) else { return };
        match channel.stream {
            Some(stream) => drop(link.channels.remove(&stream)),
            None => link.waiting.retain(|waiting| *waiting != id),
        }
    }
}
