//! The node's actions on links and channels.

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    ids::{ChannelId, LinkId, Side},
    internal::Flow,
    links::{DownReason, KeepAlive},
    node::Event,
    reach::{Request, Route},
    wire::{CloseCode, Head, Protocol},
};
use quinn::Dir;

use super::{
    PolledDriver,
    channel::{Channel, Phase},
    flow_id::without_label,
    link::{HandshakeResult, Link},
    nat_traversal::route,
    scheduler::State,
};
use crate::transport::{
    links::graceful,
    quic::{close_reason::var_int, direct::engine::stream_io, handshake_limit::HandshakePermit},
};

impl PolledDriver {
    /// Registers an established connection as a link and reports it to the node.
    pub(super) fn link_up(
        &mut self,
        id: LinkId,
        side: Side,
        handshake: &HandshakeResult,
        permit: Option<HandshakePermit>,
    ) {
        let Some(conn) = self.engine.conn(id) else { return };
        let (HandshakeResult { peer, binding }, rtt) = (*handshake, conn.rtt());
        self.shared.metrics.links.opened.increment(1);
        let route = route(conn);
        let distant = matches!(route, Route::Direct { remote, .. } if !remote.ip().is_loopback());
        let tcp = self.engine.tcp_remote(id).map(without_label);
        let flow = match side {
            Side::Dialer if tcp.is_some() => Some(Flow::over_tcp()),
            Side::Dialer if distant => Some(Flow::default()),
            _ => None,
        };
        if side == Side::Dialer {
            self.engine.start_watchdog(id);
        }
        let mut link = Link::new(side, permit, flow, self.now);
        link.source = self.local.source_for(route);
        self.links.insert(id, link);
        let is_separate = self.engine.port_of(id).is_some_and(|port| self.flows.has_port(port));
        self.events.push_back(Event::Reach(match tcp {
            Some(remote) => Request::ArrivingOverTcp { link: id, peer, side, remote },
            None if is_separate => Request::ArrivingInSeparateFlow { link: id, peer, route },
            None => Request::Arriving { link: id, peer, side, route },
        }));
        self.events.push_back(Event::LinkUp { link: id, peer, side, rtt, binding });
    }

    /// Cancels the running dials for a link to this peer, and reports no failure.
    pub(crate) fn abandon_dials(&mut self, peer: PeerId) {
        self.dials.abandon(peer, &mut self.engine, self.now);
    }

    /// Opens a channel. It can be written to immediately, even if the peer's channel limit is
    /// reached.
    pub(crate) fn open_channel(&mut self, link: LinkId, channel: ChannelId, protocol: Protocol) {
        if let Some(state) = self.links.get_mut(&link) {
            let opened = Channel::opened(link, protocol, &self.shared.buffers);
            self.channels.by_id.insert(channel, opened);
            state.waiting.push_back(channel);
            self.open_waiting(link);
        }
    }

    /// Opens QUIC streams for waiting channels, up to the peer's limit.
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

    /// Queues a frame on a channel. The protocol core limits how much it writes ahead.
    pub(crate) fn write(&mut self, id: ChannelId, head: &Head, body: Bytes) {
        if let Some(channel) = self.channels.by_id.get_mut(&id).filter(|channel| channel.is_open())
        {
            channel.push(head, body);
            self.engine.expect_response(channel.link, self.now);
            self.send(id);
        }
    }

    /// Handles the peer's request to stop sending on a channel.
    pub(super) fn stopped(&mut self, id: ChannelId, code: CloseCode) {
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return };
        channel.writes.clear();
        // QUIC reports no more room for this stream, so nothing may wait for that.
        self.channels.writable.insert(channel.link);
        if channel.share.state == State::Blocked {
            channel.share.state = State::Idle;
        }
        match channel.phase {
            // The peer's last data may still be in flight, so wait for it to finish the stream.
            Phase::Open if graceful(code) => channel.phase = Phase::PeerStopped,
            Phase::Open => {
                let reason = DownReason::Closed(code);
                self.events.push_back(Event::ChannelDown { channel: id, reason });
            }
            Phase::PeerStopped => {}
            Phase::Ending | Phase::Settling => {
                if let Some((conn, stream)) = self.engine.conn(channel.link).zip(channel.stream) {
                    stream_io::finish(conn, stream);
                }
                self.forget_channel(id);
            }
        }
    }

    /// Closes a channel. On a graceful close, its queued data is still sent.
    pub(crate) fn close_channel(&mut self, id: ChannelId, code: CloseCode) {
        let Some(channel) = self.channels.by_id.get_mut(&id).filter(|channel| channel.is_open())
        else {
            return;
        };
        let link = channel.link;
        if self.links.get(&link).is_some_and(Link::has_waiting_record) {
            self.bulk.readable.insert(link);
        }
        let (conn, code_sent) = (self.engine.conn(link), var_int(code));
        if graceful(code) {
            channel.phase = Phase::Ending;
            if code == CloseCode::GRACEFUL_SHUTDOWN {
                self.channels.settling.insert(id);
            }
            if let Some((conn, stream)) = conn.zip(channel.stream) {
                // This fails only if the stream was already read to its end.
                let _ = conn.recv_stream(stream).stop(code_sent);
            }
            return self.send(id);
        }
        if let Some((conn, stream)) = conn.zip(channel.stream) {
            stream_io::abort(conn, stream, code_sent);
        }
        self.forget_channel(id);
    }

    /// Closes a link and all its channels.
    pub(crate) fn close_link(&mut self, id: LinkId, code: CloseCode) {
        if self.forget_link(id) {
            self.engine.close(id, self.now, code);
        }
    }

    /// Closes a link on the transport's own initiative, and tells the node.
    pub(super) fn close_for(&mut self, id: LinkId, code: CloseCode) {
        self.close_bulk(id);
        self.engine.close(id, self.now, code);
        self.events.push_back(Event::LinkDown { link: id, reason: DownReason::Closed(code) });
    }

    pub(crate) fn set_keep_alive(&mut self, id: LinkId, mode: KeepAlive) {
        self.engine.set_keep_alive(id, mode);
    }

    pub(crate) fn probe(&mut self, id: LinkId) {
        self.engine.probe(id);
    }

    /// Lifts the pre-admission limits of a link and releases its handshake permit.
    pub(crate) fn admitted(&mut self, id: LinkId) {
        let link = self.links.get_mut(&id).filter(|link| !link.is_admitted());
        if let Some((link, conn)) = link.zip(self.engine.conn(id)) {
            link.admit(conn);
            self.admit_bulk(id);
        }
    }

    /// Returns true if peers have acknowledged all data on the channels closed for shutdown.
    pub(crate) fn has_settled(&self) -> bool {
        self.channels.settling.is_empty()
    }

    // --- cleanup ---------------------------------------------------------------------------

    /// Removes a link and its channels. Returns false if it was already removed.
    pub(super) fn forget_link(&mut self, id: LinkId) -> bool {
        let Some(link) = self.links.remove(&id) else { return false };
        self.faults.on_link_down(id);
        self.close_bulk(id);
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
        if channel.reader.buffered() > 0
            && let Some(conn) = self.engine.conn(channel.link)
        {
            link.receive_window.on_reordered(conn, channel.reader.buffered(), 0);
        }
        if channel.share.state == State::Queued {
            // This may be the only stream for which QUIC would report room.
            self.channels.writable.insert(channel.link);
        }
        match channel.stream {
            Some(stream) => drop(link.channels.remove(&stream)),
            None => link.waiting.retain(|waiting| *waiting != id),
        }
    }
}
