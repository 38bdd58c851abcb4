//! The sending end of a TCP connection for bulk data, and the listener that precedes it.

use std::{
    collections::VecDeque,
    io,
    task::{Context, Poll, Waker, ready},
};

use bytes::BytesMut;
use mosaik_proto::internal::tcp::bulk::Record;

use super::cipher::{self, Secret, TOKEN};
use crate::runtime::{
    descriptors,
    tcp::{Listener, Stream},
};

/// The accepted connections that may wait for their token. A further one displaces the oldest.
const CANDIDATES: usize = 8;

pub(super) struct Outgoing {
    socket: Socket,
    secret: Secret,
    /// Encrypted records, of which the first `written` bytes are in the socket.
    buffer: Vec<u8>,
    written: usize,
}

enum Socket {
    /// A listener, and its connections with the part of a token that each has sent.
    Listening(Box<dyn Listener>, VecDeque<(Box<dyn Stream>, BytesMut)>),
    Open(Box<dyn Stream>),
    Failed,
}

impl Outgoing {
    pub(super) fn new(listener: Box<dyn Listener>, secret: Secret) -> Self {
        let socket = Socket::Listening(listener, VecDeque::new());
        Self { socket, secret, buffer: Vec::new(), written: 0 }
    }

    /// Returns true once the invited peer has connected.
    pub(super) const fn is_open(&self) -> bool {
        !matches!(self.socket, Socket::Listening(..))
    }

    /// Encrypts a record for the next [`poll_flush`](Self::poll_flush).
    pub(super) fn push(&mut self, record: &Record) {
        if self.secret.seal(&mut self.buffer, |out| record.encode(out)).is_err() {
            self.socket = Socket::Failed;
        }
    }

    /// Is ready once the invited peer has connected and all records are in the socket.
    pub(super) fn poll_flush(&mut self, waker: &Waker) -> Poll<io::Result<()>> {
        let cx = &mut Context::from_waker(waker);
        if !self.is_open() {
            self.socket = Socket::Open(ready!(self.poll_invited(cx))?);
        }
        let Socket::Open(stream) = &mut self.socket else {
            return Poll::Ready(Err(io::Error::other("a record could not be encrypted")));
        };
        while self.written < self.buffer.len() {
            self.written += ready!(stream.poll_write(cx, &self.buffer[self.written..]))?;
        }
        self.buffer.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }

    /// Returns the connection that sends the token. The others get nothing (TCP-13).
    fn poll_invited(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Box<dyn Stream>>> {
        let Socket::Listening(listener, candidates) = &mut self.socket else {
            return Poll::Pending;
        };
        if let Poll::Ready((stream, _)) = listener.poll_accept(cx)? {
            if descriptors::admits(&*stream) {
                cipher::configure(&*stream);
                candidates.push_back((stream, BytesMut::with_capacity(TOKEN)));
            }
            cx.waker().wake_by_ref();
        }
        for _ in 0..candidates.len() {
            let Some((mut stream, mut token)) = candidates.pop_front() else { break };
            let missing = TOKEN - token.len();
            match stream.poll_read(cx, &mut token, missing) {
                Poll::Ready(Ok(_)) if self.secret.is_token(&token) => {
                    return Poll::Ready(Ok(stream));
                }
                Poll::Ready(Ok(1..)) if token.len() < TOKEN => cx.waker().wake_by_ref(),
                Poll::Ready(_) => continue,
                Poll::Pending => {}
            }
            candidates.push_back((stream, token));
        }
        candidates.drain(..candidates.len().saturating_sub(CANDIDATES));
        Poll::Pending
    }
}
