//! A socket with the endpoint that sorts its packets.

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

use super::conn::{BULK, Conn};
use crate::quic::socket::Tolerant;

/// Bytes that a connection sends before the next one has its turn, and system calls for them.
const TURN_BYTES: usize = 120_000;
const TURN_CALLS: usize = 10;
/// Bytes of one system call: what fits into a datagram of UDP.
const CALL_BYTES: usize = 65_000;
/// Datagrams of one system call.
const SEGMENTS: usize = 10;

/// Datagrams for which a socket had no room.
type Stuck = (Transmit, Vec<u8>);

/// A socket of an engine.
pub(super) struct Port {
    pub(super) endpoint: Endpoint,
    pub(super) socket: Arc<Tolerant>,
    pub(super) bell: Arc<Bell>,
    /// The bell, as sockets know it.
    pub(super) waker: Waker,
    /// Connections that have something to send once the socket has room.
    pub(super) waiting: Vec<LinkId>,
    room: Pin<Box<dyn UdpPoller>>,
    /// Room for the datagrams of one system call.
    packet: Vec<u8>,
    /// Datagrams that the socket did not take: of one call, or of one for each connection that sent at the same time.
    stuck: VecDeque<Stuck>,
    /// Links of the endpoint's handles.
    links: Vec<Option<LinkId>>,
}

/// The result of a connection's turn to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    /// Everything that may leave now has left.
    All,
    /// There is more, and others have their turn first.
    Some,
    /// The socket has no room.
    Full,
}

impl Port {
    pub(super) fn new(
        socket: Arc<Tolerant>,
        config: &Arc<EndpointConfig>,
        server: &Arc<ServerConfig>,
        owner: &Arc<AtomicWaker>,
    ) -> Self {
        let whole = !socket.may_fragment();
        let bell = Arc::new(Bell { rung: AtomicBool::new(true), owner: Arc::clone(owner) });
        Self {
            endpoint: Endpoint::new(Arc::clone(config), Some(Arc::clone(server)), whole, None),
            room: Arc::clone(&socket).create_io_poller(),
            socket,
            waker: Arc::clone(&bell).into(),
            bell,
            waiting: Vec::new(),
            packet: Vec::new(),
            stuck: VecDeque::new(),
            links: Vec::new(),
        }
    }

    pub(super) fn is_dead(&self) -> bool {
        self.socket.is_dead()
    }

    /// Goes on with another socket. A packet for the former one is lost.
    pub(super) fn rebind(&mut self, socket: Arc<Tolerant>) {
        self.room = Arc::clone(&socket).create_io_poller();
        self.socket = socket;
        self.stuck.clear();
        self.bell.ring_again();
    }

    // --- connections -----------------------------------------------------------------------

    pub(super) fn attach(&mut self, handle: ConnectionHandle, link: LinkId) {
        if self.links.len() <= handle.0 {
            self.links.resize(handle.0 + 1, None);
        }
        self.links[handle.0] = Some(link);
    }

    pub(super) fn link(&self, handle: ConnectionHandle) -> Option<LinkId> {
        self.links.get(handle.0).copied().flatten()
    }

    /// Passes events between a connection and the endpoint until neither has any. The last one frees the handle for others.
    pub(super) fn exchange(&mut self, conn: &mut Conn) {
        while !conn.drained
            && let Some(event) = conn.inner.poll_endpoint_events()
        {
            if event.is_drained() {
                conn.drained = true;
                self.links[conn.handle.0] = None;
            }
            if let Some(answer) = self.endpoint.handle_event(conn.handle, event) {
                conn.inner.handle_event(answer);
            }
        }
    }

    // --- packets ---------------------------------------------------------------------------

    /// Sends what a connection has to send, up to a fair share.
    pub(super) fn transmit(&mut self, conn: &mut Conn, now: StdInstant) -> Sent {
        if self.is_full() {
            return Sent::Full;
        }
        let sent = burst(&self.socket, conn, now, &mut self.packet);
        self.after(sent)
    }

    /// Keeps what the socket did not take of a [`burst`], until it has room and rings.
    pub(super) fn after(&mut self, burst: Result<Sent, Stuck>) -> Sent {
        burst.unwrap_or_else(|stuck| {
            self.stuck.push_back(stuck);
            if self.has_room() { Sent::Some } else { Sent::Full }
        })
    }

    /// True while datagrams wait for room in the socket.
    pub(super) fn is_full(&self) -> bool {
        !self.stuck.is_empty()
    }

    /// True if the socket has room, after it has taken the datagrams that waited for it.
    pub(super) fn has_room(&mut self) -> bool {
        while let Some((transmit, contents)) = self.stuck.front() {
            let mut cx = Context::from_waker(&self.waker);
            if hand_over(&self.socket, transmit, contents) {
                self.stuck.pop_front();
            } else if self.room.as_mut().poll_writable(&mut cx).is_pending() {
                return false;
            }
        }
        true
    }

    /// Sends an endpoint's answer to a packet that belongs to no connection. It is lost if the socket has no room: the other
    /// end asks again.
    pub(super) fn reply(&self, transmit: &Transmit, contents: &[u8]) {
        hand_over(&self.socket, transmit, contents);
    }
}

/// Encrypts and sends a connection's share. It needs nothing of the engine, so any thread can do it.
pub(super) fn burst(
    socket: &Tolerant,
    conn: &mut Conn,
    now: StdInstant,
    packet: &mut Vec<u8>,
) -> Result<Sent, Stuck> {
    let mtu = usize::from(conn.inner.current_mtu());
    let segments = socket.max_transmit_segments().min(SEGMENTS).min(CALL_BYTES / mtu);
    let mut bytes = 0;
    for _ in 0..TURN_CALLS {
        packet.clear();
        let Some(transmit) = conn.inner.poll_transmit(now, segments, packet) else {
            return Ok(Sent::All);
        };
        bytes += transmit.size;
        conn.busy = bytes >= BULK;
        if !hand_over(socket, &transmit, packet) {
            return Err((transmit, std::mem::take(packet)));
        }
        if bytes >= TURN_BYTES {
            break;
        }
    }
    Ok(Sent::Some)
}

/// False if the socket has no room.
fn hand_over(socket: &Tolerant, transmit: &Transmit, contents: &[u8]) -> bool {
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

/// The waker of a socket: it wakes the engine's owner and remembers which socket it was.
pub(super) struct Bell {
    rung: AtomicBool,
    owner: Arc<AtomicWaker>,
}

impl Bell {
    /// True if the socket rang since the last answer.
    pub(super) fn answer(&self) -> bool {
        self.rung.load(Ordering::Acquire) && self.rung.swap(false, Ordering::AcqRel)
    }

    /// Has the owner look again without being woken.
    pub(super) fn ring_again(&self) {
        self.rung.store(true, Ordering::Release);
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.rung.store(true, Ordering::Release);
        self.owner.wake();
    }
}
