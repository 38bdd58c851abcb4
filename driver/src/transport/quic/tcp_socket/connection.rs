//! One TCP connection that carries QUIC packets.

use std::{
    io,
    task::{Context, Poll, Waker, ready},
};

use bytes::{Buf as _, BytesMut};
use mosaik_proto::{
    ids::Side,
    internal::tcp::{
        PacketReader,
        expiry::{Close, Event, Expiry},
        segments::{self, Handshake, Progress},
        write_packet,
    },
    time::Instant,
};

use crate::{
    runtime::tcp::{Connecting, Stream},
    transport::quic::handshake_limit::HandshakePermit,
};

/// The bytes that may wait for the socket. Further packets are dropped, as a router would.
const QUEUE_BYTES: usize = 1024 * 1024;
/// The same limit while a connection carries no admitted link.
const STRANGER_QUEUE_BYTES: usize = 64 * 1024;
/// The maximum bytes per read.
const READ_BYTES: usize = 32 * 1024;

pub(super) struct Connection {
    socket: Socket,
    waker: Waker,
    reader: PacketReader,
    queue: BytesMut,
    /// The permit of an accepted connection, held until it carries an admitted link.
    permit: Option<HandshakePermit>,
    expiry: Expiry,
    pub(super) handshake: Handshake,
    /// True if a packet has arrived since the owner last cleared this.
    pub(super) has_delivered: bool,
    /// True if the remote host has accepted or refused this outgoing connection.
    pub(super) has_contact: bool,
}

enum Socket {
    Connecting(Connecting),
    Open(Box<dyn Stream>),
    /// The dial has failed. Packets are dropped until the next check, which limits the rate of
    /// dials.
    Failed,
}

impl Connection {
    pub(super) fn dialled(connecting: Connecting, waker: Waker) -> Self {
        Self::new(Socket::Connecting(connecting), None, waker)
    }

    pub(super) fn accepted(stream: Box<dyn Stream>, permit: HandshakePermit, waker: Waker) -> Self {
        Self::new(Socket::open(stream), Some(permit), waker)
    }

    fn new(socket: Socket, permit: Option<HandshakePermit>, waker: Waker) -> Self {
        waker.wake_by_ref();
        Self {
            socket,
            waker,
            reader: PacketReader::default(),
            queue: BytesMut::new(),
            expiry: Expiry::new(if permit.is_some() { Side::Listener } else { Side::Dialer }),
            handshake: Handshake::default(),
            permit,
            has_delivered: false,
            has_contact: false,
        }
    }

    /// Sends a packet, or queues it if the socket is full.
    pub(super) fn send(&mut self, packet: &[u8]) {
        let limit = if self.permit.is_some() { STRANGER_QUEUE_BYTES } else { QUEUE_BYTES };
        if self.queue.len() >= limit {
            return;
        }
        let is_blocked = !self.queue.is_empty();
        write_packet(packet, &mut self.queue);
        if !is_blocked && self.flush().is_err() {
            // `poll_packet` gets the error too.
            self.waker.wake_by_ref();
        }
    }

    /// Makes progress in both directions, and returns the next packet.
    pub(super) fn poll_packet(&mut self) -> Poll<io::Result<BytesMut>> {
        if let Socket::Connecting(connecting) = &mut self.socket {
            let result = ready!(connecting.as_mut().poll(&mut Context::from_waker(&self.waker)));
            let error = result.as_ref().err().map(io::Error::kind);
            self.has_contact = matches!(error, None | Some(io::ErrorKind::ConnectionRefused));
            self.socket = Socket::open(result?);
        }
        // The peer's last packets are read even if it has stopped reading.
        let flushed = self.flush();
        let Socket::Open(stream) = &mut self.socket else { return Poll::Pending };
        loop {
            if let Some(packet) = self.reader.read().map_err(io::Error::other)? {
                self.has_delivered = true;
                self.expiry.handle(Event::Packet);
                return Poll::Ready(Ok(packet));
            }
            let (buffer, cx) = (self.reader.buffer(), &mut Context::from_waker(&self.waker));
            buffer.reserve(READ_BYTES);
            match stream.poll_read(cx, buffer, READ_BYTES)? {
                Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                Poll::Ready(_) => _ = self.expiry.handle(Event::Bytes),
                Poll::Pending => {
                    return flushed.map_or_else(|it| Err(it).into(), |()| Poll::Pending);
                }
            }
        }
    }

    /// Closes the socket after an error, and returns whether to forget the connection.
    pub(super) fn fail(&mut self) -> Option<Close> {
        self.socket = Socket::Failed;
        self.expiry.handle(Event::Failed)
    }

    /// Runs a periodic check, and returns whether to close the connection.
    pub(super) fn check(&mut self, check: Event) -> Option<Close> {
        if matches!(check, Event::Check { is_in_use: true, .. }) {
            self.permit = None;
        }
        if self.queue.is_empty() {
            self.queue = BytesMut::new();
        }
        self.expiry.handle(check)
    }

    /// Returns what there is to report about the handshake, once TCP has connected.
    pub(super) fn check_handshake(
        &mut self,
        now: Instant,
        is_dialling: bool,
        awaits_admission: bool,
    ) -> Option<segments::Event> {
        let Socket::Open(_) = self.socket else { return None };
        let progress = if !self.expiry.has_worked() || awaits_admission {
            Progress::Waiting
        } else if is_dialling {
            Progress::Dialling
        } else {
            Progress::Complete
        };
        self.handshake.check(now, progress)
    }

    fn flush(&mut self) -> io::Result<()> {
        let Socket::Open(stream) = &mut self.socket else { return Ok(()) };
        let cx = &mut Context::from_waker(&self.waker);
        while !self.queue.is_empty()
            && let Poll::Ready(written) = stream.poll_write(cx, &self.queue)?
        {
            self.queue.advance(written);
        }
        Ok(())
    }
}

impl Socket {
    fn open(stream: Box<dyn Stream>) -> Self {
        if let Some(socket) = stream.socket() {
            // This fails only on a connection that has already broken.
            let _ = socket.set_tcp_nodelay(true);
        }
        Self::Open(stream)
    }
}
