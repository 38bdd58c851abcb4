//! The sending end of a TCP connection for bulk data.

use std::{
    io,
    task::{Context, Poll, Waker, ready},
};

use mosaik_proto::internal::tcp::bulk::Record;

use super::{cipher::Secret, socket_options};
use crate::runtime::tcp::{Connecting, Stream};

pub(super) struct Outgoing {
    socket: Socket,
    secret: Secret,
    /// Encrypted records, of which the first `written` bytes are in the socket.
    buffer: Vec<u8>,
    written: usize,
}

enum Socket {
    Connecting(Connecting),
    Open(Box<dyn Stream>),
    Failed,
}

impl Outgoing {
    pub(super) fn new(connecting: Connecting, secret: Secret) -> Self {
        let socket = Socket::Connecting(connecting);
        Self { socket, secret, buffer: Vec::new(), written: 0 }
    }

    /// Returns true once the connection is established.
    pub(super) const fn is_open(&self) -> bool {
        !matches!(self.socket, Socket::Connecting(_))
    }

    /// Encrypts a record for the next [`poll_flush`](Self::poll_flush).
    pub(super) fn push(&mut self, record: &Record) {
        if self.secret.seal(&mut self.buffer, |out| record.encode(out)).is_err() {
            self.socket = Socket::Failed;
        }
    }

    /// Is ready once the connection is established and all records are in the socket.
    pub(super) fn poll_flush(&mut self, waker: &Waker) -> Poll<io::Result<()>> {
        let cx = &mut Context::from_waker(waker);
        if let Socket::Connecting(connecting) = &mut self.socket {
            let stream = ready!(connecting.as_mut().poll(cx))?;
            socket_options::configure(&*stream);
            self.socket = Socket::Open(stream);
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
}
