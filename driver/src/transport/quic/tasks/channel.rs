//! The read and write halves of a channel in the task-based transport.

use std::{
    future::Future as _,
    pin::pin,
    sync::Arc,
    task::{Context, Waker},
};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    links::DownReason,
    wire::{CloseCode, Head},
};
use quinn::{ReadError, RecvStream, SendStream, WriteError};

use crate::transport::{
    ChunkRead, ChunkWrite,
    quic::{
        close_reason::{Closing, close_code, var_int},
        stream_limit::OpenChannelGuard,
    },
};

/// The maximum number of chunks per read. Each chunk is one packet, so this is about 40 KiB.
const CHUNKS: usize = 32;

/// Bodies shorter than this are copied into one buffer with their header. That is cheaper than a
/// second allocation and send queue segment, and it releases any larger buffer that the body is a
/// slice of.
const JOIN_BELOW: usize = 1024;

/// The receiving half of a channel. Dropping it before the end of the stream stops the stream with
/// [`CANCELLED`](CloseCode::CANCELLED).
#[derive(Debug)]
pub struct QuicRead {
    stream: RecvStream,
    closing: Closing,
    stopped: Option<CloseCode>,
    /// A scratch buffer for chunks, which is empty between reads.
    chunks: Box<[Bytes; CHUNKS]>,
    _open_guard: Option<Arc<OpenChannelGuard>>,
}

impl QuicRead {
    pub(super) fn new(
        stream: RecvStream,
        closing: Closing,
        open_guard: Option<Arc<OpenChannelGuard>>,
    ) -> Self {
        Self { stream, closing, stopped: None, chunks: Box::default(), _open_guard: open_guard }
    }
}

impl ChunkRead for QuicRead {
    async fn read(&mut self, into: &mut Vec<Bytes>) -> Result<bool, DownReason> {
        // After the peer has responded to a stop, quinn would report the stream as finished.
        if let Some(code) = self.stopped {
            return Err(DownReason::Local(code));
        }
        match self.stream.read_chunks(&mut self.chunks[..]).await {
            Ok(Some(count)) => {
                into.extend(self.chunks[..count].iter_mut().map(std::mem::take));
                Ok(true)
            }
            Ok(None) => Ok(false),
            Err(ReadError::Reset(code)) => Err(DownReason::Closed(close_code(code))),
            Err(ReadError::ConnectionLost(error)) => Err(self.closing.down_reason(&error)),
            Err(
                ReadError::ClosedStream
                | ReadError::IllegalOrderedRead
                | ReadError::ZeroRttRejected,
            ) => Err(ended(self.stopped)),
        }
    }

    fn stop(&mut self, code: CloseCode) {
        self.stopped.get_or_insert(code);
        // This fails only if the stream is already closed.
        let _ = self.stream.stop(var_int(code));
    }
}

impl Drop for QuicRead {
    fn drop(&mut self) {
        if self.stopped.is_none() {
            self.stop(CloseCode::CANCELLED);
        }
    }
}

/// The sending half of a channel. Dropping it before [`finish`](ChunkWrite::finish) resets the
/// stream with [`CANCELLED`](CloseCode::CANCELLED), so that truncated data does not look complete.
#[derive(Debug)]
pub struct QuicWrite {
    stream: SendStream,
    closing: Closing,
    ended: Option<CloseCode>,
    _open_guard: Option<Arc<OpenChannelGuard>>,
}

impl QuicWrite {
    pub(super) const fn new(
        stream: SendStream,
        closing: Closing,
        open_guard: Option<Arc<OpenChannelGuard>>,
    ) -> Self {
        Self { stream, closing, ended: None, _open_guard: open_guard }
    }
}

impl ChunkWrite for QuicWrite {
    /// Writes a frame. This is not cancel safe: after a dropped write, the channel can only be
    /// reset.
    async fn write(&mut self, head: Head, body: Bytes) -> Result<(), DownReason> {
        let written = if body.len() < JOIN_BELOW {
            self.stream.write_all_chunks(&mut [join(&head, body)]).await
        } else {
            let head = Bytes::copy_from_slice(head.as_slice());
            self.stream.write_all_chunks(&mut [head, body]).await
        };
        written.map_err(|error| match error {
            WriteError::Stopped(code) => DownReason::Closed(close_code(code)),
            WriteError::ConnectionLost(error) => self.closing.down_reason(&error),
            WriteError::ClosedStream | WriteError::ZeroRttRejected => ended(self.ended),
        })
    }

    /// Writes a small frame without waiting, which avoids waking a task for a single item. Returns
    /// the part that was not written.
    fn try_write(&mut self, head: Head, body: Bytes) -> (Head, Bytes) {
        if body.len() >= JOIN_BELOW {
            return (head, body);
        }
        let mut chunks = [join(&head, body)];
        {
            // No waker is needed: the caller writes the rest with `write`, which waits.
            let mut cx = Context::from_waker(Waker::noop());
            // Errors can be ignored, because the next write returns them again.
            let _ = pin!(self.stream.write_chunks(&mut chunks)).poll(&mut cx);
        }
        let [rest] = chunks;
        (Head::new(), rest)
    }

    fn finish(&mut self) {
        self.ended.get_or_insert(CloseCode::SUCCESS);
        // This fails only if the stream is already closed.
        let _ = self.stream.finish();
    }

    async fn settled(&mut self) {
        // The stream is done whether it was acknowledged, stopped or lost.
        let _ = self.stream.stopped().await;
    }

    fn reset(&mut self, code: CloseCode) {
        self.ended.get_or_insert(code);
        let _ = self.stream.reset(var_int(code));
    }
}

impl Drop for QuicWrite {
    fn drop(&mut self) {
        if self.ended.is_none() {
            self.reset(CloseCode::CANCELLED);
        }
    }
}

fn join(head: &Head, body: Bytes) -> Bytes {
    if head.is_empty() {
        return body;
    }
    let mut joined = BytesMut::with_capacity(head.len() + body.len());
    joined.extend_from_slice(head.as_slice());
    joined.extend_from_slice(&body);
    joined.freeze()
}

fn ended(by: Option<CloseCode>) -> DownReason {
    DownReason::Local(by.unwrap_or(CloseCode::UNEXPECTED))
}
