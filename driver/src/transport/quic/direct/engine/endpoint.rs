//! A UDP socket and the QUIC endpoint that routes its packets to connections.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Wake, Waker},
    time::Instant as StdInstant,
};

use futures_util::task::AtomicWaker;
use mosaik_proto::ids::LinkId;
use quinn::{AsyncUdpSocket, ServerConfig, UdpPoller, udp};
use quinn_proto::{ConnectionHandle, EcnCodepoint, Endpoint, EndpointConfig, Transmit};

use super::{
    connection::{BULK, Conn, Sent},
    unanswered_closes::UnansweredCloses,
};
use crate::transport::quic::socket::ResilientSocket;

/// The maximum number of bytes and of system calls in one connection's turn to send.
const TURN_BYTES: usize = 120_000;
const TURN_CALLS: usize = 10;
/// The maximum number of bytes per send call, which must fit into one UDP datagram.
const CALL_BYTES: usize = 65_000;

/// Datagrams that could not be sent because the socket's buffer was full.
type BlockedSend = (Transmit, Vec<u8>);

/// One of an engine's sockets, with its endpoint and send queue.
pub(super) struct EndpointSocket {
    pub(super) endpoint: Endpoint,
    pub(super) socket: Arc<ResilientSocket>,
    pub(super) readiness: Arc<SocketWaker>,
    /// The waker that is registered with the socket. It wraps `readiness`.
    pub(super) waker: Waker,
    /// True if the next receive does not wait for the runtime to report the socket as readable.
    pub(super) is_eager: bool,
    /// Connections that are waiting for the socket to become writable.
    pub(super) waiting: Vec<LinkId>,
    room: Pin<Box<dyn UdpPoller>>,
    /// A scratch buffer for the datagrams of one send call.
    packet: Vec<u8>,
    /// Datagrams that the full socket rejected: at most one send call's worth for each connection
    /// that was sending.
    blocked: VecDeque<BlockedSend>,
    /// The link id for each of the endpoint's connection handles.
    links: Vec<Option<LinkId>>,
    closes: UnansweredCloses,
}

impl EndpointSocket {
    pub(super) fn new(
        socket: Arc<ResilientSocket>,
        config: &Arc<EndpointConfig>,
        server: &Arc<ServerConfig>,
        owner: &Arc<AtomicWaker>,
    ) -> Self {
        let whole = !socket.may_fragment();
        let readiness =
            Arc::new(SocketWaker { ready: AtomicBool::new(true), owner: Arc::clone(owner) });
        Self {
            endpoint: Endpoint::new(Arc::clone(config), Some(Arc::clone(server)), whole, None),
            room: Arc::clone(&socket).create_io_poller(),
            socket,
            waker: Arc::clone(&readiness).into(),
            readiness,
            is_eager: false,
            waiting: Vec::new(),
            packet: Vec::new(),
            blocked: VecDeque::new(),
            links: Vec::new(),
            closes: UnansweredCloses::default(),
        }
    }

    pub(super) fn is_dead(&self) -> bool {
        self.socket.is_dead()
    }

    /// Switches to a new socket, and drops the packets queued for the old one.
    pub(super) fn rebind(&mut self, socket: Arc<ResilientSocket>) {
        self.room = Arc::clone(&socket).create_io_poller();
        self.socket = socket;
        self.blocked.clear();
        self.readiness.set_ready();
    }

    // --- connections -----------------------------------------------------------------------

    pub(super) fn attach(&mut self, handle: ConnectionHandle, link: LinkId) {
        if self.links.len() <= handle.0 {
            self.links.resize(handle.0 + 1, None);
        }
        debug_assert_eq!(self.links[handle.0], None, "a handle is reused before it has drained");
        self.links[handle.0] = Some(link);
    }

    pub(super) fn link(&self, handle: ConnectionHandle) -> Option<LinkId> {
        self.links.get(handle.0).copied().flatten()
    }

    /// Passes events between a connection and the endpoint until none are left. The final event
    /// frees the connection's handle for reuse, unless its close may have to be repeated.
    pub(super) fn exchange(&mut self, conn: &mut Conn) {
        while !conn.drained
            && let Some(event) = conn.inner.poll_endpoint_events()
        {
            if event.is_drained() {
                conn.drained = true;
                self.links[conn.handle.0] = None;
                if let Some(datagram) = conn.take_unanswered_close() {
                    return self.closes.insert(&mut self.endpoint, conn.handle, event, datagram);
                }
            }
            if let Some(answer) = self.endpoint.handle_event(conn.handle, event) {
                conn.inner.handle_event(answer);
            }
        }
    }

    // --- packets ---------------------------------------------------------------------------

    /// Sends a connection's pending packets, up to the limit of one turn.
    pub(super) fn transmit(&mut self, conn: &mut Conn, now: StdInstant) -> Sent {
        if self.is_full() {
            return Sent::Full;
        }
        let sent = burst(&self.socket, conn, now, &mut self.packet);
        self.after(sent)
    }

    /// Queues the datagrams that the socket rejected during a [`burst`], and returns the outcome of
    /// the turn.
    pub(super) fn after(&mut self, burst: Result<Sent, BlockedSend>) -> Sent {
        burst.unwrap_or_else(|blocked| {
            self.blocked.push_back(blocked);
            if self.has_room() { Sent::Some } else { Sent::Full }
        })
    }

    /// Returns true while datagrams are waiting for the socket to become writable.
    pub(super) fn is_full(&self) -> bool {
        !self.blocked.is_empty()
    }

    /// Tries to send the queued datagrams, and returns true if none are left.
    pub(super) fn has_room(&mut self) -> bool {
        while let Some((transmit, contents)) = self.blocked.front() {
            let mut cx = Context::from_waker(&self.waker);
            if try_send(&self.socket, transmit, contents) {
                self.blocked.pop_front();
            } else if self.room.as_mut().poll_writable(&mut cx).is_pending() {
                return false;
            }
        }
        true
    }

    /// Responds to a packet for a connection that has drained.
    #[cold]
    pub(super) fn repeat_close(&mut self, handle: ConnectionHandle, packet: &udp::RecvMeta) {
        let Some(datagram) = self.closes.on_packet(handle) else { return };
        let transmit = Transmit {
            destination: packet.addr,
            ecn: None,
            size: datagram.len(),
            segment_size: None,
            src_ip: packet.dst_ip,
        };
        try_send(&self.socket, &transmit, datagram);
    }

    /// Sends a stateless response. It is dropped if the socket is full, because the peer
    /// retransmits.
    pub(super) fn reply(&self, transmit: &Transmit, contents: &[u8]) {
        try_send(&self.socket, transmit, contents);
    }
}

/// Encrypts and sends one turn of a connection's packets. It does not use the engine, so it can run
/// on any thread.
pub(super) fn burst(
    socket: &ResilientSocket,
    conn: &mut Conn,
    now: StdInstant,
    packet: &mut Vec<u8>,
) -> Result<Sent, BlockedSend> {
    let mtu = usize::from(conn.inner.current_mtu());
    let segments = socket.max_transmit_segments().min(CALL_BYTES / mtu);
    let mut bytes = 0;
    for _ in 0..TURN_CALLS {
        packet.clear();
        let Some(transmit) = conn.poll_transmit(now, segments, packet) else {
            return Ok(Sent::All);
        };
        if let Some(datagram) = &mut conn.close_datagram {
            datagram.clone_from(packet);
        }
        bytes += transmit.size;
        conn.busy = bytes >= BULK;
        if !try_send(socket, &transmit, packet) {
            return Err((transmit, std::mem::take(packet)));
        }
        if bytes >= TURN_BYTES {
            break;
        }
    }
    Ok(Sent::Some)
}

/// Sends datagrams on the socket. Returns false if the send would block.
fn try_send(socket: &ResilientSocket, transmit: &Transmit, contents: &[u8]) -> bool {
    let ecn = transmit.ecn.map(|ecn| match ecn {
        EcnCodepoint::Ect0 => udp::EcnCodepoint::Ect0,
        EcnCodepoint::Ect1 => udp::EcnCodepoint::Ect1,
        EcnCodepoint::Ce => udp::EcnCodepoint::Ce,
    });
    let sent = socket.try_send(&udp::Transmit {
        destination: transmit.destination,
        ecn,
        contents: &contents[..transmit.size],
        segment_size: transmit.segment_size,
        src_ip: transmit.src_ip,
    });
    !sent.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// A socket's waker. It marks the socket as ready and wakes the engine's owner.
pub(super) struct SocketWaker {
    ready: AtomicBool,
    owner: Arc<AtomicWaker>,
}

impl SocketWaker {
    /// Clears the ready flag, and returns true if it was set.
    pub(super) fn take_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire) && self.ready.swap(false, Ordering::AcqRel)
    }

    /// Marks the socket as ready without waking the owner.
    pub(super) fn set_ready(&self) {
        self.ready.store(true, Ordering::Release);
    }
}

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ready.store(true, Ordering::Release);
        self.owner.wake();
    }
}
