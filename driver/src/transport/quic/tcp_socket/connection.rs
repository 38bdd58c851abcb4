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

use super::tokens::{TOKEN, Tokens};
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
    /// True until the first bytes of an accepted connection have shown what it carries.
    may_be_bulk: bool,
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
            may_be_bulk: permit.is_some(),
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

    /// Makes progress in both directions, and returns the next packet. A connection that begins
    /// with one of the `tokens` is passed on, and ends here with an error.
    pub(super) fn poll_packet(&mut self, tokens: &mut Tokens) -> Poll<io::Result<BytesMut>> {
        if self.may_be_bulk {
            ready!(self.poll_token(tokens))?;
        }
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

    /// TCP-38: a token may begin like a packet, so nothing is decided on a part of one. Records may
    /// follow it, and must stay in the socket.
    fn poll_token(&mut self, tokens: &mut Tokens) -> Poll<io::Result<()>> {
        let Socket::Open(stream) = &mut self.socket else { return Poll::Pending };
        let (buffer, cx) = (self.reader.buffer(), &mut Context::from_waker(&self.waker));
        while let missing @ 1.. = TOKEN - buffer.len() {
            buffer.reserve(missing);
            if ready!(stream.poll_read(cx, buffer, missing))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            self.expiry.handle(Event::Bytes);
        }
        self.may_be_bulk = false;
        if let Some(link) = tokens.redeem(buffer)
            && let Socket::Open(stream) = std::mem::replace(&mut self.socket, Socket::Failed)
        {
            _ = link.send(stream);
            return Poll::Ready(Err(io::Error::other("it carries bulk data from now on")));
        }
        Poll::Ready(Ok(()))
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

#[cfg(test)]
mod tests {
    use std::{collections::VecDeque, net::Ipv4Addr, sync::Arc};

    use futures_util::FutureExt as _;

    use super::*;
    use crate::{runtime::tcp::SockRef, transport::quic::handshake_limit::Handshakes};

    /// It is also a packet of one byte, followed by an invalid length.
    const AWAITED: [u8; TOKEN] = [0, 1, 9, 0, 0, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15];

    /// A connection on which these bytes have arrived, and are read in pieces of this size.
    struct Arrived(VecDeque<u8>, usize);

    impl Stream for Arrived {
        fn poll_read(
            &mut self,
            _: &mut Context<'_>,
            buffer: &mut BytesMut,
            limit: usize,
        ) -> Poll<io::Result<usize>> {
            let count = limit.min(self.0.len()).min(self.1);
            buffer.extend(self.0.drain(..count));
            if count == 0 { Poll::Pending } else { Poll::Ready(Ok(count)) }
        }

        fn poll_write(&mut self, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
            panic!("nothing is sent to a stranger")
        }

        fn socket(&self) -> Option<SockRef<'_>> {
            None
        }
    }

    fn accept(tokens: &mut Tokens, bytes: &[u8], piece: usize) -> Poll<Option<BytesMut>> {
        let strangers = Arc::<Handshakes>::default();
        let permit = strangers.take(Ipv4Addr::LOCALHOST.into(), true).expect("a permit");
        let stream = Box::new(Arrived(bytes.to_vec().into(), piece));
        let mut connection = Connection::accepted(stream, permit, Waker::noop().clone());
        connection.poll_packet(tokens).map(Result::ok)
    }

    #[test]
    fn tcp_38_only_the_whole_token_is_recognized_and_only_once() {
        for piece in [1, 5, 100] {
            let tokens = &mut Tokens::default();
            let mut awaited = tokens.await_token(&AWAITED);
            for at in 0..TOKEN {
                assert!(accept(tokens, &AWAITED[..at], piece).is_pending(), "{at} bytes");
                let mut wrong = AWAITED;
                wrong[at] ^= 1;
                let _ = accept(tokens, &wrong, piece);
                assert!(awaited.as_mut().now_or_never().is_none(), "byte {at}");
            }
            let bytes = [&AWAITED[..], &[42]].concat();
            assert_eq!(accept(tokens, &bytes, piece), Poll::Ready(None));
            let mut stream = awaited.now_or_never().expect("it has arrived").expect("it is open");
            let mut rest = BytesMut::new();
            let _ = stream.poll_read(&mut Context::from_waker(Waker::noop()), &mut rest, 9);
            assert_eq!(rest, [42][..], "the records are left to the link");
            assert_eq!(accept(tokens, &bytes, piece), Poll::Ready(Some([9][..].into())));
        }
    }

    #[test]
    fn tcp_38_withdrawn_tokens_do_not_accumulate() {
        let mut tokens = Tokens::default();
        drop(tokens.await_token(&AWAITED));
        let _awaited = tokens.await_token(&[1; TOKEN]);
        assert!(tokens.redeem(&AWAITED).is_none());
        assert!(tokens.redeem(&[1; TOKEN]).is_some());
    }
}
