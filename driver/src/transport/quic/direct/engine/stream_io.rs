//! Reading and writing streams in whole chunks.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes};
use quinn::{StreamId, VarInt};
use quinn_proto::{Chunk, Connection, FinishError, ReadError, WriteError};

/// The state of a stream after a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::transport::quic) enum ReadState {
    /// The stream is open, and more data may arrive.
    Open,
    /// The peer finished the stream, and all its data has been read.
    Finished,
    /// The peer reset the stream with this code.
    Reset(VarInt),
}

/// Appends all data that has arrived on a stream, in order. QUIC's receive windows bound the
/// amount.
pub(in crate::transport::quic) fn read(
    conn: &mut Connection,
    stream: StreamId,
    into: &mut Vec<Bytes>,
) -> ReadState {
    read_chunks(conn, stream, true, |chunk| into.push(chunk.bytes))
}

/// Passes all data that has arrived on a stream to `take`, including data behind a gap. The stream
/// cannot be read in order afterwards.
pub(in crate::transport::quic) fn read_unordered(
    conn: &mut Connection,
    stream: StreamId,
    take: impl FnMut(Chunk),
) -> ReadState {
    read_chunks(conn, stream, false, take)
}

fn read_chunks(
    conn: &mut Connection,
    stream: StreamId,
    ordered: bool,
    mut take: impl FnMut(Chunk),
) -> ReadState {
    let mut stream = conn.recv_stream(stream);
    // Reading fails only if the stream was already closed locally.
    let Ok(mut chunks) = stream.read(ordered) else { return ReadState::Open };
    let rest = loop {
        match chunks.next(usize::MAX) {
            Ok(Some(chunk)) => take(chunk),
            Ok(None) => break ReadState::Finished,
            Err(ReadError::Blocked) => break ReadState::Open,
            Err(ReadError::Reset(code)) => break ReadState::Reset(code),
        }
    };
    // The next flush sends any flow control update.
    let _ = chunks.finalize();
    rest
}

/// Writes as many bytes as the stream accepts and returns their number. It writes until it is
/// blocked, because quinn emits `Writable` only after a blocked write.
///
/// # Errors
/// Returns the peer's code if the peer has stopped the stream.
pub(in crate::transport::quic) fn write(
    conn: &mut Connection,
    stream: StreamId,
    chunks: &mut VecDeque<Bytes>,
) -> Result<usize, VarInt> {
    let mut bytes = 0;
    while !chunks.is_empty() {
        match conn.send_stream(stream).write_chunks(chunks.make_contiguous()) {
            Ok(written) => {
                chunks.drain(..written.chunks);
                bytes += written.bytes;
            }
            Err(WriteError::Blocked | WriteError::ClosedStream) => break,
            Err(WriteError::Stopped(code)) => return Err(code),
        }
    }
    Ok(bytes)
}

/// Like [`write()`], but moves at most `limit` bytes.
pub(in crate::transport::quic) fn write_at_most(
    conn: &mut Connection,
    stream: StreamId,
    chunks: &mut VecDeque<Bytes>,
    limit: usize,
) -> Result<usize, VarInt> {
    let mut bytes = 0;
    while let Some(chunk) = chunks.front_mut().filter(|_| bytes < limit) {
        let part = chunk.slice(..chunk.len().min(limit - bytes));
        match conn.send_stream(stream).write_chunks(&mut [part]) {
            Ok(written) => {
                chunk.advance(written.bytes);
                bytes += written.bytes;
                chunks.pop_front_if(|chunk| chunk.is_empty());
            }
            Err(WriteError::Blocked | WriteError::ClosedStream) => break,
            Err(WriteError::Stopped(code)) => return Err(code),
        }
    }
    Ok(bytes)
}

/// Returns true if the chunks have at most `limit` bytes.
pub(in crate::transport::quic) fn fits(chunks: &VecDeque<Bytes>, limit: usize) -> bool {
    chunks.iter().try_fold(limit, |left, chunk| left.checked_sub(chunk.len())).is_some()
}

/// Finishes a stream after its last byte. Returns false if the stream was stopped or is already
/// closed.
pub(in crate::transport::quic) fn finish(conn: &mut Connection, stream: StreamId) -> bool {
    let mut stream = conn.send_stream(stream);
    match stream.finish() {
        Ok(()) => true,
        Err(FinishError::Stopped(code)) => {
            // The stream counts against the limit on open streams until it is reset.
            let _ = stream.reset(code);
            false
        }
        Err(FinishError::ClosedStream) => false,
    }
}

/// Aborts both directions of a stream.
pub(in crate::transport::quic) fn abort(conn: &mut Connection, stream: StreamId, code: VarInt) {
    // These fail only if that direction is already closed.
    let _ = conn.recv_stream(stream).stop(code);
    let _ = conn.send_stream(stream).reset(code);
}
