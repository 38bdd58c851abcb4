//! The socket of one DHT lookup and of the write that follows it.
//!
//! Lookups are short and rare, so the socket is polled, which needs no thread and no reactor.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    sync::{LazyLock, Mutex},
    time::Duration,
};

use mosaik_proto::{
    Core, Outbox,
    internal::books::dht::rpc::{Env, Event, Pacer, Packet},
    time::Instant,
};

use crate::sync::watch::lock;

/// The size limit of a response.
const PACKET_BYTES: usize = 2_048;
/// The maximum packets that one poll reads.
const PACKETS_PER_POLL: usize = 64;

/// DHT nodes limit the packets of an IP address, so all nodes of the process share the pacer.
static PACER: Mutex<Pacer> = Mutex::new(Pacer::idle());
/// The origin of the pacer's clock. Each runtime may have another.
static EPOCH: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);

pub(super) struct Socket {
    socket: UdpSocket,
    /// The error of the latest attempt to send, such as a missing route.
    pub(super) send_error: Option<io::Error>,
}

impl Socket {
    pub(super) fn open() -> io::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, send_error: None })
    }

    /// Passes the received packets to a core, and sends its requests. Returns the time until the
    /// next poll, or `None` if the core has finished.
    pub(super) fn poll<C>(&mut self, core: &mut C) -> Option<Duration>
    where
        C: for<'a> Core<Env<'a> = Env<'a>, Event = Event, Action = Packet>,
    {
        let now = Instant::ZERO + EPOCH.elapsed();
        let mut out = Outbox::new();
        let mut handle = |event| core.handle(Env { now, pacer: &lock(&PACER) }, event, &mut out);
        let mut buffer = [0; PACKET_BYTES];
        for _ in 0..PACKETS_PER_POLL {
            match self.socket.recv_from(&mut buffer) {
                Ok((length, SocketAddr::V4(node))) => {
                    handle(Event::Received(Packet { node, bytes: buffer[..length].into() }));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // Windows reports here that an earlier packet has met a closed port.
                _ => {}
            }
        }
        handle(Event::Polled);
        for packet in out.drain() {
            self.send_error = self.socket.send_to(&packet.bytes, packet.node).err();
        }
        core.deadline().map(|at| at.since(now))
    }
}
