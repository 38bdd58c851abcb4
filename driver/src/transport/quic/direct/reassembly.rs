//! Puts the data of a QUIC stream in order on long paths.
//!
//! quinn closes a connection once a stream has 1,024 gaps. A window of thousands of packets gets
//! that many when a queue on the path overflows. Channels on long paths therefore read their stream
//! unordered, and keep the data behind a lost packet here. That data is deducted from the link's
//! receive window, so flow control still bounds it.

use std::collections::BTreeMap;

use bytes::Bytes;
use mosaik_proto::internal::invariants::{Check, Invariants};
use quinn::StreamId;
use quinn_proto::Connection;

use super::{
    engine::stream_io::{self, ReadState},
    flow_windows::ReceiveWindow,
};

/// The size up to which adjacent data is joined into one run.
const RUN_BYTES: usize = 64 * 1024;

/// The number of runs that a stream may buffer however short they are, as in quinn.
const FREE_RUNS: u64 = 1024;

/// The buffered bytes that allow one more run. It keeps the bookkeeping smaller than the data.
const BYTES_PER_RUN: u64 = 256;

/// Reads one stream, and returns its data in order.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// True once the stream is read unordered.
    unordered: bool,
    /// The offset of the first byte that has not been delivered.
    next: u64,
    /// Runs of data beyond `next`, by their offset. They do not overlap.
    runs: BTreeMap<u64, Vec<u8>>,
    buffered: u64,
}

impl Reader {
    /// Appends all data that can be delivered in order to `ready`, which must be empty.
    pub(super) fn read(
        &mut self,
        conn: &mut Connection,
        stream: StreamId,
        window: &mut ReceiveWindow,
        ready: &mut Vec<Bytes>,
    ) -> ReadState {
        debug_assert!(ready.is_empty(), "chunks of an earlier read are left");
        if !self.unordered {
            let state = stream_io::read(conn, stream, ready);
            self.next += ready.iter().map(Bytes::len).sum::<usize>() as u64;
            // Switching right after a read leaves no delivered data in quinn to return again.
            self.unordered = window.needs_reassembly(conn);
            if !self.unordered || state != ReadState::Open {
                return state;
            }
        }
        let before = self.buffered;
        let insert = |chunk: quinn_proto::Chunk| self.insert(chunk.offset, chunk.bytes, ready);
        let state = stream_io::read_unordered(conn, stream, insert);
        window.on_reordered(conn, before, self.buffered);
        state
    }

    /// Adds a chunk, and appends all data that is now in order to `ready`. quinn returns each byte
    /// only once, so chunks never overlap.
    fn insert(&mut self, offset: u64, chunk: Bytes, ready: &mut Vec<Bytes>) {
        debug_assert!(offset >= self.next, "offset {offset} was already delivered");
        if offset != self.next {
            return self.buffer(offset, &chunk);
        }
        self.next += chunk.len() as u64;
        ready.push(chunk);
        while let Some(run) = self.runs.remove(&self.next) {
            self.next += run.len() as u64;
            self.buffered -= run.len() as u64;
            ready.push(run.into());
        }
    }

    /// Returns the number of bytes that wait for a lost packet.
    pub(super) const fn buffered(&self) -> u64 {
        self.buffered
    }

    /// Returns true if the data has more gaps than packet loss can explain.
    pub(super) fn is_too_fragmented(&self) -> bool {
        self.runs.len() as u64 > FREE_RUNS + self.buffered / BYTES_PER_RUN
    }

    /// Copies the chunk, because a slice would keep a whole batch of packets allocated.
    fn buffer(&mut self, offset: u64, chunk: &[u8]) {
        self.buffered += chunk.len() as u64;
        match self.runs.range_mut(..offset).next_back() {
            Some((start, run))
                if start + run.len() as u64 == offset && run.len() + chunk.len() <= RUN_BYTES =>
            {
                run.extend_from_slice(chunk);
            }
            _ => drop(self.runs.insert(offset, chunk.to_vec())),
        }
    }
}

impl Invariants for Reader {
    fn check_invariants(&self, check: &Check) {
        let mut end = self.next + 1;
        let mut buffered = 0;
        for (offset, run) in check.each(&self.runs) {
            assert!(*offset >= end, "the run at {offset} overlaps, or was not delivered");
            end = offset + run.len() as u64;
            buffered += run.len() as u64;
        }
        assert_eq!(self.buffered, buffered, "the bytes that wait for a lost packet");
    }
}

#[cfg(test)]
mod tests {
    use mosaik_proto::rng::Rng;

    use super::*;

    #[test]
    fn any_order_of_arrival_yields_the_stream() {
        for seed in 0..50 {
            let mut rng = Rng::new([seed; 32]);
            let data: Bytes = (0..300_000u32).map(|at| (at % 251) as u8).collect();
            let (mut packets, mut at) = (Vec::new(), 100);
            while at < data.len() {
                let end = data.len().min(at + 1 + rng.below(1_400) as usize);
                let delay = if rng.below(50) < u64::from(seed) { rng.below(300_000) } else { 0 };
                packets.push((at as u64 + delay, at, data.slice(at..end)));
                at = end;
            }
            packets.sort();
            let (mut stream, mut ready, mut received) =
                (Reader { next: 100, ..Reader::default() }, Vec::new(), 0);
            for (_, offset, chunk) in packets {
                received += chunk.len();
                stream.insert(offset as u64, chunk, &mut ready);
                let delivered: usize = ready.iter().map(Bytes::len).sum();
                assert_eq!(stream.buffered(), (received - delivered) as u64, "seed {seed}");
            }
            assert!(ready.concat() == data[100..], "seed {seed}");
        }
    }

    #[test]
    fn lost_packets_are_tolerated_but_scattered_bytes_are_not() {
        let fragmented = |size: usize, stride: u64| {
            let mut stream = Reader::default();
            for n in 1..20_000 {
                stream.insert(n * stride, vec![0; size].into(), &mut Vec::new());
            }
            stream.is_too_fragmented()
        };
        assert!(!fragmented(1_100, 2_200), "every second packet is lost");
        assert!(!fragmented(10, 10), "small messages wait behind one lost packet");
        assert!(fragmented(1, 2));
    }
}
