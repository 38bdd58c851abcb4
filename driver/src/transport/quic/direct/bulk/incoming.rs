//! The receiving end of a TCP connection for bulk data.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::{Bytes, BytesMut};

use super::{
    cipher::{LENGTH, SEALED_MAX, Secret},
    socket_options,
};
use crate::{
    runtime::tcp::{Connecting, Stream},
    sync::buffer_pool::BufferPool,
};

/// The bytes that are read beyond the current record, and then copied to the next one's buffer.
const READ_AHEAD: usize = 512;

pub(super) struct Incoming {
    socket: Socket,
    secret: Secret,
    /// The current record. Each has its own buffer, so that a stalled consumer keeps only its own
    /// data allocated.
    buffer: BytesMut,
    pool: Arc<BufferPool>,
}

enum Socket {
    Connecting(Connecting),
    Open(Box<dyn Stream>),
}

impl Incoming {
    pub(super) fn new(connecting: Connecting, secret: Secret, pool: Arc<BufferPool>) -> Self {
        let socket = Socket::Connecting(connecting);
        Self { socket, secret, buffer: BytesMut::new(), pool }
    }

    /// Establishes the connection, then returns the next record, decrypted.
    pub(super) fn poll_record(&mut self, waker: &Waker) -> Poll<io::Result<Bytes>> {
        let cx = &mut Context::from_waker(waker);
        if let Socket::Connecting(connecting) = &mut self.socket {
            let stream = ready!(connecting.as_mut().poll(cx))?;
            socket_options::configure(&*stream);
            self.socket = Socket::Open(stream);
        }
        let Socket::Open(stream) = &mut self.socket else { return Poll::Pending };
        loop {
            let sealed = self.buffer.first_chunk().map(|it| u32::from_be_bytes(*it) as usize);
            if sealed.is_some_and(|sealed| sealed > SEALED_MAX) {
                return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
            }
            let end = LENGTH + sealed.unwrap_or(0);
            if self.buffer.len() >= end {
                let rest = BytesMut::from(&self.buffer[end..]);
                let mut record = std::mem::replace(&mut self.buffer, rest);
                record.truncate(end);
                let plain = self.secret.open(&mut record)?;
                return Poll::Ready(Ok(self.pool.freeze(record).slice(LENGTH..LENGTH + plain)));
            }
            if self.buffer.capacity() < end + READ_AHEAD {
                self.pool.grow(&mut self.buffer, end + READ_AHEAD);
            }
            let limit = end + READ_AHEAD - self.buffer.len();
            if ready!(stream.poll_read(cx, &mut self.buffer, limit))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}
