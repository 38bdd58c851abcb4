//! Multiplexes channels over one TCP connection, with framing and send and receive buffers.
//!
//! ```text
//! kind u8 | channel u64 | length u32 | payload      integers big-endian
//! ```
//!
//! The end that opens a channel names it by its own id. Core ids are even, so the lowest bit can
//! tell whose id it is: 0 if the sender of the frame opened the channel, 1 if the receiver did. The
//! `wire` number of a channel at one end is `wire ^ 1` at the other; the ends need not agree on
//! anything.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Read, Write},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use mosaik_proto::{Digest, PeerId, ids::ChannelId, limits, wire::CloseCode};

const HEADER: usize = 13;
/// The maximum payload of a frame. Splitting larger writes reports `Drained` as often as the node
/// expects, and rejecting larger frames bounds the receive buffer.
pub(crate) const MAX_PAYLOAD: usize = limits::DRAIN_REPORT as usize;
/// The maximum number of queued frames. The node limits unsent bytes per channel, so only a peer
/// that keeps opening channels without reading can reach this limit.
const MAX_QUEUED_FRAMES: usize = 1 << 18;

/// A frame of the multiplexing protocol.
pub(crate) enum Frame {
    /// The first frame from each end: its peer id, which is not authenticated, and a nonce.
    Hello(PeerId, Digest),
    Open(u64),
    Data(u64, Bytes),
    Close(u64, CloseCode),
    /// Closes the connection with this code.
    Goodbye(CloseCode),
}

/// The send and receive buffers of one connection.
#[derive(Default)]
pub(crate) struct Mux {
    input: BytesMut,
    /// Whole frames, each with the channel and bytes to report as drained once the socket has taken
    /// it.
    output: VecDeque<(Bytes, Option<(ChannelId, u32)>)>,
}

impl Mux {
    /// Queues a frame. If `channel` is set, its bytes are reported as drained once they are sent.
    pub(crate) fn queue(&mut self, frame: &Frame, channel: Option<ChannelId>) {
        let (kind, wire, payload) = match frame {
            Frame::Hello(peer, number) => {
                (0, 0, [*peer.as_bytes(), *number.as_bytes()].concat().into())
            }
            Frame::Open(wire) => (1, *wire, Bytes::new()),
            Frame::Data(wire, data) => (2, *wire, data.clone()),
            Frame::Close(wire, code) => (3, *wire, code.code().to_be_bytes().to_vec().into()),
            Frame::Goodbye(code) => (4, 0, code.code().to_be_bytes().to_vec().into()),
        };
        let mut bytes = BytesMut::with_capacity(HEADER + payload.len());
        bytes.put_u8(kind);
        bytes.put_u64(wire);
        bytes.put_u32(payload.len() as u32);
        bytes.put(&*payload); // a copy; `write_vectored` would spare it
        let drains = channel.map(|channel| (channel, payload.len() as u32));
        self.output.push_back((bytes.freeze(), drains));
    }

    /// Sends until nothing is left or the socket would block. `drained` gets the bytes that the
    /// socket took: reporting queued bytes would leave the queue without a bound.
    pub(crate) fn send(
        &mut self,
        socket: &mut impl Write,
        mut drained: impl FnMut(ChannelId, u32),
    ) -> io::Result<()> {
        while let Some((frame, drains)) = self.output.front_mut() {
            match socket.write(frame) {
                Ok(count) => frame.advance(count),
                Err(error) if would_block(&error) && self.output.len() <= MAX_QUEUED_FRAMES => {
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
            if frame.is_empty() {
                if let Some((channel, bytes)) = *drains {
                    drained(channel, bytes);
                }
                self.output.pop_front();
            }
        }
        Ok(())
    }

    /// Reads from the socket once. Returns false if it would block.
    pub(crate) fn receive(&mut self, socket: &mut impl Read) -> io::Result<bool> {
        let mut bytes = [0; 2 * MAX_PAYLOAD];
        match socket.read(&mut bytes) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => {
                self.input.extend_from_slice(&bytes[..count]);
                Ok(true)
            }
            Err(error) if would_block(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Parses the next complete frame, with the channel id translated to this end's numbering. An
    /// invalid frame is an error, which closes the link.
    pub(crate) fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        let Some(mut header) = self.input.get(..HEADER) else { return Ok(None) };
        let (kind, wire) = (header.get_u8(), header.get_u64() ^ 1);
        let length = header.get_u32() as usize;
        if length > MAX_PAYLOAD {
            return Err(ErrorKind::InvalidData.into());
        }
        if self.input.len() < HEADER + length {
            return Ok(None);
        }
        self.input.advance(HEADER);
        let mut payload = self.input.split_to(length).freeze();
        Ok(Some(match (kind, length) {
            (0, 64) => {
                let (mut key, mut number) = ([0; 32], [0; 32]);
                payload.copy_to_slice(&mut key);
                payload.copy_to_slice(&mut number);
                Frame::Hello(PeerId::from_bytes(key), Digest::from_bytes(number))
            }
            (1, 0) if wire & 1 == 1 => Frame::Open(wire),
            (2, _) => Frame::Data(wire, payload),
            (3, 4) => Frame::Close(wire, payload.get_u32().into()),
            (4, 4) => Frame::Goodbye(payload.get_u32().into()),
            _ => return Err(ErrorKind::InvalidData.into()),
        }))
    }
}

/// True if the call can be tried again later. Some systems report a connection in progress as not
/// connected.
fn would_block(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected)
}
