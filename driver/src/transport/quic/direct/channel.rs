//! A channel of the polled transport: a QUIC stream and the data queued for it.

use std::{collections::VecDeque, sync::Arc};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    ids::{ChannelId, LinkId},
    internal::{
        sorted::{SortedMap, SortedSet},
        unpin_chunks,
    },
    limits,
    wire::{Head, Protocol},
};
use quinn::StreamId;

use super::{bulk::ChannelBulk, reassembly::Reader, scheduler::Share};
use crate::{sync::buffer_pool::BufferPool, transport::links::Assembler};

/// Bodies shorter than this are copied into one chunk with their header. That is cheaper than a
/// second segment in QUIC's queue, and it releases any larger buffer that the body is a slice of.
const JOIN_BELOW: usize = 1024;
/// Queued chunks are merged up to this size, because QUIC's queue is slow with many small ones.
const JOIN_BYTES: usize = 16 * 1024;

/// The channels of all links.
#[derive(Default)]
pub(super) struct Channels {
    pub(super) by_id: SortedMap<ChannelId, Channel>,
    /// The number of channels that peers have opened, from which the next id is derived.
    pub(super) accepted: u64,
    /// Channels closed for shutdown whose last data the peer has not acknowledged.
    pub(super) settling: SortedSet<ChannelId>,
    /// Links with incoming channels that have not been accepted yet.
    pub(super) opened: VecDeque<LinkId>,
    /// Links whose send queue may be able to continue.
    pub(super) writable: SortedSet<LinkId>,
    /// A scratch buffer for received chunks, which is empty between reads.
    pub(super) chunks: Vec<Bytes>,
}

/// The lifecycle state of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The channel is open in both directions.
    Open,
    /// The peer has gracefully stopped reading, but its data may still arrive.
    PeerStopped,
    /// The node has closed the channel, but some data is still queued.
    Ending,
    /// QUIC has accepted all data, but the peer has not acknowledged it yet.
    Settling,
}

/// A channel's QUIC stream, send queue and receive buffer.
pub(super) struct Channel {
    pub(super) link: LinkId,
    /// The QUIC stream, or `None` while the peer's limit prevents opening one.
    pub(super) stream: Option<StreamId>,
    pub(super) phase: Phase,
    /// Data that QUIC has not accepted yet.
    pub(super) writes: VecDeque<Bytes>,
    /// The bytes that the transport has accepted since the last report to the node.
    drained: usize,
    pub(super) share: Share,
    pub(super) reader: Reader,
    pub(super) bulk: ChannelBulk,
    /// Reassembles frames from packets. It is used only on channels that we opened, where all
    /// incoming data is framed and our own consumers limit how much is buffered.
    frames: Option<Assembler>,
    /// Received data for the node, which is empty between reads.
    ready: VecDeque<Bytes>,
}

impl Channel {
    /// Creates an outgoing channel, which has no stream yet.
    pub(super) fn opened(link: LinkId, protocol: Protocol, pool: &Arc<BufferPool>) -> Self {
        Self { frames: Some(Assembler::new(protocol, pool)), ..Self::new(link, None) }
    }

    /// Creates a channel for a stream that the peer opened.
    pub(super) fn accepted(link: LinkId, stream: StreamId) -> Self {
        Self::new(link, Some(stream))
    }

    fn new(link: LinkId, stream: Option<StreamId>) -> Self {
        Self {
            link,
            stream,
            phase: Phase::Open,
            writes: VecDeque::new(),
            drained: 0,
            share: Share::default(),
            reader: Reader::default(),
            bulk: ChannelBulk::default(),
            frames: None,
            ready: VecDeque::new(),
        }
    }

    /// Returns true until the node closes the channel or is told that it has closed.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::PeerStopped)
    }

    /// Appends a frame to the send queue.
    pub(super) fn push(&mut self, head: &Head, body: Bytes) {
        if self.phase == Phase::PeerStopped {
            return;
        }
        if self.frames.is_some() {
            self.bulk.kind.feed(head.as_slice());
            self.bulk.kind.feed(&body);
        }
        let bytes = head.len() + body.len();
        if body.len() >= JOIN_BELOW || head.is_empty() && self.writes.is_empty() {
            if !head.is_empty() {
                self.writes.push_back(Bytes::copy_from_slice(head.as_slice()));
            }
            return self.writes.push_back(body);
        }
        let last = self.writes.pop_back_if(|last| last.len() + bytes <= JOIN_BYTES);
        let mut chunk = match last.map(Bytes::try_into_mut) {
            Some(Ok(ours)) => ours,
            Some(Err(shared)) => {
                let mut copy = BytesMut::with_capacity(JOIN_BYTES);
                copy.extend_from_slice(&shared);
                copy
            }
            None => BytesMut::with_capacity(bytes),
        };
        chunk.extend_from_slice(head.as_slice());
        chunk.extend_from_slice(&body);
        self.writes.push_back(chunk.freeze());
    }

    /// Records that the transport has accepted bytes. Returns the amount to report to the node, if
    /// a report is due.
    pub(super) fn drain(&mut self, bytes: usize) -> Option<u32> {
        self.drained += bytes;
        let is_due = self.phase == Phase::Open && self.drained as u64 >= limits::DRAIN_REPORT;
        is_due.then(|| std::mem::take(&mut self.drained) as u32)
    }

    /// Consumes received chunks and returns the data to pass to the node. `last` is true at the end
    /// of the stream. The chunks are slices of buffers of at most `buffer_bytes`.
    pub(super) fn arrived(
        &mut self,
        chunks: &mut Vec<Bytes>,
        buffer_bytes: usize,
        last: bool,
    ) -> impl Iterator<Item = Bytes> {
        debug_assert!(self.ready.is_empty(), "data of an earlier read is left");
        unpin_chunks(chunks, buffer_bytes);
        match &mut self.frames {
            Some(frames) => frames.assemble(chunks, &mut self.ready),
            None => self.ready.extend(chunks.drain(..).inspect(|chunk| self.bulk.kind.feed(chunk))),
        }
        if last {
            self.ready.extend(self.frames.as_mut().and_then(Assembler::remainder));
        }
        std::iter::from_fn(|| self.ready.pop_front())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Small queued writes are merged into a few chunks, and partial sends preserve their order.
    #[test]
    fn queued_writes_are_coalesced_in_order() {
        let mut channel = Channel::opened(LinkId(1), Protocol::Stream, &Arc::default());
        let (mut expected, mut taken) = (Vec::new(), Vec::new());
        for number in 0..3_000usize {
            let body = vec![number as u8; if number % 500 == 7 { 3_000 } else { number % 40 }];
            let head = Head::new().with(&[number as u8; 5][..number % 6]);
            expected.extend_from_slice(head.as_slice());
            expected.extend_from_slice(&body);
            channel.push(&head, body.into());
            if number % 700 == 0 {
                let mut first = channel.writes.pop_front().expect("a chunk is queued");
                taken.extend_from_slice(&first.split_to(first.len() / 2));
                channel.writes.push_front(first);
            }
        }
        assert!(channel.writes.len() < 30, "{} chunks", channel.writes.len());
        taken.extend(channel.writes.iter().flatten());
        assert!(taken == expected);
    }
}
