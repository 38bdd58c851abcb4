//! A channel: a stream of QUIC, with the bytes that it has not taken.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    ids::{ChannelId, LinkId},
    wire::Head,
};
use quinn::StreamId;

use crate::links::Assembler;

/// Bytes below which head and body are copied into one chunk: that costs less than another segment in QUIC's queue, and a
/// small item does not keep alive the large buffer that it may be a part of.
const JOIN_BELOW: usize = 1024;
/// Chunks that wait are joined up to this size, because many small ones are slow in QUIC's queue.
const JOIN_BYTES: usize = 16 * 1024;

/// The channels of all links.
#[derive(Default)]
pub(super) struct Channels {
    pub(super) by_id: BTreeMap<ChannelId, Channel>,
    /// Number of channels that others opened, which is the next of their ids.
    pub(super) accepted: u64,
    /// Closed channels whose last bytes the other end has not confirmed.
    pub(super) settling: BTreeSet<ChannelId>,
    /// Links with channels that the node does not know.
    pub(super) opened: VecDeque<LinkId>,
    /// Room for chunks; empty between reads.
    pub(super) chunks: Vec<Bytes>,
}

/// The life of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Both ends use it.
    Open,
    /// The other end has stopped reading in good order, and may still have written something.
    Unheard,
    /// The node has closed it, and some of its bytes have not been taken.
    Ending,
    /// All bytes were taken, and the other end has not confirmed them.
    Settling,
}

/// A channel of a link.
pub(super) struct Channel {
    pub(super) link: LinkId,
    /// `None` while the other end allows no more channels.
    pub(super) stream: Option<StreamId>,
    pub(super) phase: Phase,
    /// Bytes that the connection has not taken.
    pub(super) writes: VecDeque<Bytes>,
    /// Bytes that it took since the node heard of it.
    pub(super) drained: usize,
    /// Joins packets to frames, on channels that we opened: there the other end's bytes are frames from the first on, and
    /// our own consumers bound how much of them is kept.
    frames: Option<Assembler>,
    /// Arrived bytes; empty between reads.
    ready: VecDeque<Bytes>,
}

impl Channel {
    /// A channel that the node opens.
    pub(super) fn opened(link: LinkId) -> Self {
        Self { frames: Some(Assembler::default()), ..Self::new(link, None) }
    }

    /// A channel that the other end opened.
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
            frames: None,
            ready: VecDeque::new(),
        }
    }

    /// True until the node closes the channel, or hears of its end.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Unheard)
    }

    /// Adds bytes behind those that wait.
    pub(super) fn push(&mut self, head: &Head, body: Bytes) {
        if self.phase == Phase::Unheard {
            return;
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

    /// Takes what was read, and returns what the node is to see of it. `last`: nothing more comes.
    pub(super) fn arrived(
        &mut self,
        chunks: &mut Vec<Bytes>,
        last: bool,
    ) -> impl Iterator<Item = Bytes> {
        match &mut self.frames {
            Some(frames) => frames.gather(chunks, &mut self.ready),
            None => self.ready.extend(chunks.drain(..)),
        }
        if last {
            self.ready.extend(self.frames.as_mut().and_then(Assembler::rest));
        }
        std::iter::from_fn(|| self.ready.pop_front())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// However much is taken in between, bytes stay in order. Small writes that wait become few chunks.
    #[test]
    fn writes_that_wait_are_joined_in_order() {
        let mut channel = Channel::opened(LinkId(1));
        let (mut expected, mut taken) = (Vec::new(), Vec::new());
        for number in 0..3_000usize {
            let body = vec![number as u8; if number % 500 == 7 { 3_000 } else { number % 40 }];
            let head = Head::new().with(&[number as u8; 5][..number % 6]);
            expected.extend_from_slice(head.as_slice());
            expected.extend_from_slice(&body);
            channel.push(&head, body.into());
            if number % 700 == 0 {
                let mut first = channel.writes.pop_front().expect("it waits");
                taken.extend_from_slice(&first.split_to(first.len() / 2));
                channel.writes.push_front(first);
            }
        }
        assert!(channel.writes.len() < 30, "{} chunks", channel.writes.len());
        taken.extend(channel.writes.iter().flatten());
        assert!(taken == expected);
    }
}
