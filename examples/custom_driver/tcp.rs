//! A transport over non-blocking TCP. It turns socket activity into events, and actions into bytes.
//!
//! **Not secure; do not copy that part.** A node relies on its driver to authenticate peers. Here
//! both ends send their ids in plain text, so an attacker can impersonate a peer, or read and modify
//! traffic. TLS with raw keys, or Noise, belongs between `socket` and `mux`, and `LinkUp` takes
//! the peer id from its handshake. TCP is also slow to detect a dead host: a real transport
//! pings a silent link and reports `DownReason::Timeout` after some seconds.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, ErrorKind},
    net::SocketAddr,
    time::Duration,
};

use bytes::Bytes;
use mio::{
    Interest, Poll, Token,
    net::{TcpListener, TcpStream},
};
use mosaik_proto::{
    Digest, PeerId,
    ids::{ChannelId, LinkId, Side},
    limits,
    links::{DialError, DownReason},
    node::Event,
    time::Instant,
    wire::CloseCode,
};

use super::mux::{Frame, MAX_PAYLOAD, Mux};

const LISTENER: Token = Token(0);
/// The timeout for a dial with its handshake, and for flushing a closed connection. The node does
/// not track connections in these states, so the driver must.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A TCP connection. It is reported to the node as a link once the peer's hello arrives.
struct Conn {
    socket: TcpStream,
    mux: Mux,
    /// The nonce in the local hello.
    number: Digest,
    /// The peer that we dialled; `None` if the other end dialled.
    dialled: Option<PeerId>,
    up: bool,
    since: Instant,
    /// The deadline for the handshake or the close to complete.
    until: Option<Instant>,
    /// True until the socket would block, because mio reports changes only.
    readable: bool,
    /// Open channels by their number on the wire.
    channels: BTreeMap<u64, ChannelId>,
}

/// All connections of a node.
pub(crate) struct Tcp {
    me: PeerId,
    poll: Poll,
    ready: mio::Events,
    listener: TcpListener,
    conns: BTreeMap<LinkId, Conn>,
    channels: BTreeMap<ChannelId, (LinkId, u64)>,
    /// The last id assigned to a link or to a channel that a peer opened. Ids are never reused.
    last_id: u64,
}

impl Tcp {
    pub(crate) fn listen(me: PeerId) -> io::Result<Self> {
        let poll = Poll::new()?;
        let mut listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let (ready, conns, channels) =
            (mio::Events::with_capacity(64), BTreeMap::new(), BTreeMap::new());
        Ok(Self { me, poll, ready, listener, conns, channels, last_id: 0 })
    }

    pub(crate) fn addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// True when all links have sent their last bytes.
    pub(crate) fn is_idle(&self) -> bool {
        self.conns.is_empty()
    }

    // --- actions from the node ------------------------------------------------------------------

    /// Connects to the first address; a real transport tries all of them.
    pub(crate) fn dial(
        &mut self,
        now: Instant,
        peer: PeerId,
        addrs: &[SocketAddr],
    ) -> Result<(), DialError> {
        let addr = addrs.first().ok_or(DialError::NoAddress)?;
        let socket = TcpStream::connect(*addr).map_err(|_| DialError::Transport)?;
        self.add(now, socket, Some(peer)).map_err(|_| DialError::Transport)
    }

    pub(crate) fn open_channel(&mut self, link: LinkId, channel: ChannelId) {
        if let Some(conn) = self.conns.get_mut(&link) {
            let wire = channel.0;
            conn.channels.insert(wire, channel);
            self.channels.insert(channel, (link, wire));
            conn.mux.queue(&Frame::Open(wire), None);
        }
    }

    pub(crate) fn write(&mut self, channel: ChannelId, mut data: Bytes) {
        let Some((link, wire)) = self.channels.get(&channel) else { return };
        let Some(conn) = self.conns.get_mut(link) else { return };
        while !data.is_empty() {
            let piece = data.split_to(data.len().min(MAX_PAYLOAD));
            conn.mux.queue(&Frame::Data(*wire, piece), Some(channel));
        }
    }

    /// Queues a close after all written data, as `SUCCESS` and `GRACEFUL_SHUTDOWN` require.
    pub(crate) fn close_channel(&mut self, channel: ChannelId, code: CloseCode) {
        let Some((link, wire)) = self.channels.remove(&channel) else { return };
        let Some(conn) = self.conns.get_mut(&link) else { return };
        conn.channels.remove(&wire);
        conn.mux.queue(&Frame::Close(wire, code), None);
    }

    /// Sends a close frame. If the peer does not then disconnect, the connection times out.
    pub(crate) fn close_link(&mut self, now: Instant, link: LinkId, code: CloseCode) {
        if let Some(conn) = self.conns.get_mut(&link) {
            conn.mux.queue(&Frame::Goodbye(code), None);
            conn.until = Some(now + TIMEOUT);
        }
    }

    // --- socket events --------------------------------------------------------------------------

    /// Waits until a socket is ready, `deadline` passes or a connection times out. Does not wait if
    /// there is unread data. Then accepts new connections.
    pub(crate) fn wait(&mut self, now: Instant, deadline: Option<Instant>) -> io::Result<()> {
        let ends = self.conns.values().filter_map(|conn| conn.until).chain(deadline);
        let busy = self.conns.values().any(|conn| conn.readable);
        let wait = if busy { Some(Duration::ZERO) } else { ends.min().map(|at| at.since(now)) };
        match self.poll.poll(&mut self.ready, wait) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
        for event in self.ready.iter().filter(|event| event.is_readable()) {
            if let Some(conn) = self.conns.get_mut(&LinkId(event.token().0 as u64)) {
                conn.readable = true;
            }
        }
        while let Ok((socket, _)) = self.listener.accept() {
            // These peers are not authenticated yet, so limit their number.
            if self.conns.len() < limits::LINKS + limits::HANDSHAKES {
                self.add(now, socket, None)?;
            }
        }
        Ok(())
    }

    /// Reads each connection once, so that a busy one cannot starve the others.
    pub(crate) fn receive(&mut self, now: Instant, events: &mut VecDeque<Event>) {
        for link in self.conns.keys().copied().collect::<Vec<_>>() {
            if let Err(reason) = self.receive_from(link, now, events) {
                self.lost(link, reason, events);
            }
        }
    }

    /// Sends waiting frames. `Drained` is reported when a socket took the bytes, not when they were
    /// queued: this is what bounds the queue.
    pub(crate) fn send(&mut self, now: Instant, events: &mut VecDeque<Event>) {
        for link in self.conns.keys().copied().collect::<Vec<_>>() {
            let Some(conn) = self.conns.get_mut(&link) else { continue };
            let drained = |channel, bytes| events.push_back(Event::Drained { channel, bytes });
            if conn.mux.send(&mut conn.socket, drained).is_err() {
                self.lost(link, DownReason::Lost, events);
            } else if conn.until.is_some_and(|until| until <= now) {
                self.lost(link, DownReason::Timeout, events);
            }
        }
    }

    fn receive_from(
        &mut self,
        link: LinkId,
        now: Instant,
        events: &mut VecDeque<Event>,
    ) -> Result<(), DownReason> {
        let Some(conn) = self.conns.get_mut(&link).filter(|conn| conn.readable) else {
            return Ok(());
        };
        conn.readable = conn.mux.receive(&mut conn.socket).map_err(|_| DownReason::Lost)?;
        while let Some(frame) = conn.mux.next_frame().map_err(|_| DownReason::Lost)? {
            events.push_back(match frame {
                Frame::Hello(peer, theirs) if !conn.up => {
                    if conn.dialled.is_some_and(|dialled| dialled != peer) {
                        return Err(DownReason::Lost); // somebody else lives there now
                    }
                    (conn.up, conn.until) = (true, None);
                    let side = if conn.dialled.is_some() { Side::Dialer } else { Side::Listener };
                    // With TLS this would be exported keying material (RFC 9266).
                    let (first, second) = (conn.number.min(theirs), conn.number.max(theirs));
                    let binding = *first.derive(second.as_bytes()).as_bytes();
                    Event::LinkUp { link, peer, side, rtt: now.since(conn.since), binding }
                }
                Frame::Open(wire) if conn.up && !conn.channels.contains_key(&wire) => {
                    self.last_id += 1;
                    let channel = ChannelId::driver(self.last_id);
                    conn.channels.insert(wire, channel);
                    self.channels.insert(channel, (link, wire));
                    Event::ChannelUp { link, channel }
                }
                Frame::Data(wire, chunk) => match conn.channels.get(&wire) {
                    Some(&channel) => Event::Data { channel, chunk },
                    None => continue, // it crossed our own close
                },
                Frame::Close(wire, code) => match conn.channels.remove(&wire) {
                    Some(channel) => {
                        self.channels.remove(&channel);
                        Event::ChannelDown { channel, reason: DownReason::Closed(code) }
                    }
                    None => continue,
                },
                Frame::Goodbye(code) => return Err(DownReason::Closed(code)),
                Frame::Hello(..) | Frame::Open(_) => return Err(DownReason::Lost),
            });
        }
        Ok(())
    }

    /// Removes a connection and its channels, and reports `LinkDown`, which implies that the
    /// channels are down. The node ignores the event if it closed the link itself.
    fn lost(&mut self, link: LinkId, reason: DownReason, events: &mut VecDeque<Event>) {
        let Some(conn) = self.conns.remove(&link) else { return };
        self.channels.retain(|_, (of, _)| *of != link);
        match conn.dialled {
            _ if conn.up => events.push_back(Event::LinkDown { link, reason }),
            Some(peer) => {
                events.push_back(Event::DialFailed { peer, reason: DialError::Transport });
            }
            None => {}
        }
    }

    /// Registers a dialled or accepted socket, and sends the local hello.
    fn add(
        &mut self,
        now: Instant,
        mut socket: TcpStream,
        dialled: Option<PeerId>,
    ) -> io::Result<()> {
        self.last_id += 1;
        let (link, token) = (LinkId(self.last_id), Token(self.last_id as usize));
        let both = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut socket, token, both)?;
        let mut mux = Mux::default();
        let number = Digest::random();
        mux.queue(&Frame::Hello(self.me, number), None);
        let (until, channels) = (Some(now + TIMEOUT), BTreeMap::new());
        let (up, since, readable) = (false, now, false);
        let conn = Conn { socket, mux, number, dialled, up, since, until, readable, channels };
        self.conns.insert(link, conn);
        Ok(())
    }
}
