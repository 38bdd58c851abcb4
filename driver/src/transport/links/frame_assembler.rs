//! Reassembles packets into complete frames, so that the core can parse them without copying.

use std::{collections::VecDeque, sync::Arc};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    limits,
    wire::{HEADER_LEN, Protocol},
};

use crate::sync::buffer_pool::{BufferPool, POOLED_BYTES};

/// The size of the largest frame that is reassembled here. The core reassembles larger ones.
const FRAME_MAX: usize = limits::ITEM_BYTES + 2 * limits::BATCH_BYTES as usize;
/// Reads for which an incomplete frame of a group is held back. On a slow link a frame can take
/// seconds, and a follower that sees no bytes for that long suspects its leader.
const GROUP_READS: u32 = 4;

/// Collects the bytes of a channel into buffers that start at a frame boundary.
///
/// Packets are copied once here, so the core's reader need not copy them, and each step of the core
/// sees a frame instead of a packet. Only the chunk boundaries change, which is harmless (WIRE-02).
/// The assembler waits only for frames no longer than one it has already received. A longer frame
/// is passed on immediately (WIRE-03), so memory use is bounded by what the peer has really sent.
/// Between frames it holds no memory.
#[derive(Debug, Default)]
pub(crate) struct Assembler {
    open: BytesMut,
    scanner: FrameScanner,
    pool: Arc<BufferPool>,
    /// The reads after which an incomplete frame is passed on as it arrives; `None` for no limit.
    max_reads: Option<u32>,
    /// The reads since bytes were last passed on.
    reads: u32,
}

/// Tracks the frame boundaries in a channel's byte stream.
#[derive(Debug, Default)]
struct FrameScanner {
    /// The offset of the first incomplete frame; beyond the buffer while a long frame is passed
    /// through.
    at: usize,
    /// The length of the longest frame received so far, up to [`FRAME_MAX`].
    largest: usize,
    /// The length of the last scanned frame, which counts towards `largest` once later bytes
    /// arrive.
    passing: usize,
}

impl Assembler {
    /// Creates an assembler for a channel of this protocol.
    pub(crate) fn new(protocol: Protocol, pool: &Arc<BufferPool>) -> Self {
        match protocol {
            // A log keeps its frames for long, so they would return to the pool when nobody needs them.
            Protocol::Group => Self { max_reads: Some(GROUP_READS), ..Self::default() },
            _ => Self { pool: Arc::clone(pool), ..Self::default() },
        }
    }

    /// Moves packets to `out`, holding back a trailing incomplete frame.
    pub(crate) fn assemble(&mut self, packets: &mut Vec<Bytes>, out: &mut VecDeque<Bytes>) {
        if let [packet] = &packets[..]
            && self.open.is_empty()
            && self.scanner.scan(packet).is_none()
        {
            // Whole frames in one packet need no copy; that is usual where little is sent.
            self.scanner.at -= packet.len();
            return out.push_back(packets.swap_remove(0));
        }
        for packet in packets.drain(..) {
            let mut rest = &packet[..];
            while !rest.is_empty() {
                let wanted = self.prepare(out);
                let (piece, later) = rest.split_at(wanted.min(rest.len()));
                self.open.extend_from_slice(piece);
                rest = later;
            }
        }
        self.scanner.scan(&self.open);
        self.reads = self.reads.saturating_add(1);
        if self.max_reads.is_some_and(|max| self.reads > max) {
            self.scanner.pass(&self.open);
        }
        self.flush(out);
    }

    /// Takes the bytes that are still buffered when the channel closes.
    pub(crate) fn remainder(&mut self) -> Option<Bytes> {
        let rest = self.open.split().freeze();
        (!rest.is_empty()).then_some(rest)
    }

    /// Returns the bytes that the current header or frame lacks. A large frame gets a buffer of its
    /// own first, so that it is copied only once.
    fn prepare(&mut self, out: &mut VecDeque<Bytes>) -> usize {
        let frame = self.scanner.scan(&self.open);
        match frame {
            Some(frame)
                if frame >= POOLED_BYTES && self.open.len() - self.scanner.at <= HEADER_LEN =>
            {
                self.flush(out);
                self.pool.grow(&mut self.open, frame);
            }
            None if self.open.len() >= POOLED_BYTES && self.open.len() == self.scanner.at => {
                self.flush(out);
            }
            _ => {}
        }
        match self.scanner.at.checked_sub(self.open.len()) {
            Some(passing @ 1..) => passing,
            _ => self.scanner.at + frame.unwrap_or(HEADER_LEN) - self.open.len(),
        }
    }

    /// Moves everything before the first incomplete frame to `out`.
    fn flush(&mut self, out: &mut VecDeque<Bytes>) {
        let ready = self.scanner.at.min(self.open.len());
        self.scanner.at -= ready;
        if ready > 0 {
            self.reads = 0;
            let rest = BytesMut::from(&self.open[ready..]);
            self.open.truncate(ready);
            out.push_back(self.pool.freeze(std::mem::replace(&mut self.open, rest)));
        }
    }
}

impl FrameScanner {
    /// Stops waiting for the incomplete frame in `bytes`, if its length is known.
    fn pass(&mut self, bytes: &[u8]) {
        if let Some(frame) = self.scan(bytes).filter(|frame| *frame > HEADER_LEN) {
            self.at += frame;
        }
    }

    /// Scans the buffered bytes for frame boundaries. Returns the length, as far as it is known, of
    /// an incomplete frame to wait for.
    fn scan(&mut self, bytes: &[u8]) -> Option<usize> {
        while let Some(rest) = bytes.get(self.at..).filter(|rest| !rest.is_empty()) {
            self.largest = self.largest.max(self.passing).min(FRAME_MAX);
            let Some([_, length @ ..]) = rest.first_chunk::<HEADER_LEN>() else {
                return Some(HEADER_LEN);
            };
            let frame = HEADER_LEN.saturating_add(u32::from_be_bytes(*length) as usize);
            if frame > rest.len() && frame <= self.largest {
                return Some(frame);
            }
            self.passing = frame;
            self.at = self.at.saturating_add(frame);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(length: usize) -> Vec<u8> {
        let mut frame = vec![1];
        frame.extend((length as u32).to_be_bytes());
        frame.extend((0..length).map(|byte| byte as u8));
        frame
    }

    /// The bytes are preserved however they are split into packets, and a frame is not split if one
    /// of the same length arrived before.
    #[test]
    fn nothing_is_lost_and_frames_stay_whole() {
        let lengths = [0, 1, 50, 3_000, 70_000, 9, 70_100, 300_000, 20, 130_000, 65_557, 65_000];
        let bytes: Vec<u8> = lengths.iter().flat_map(|length| frame(*length)).collect();
        for size in [1, 7, 1_410, 40_000, bytes.len()] {
            let (mut assembler, mut out) = (Assembler::default(), VecDeque::new());
            let packets: Vec<_> = bytes.chunks(size).map(Bytes::copy_from_slice).collect();
            for read in packets.chunks(if size == 1 { 500 } else { 3 }) {
                assembler.assemble(&mut read.to_vec(), &mut out);
            }
            assert_eq!(assembler.remainder(), None);
            assert_eq!(Vec::from(out.clone()).concat(), bytes, "packets of {size}");
            let mut starts = 0;
            let mut cuts = std::collections::BTreeSet::from([0]);
            for piece in &out {
                starts += piece.len();
                cuts.insert(starts);
            }
            let (mut start, mut longest) = (0, 0);
            for length in lengths {
                let frame = HEADER_LEN + length;
                let within = cuts.range(start + 1..start + frame).next();
                assert!(within.is_none() || frame > longest.min(FRAME_MAX), "{length} is cut");
                (start, longest) = (start + frame, longest.max(frame));
            }
        }
    }

    #[test]
    fn a_slow_frame_of_a_group_is_passed_on_as_it_arrives() {
        let (mut assembler, mut out) =
            (Assembler::new(Protocol::Group, &Arc::default()), VecDeque::new());
        let (bytes, mut silent) = ([frame(60_000), frame(60_000), frame(60_000)].concat(), 0);
        for packet in bytes.chunks(1_200) {
            let before = out.len();
            assembler.assemble(&mut vec![Bytes::copy_from_slice(packet)], &mut out);
            silent = if out.len() == before { silent + 1 } else { 0 };
            assert!(silent <= GROUP_READS);
        }
        assert!(out.iter().flatten().eq(&bytes));
    }

    #[test]
    fn a_small_frame_of_a_group_that_spans_two_packets_keeps_little_memory() {
        let (mut assembler, mut out) =
            (Assembler::new(Protocol::Group, &Arc::default()), VecDeque::new());
        let bytes = frame(100).repeat(3);
        for packet in bytes.chunks(70) {
            assembler.assemble(&mut vec![Bytes::copy_from_slice(packet)], &mut out);
        }
        assert!(out.iter().flatten().eq(&bytes));
        assert_eq!(assembler.open.capacity(), 0);
    }

    #[test]
    fn win_15_a_channel_holds_no_buffer_between_frames() {
        let pool = Arc::new(BufferPool::new(limits::MEMORY_BUDGET));
        let (mut assembler, mut out) = (Assembler::new(Protocol::Stream, &pool), VecDeque::new());
        for length in [70_000, 70_000, 20_000, 1_000_000, 1_000_000, 3_000] {
            for packet in frame(length).chunks(1_400) {
                assembler.assemble(&mut vec![Bytes::copy_from_slice(packet)], &mut out);
            }
            assert_eq!(assembler.open.capacity(), 0, "after {length} bytes");
        }
    }

    /// WIRE-03: a frame with an unverified length is passed on without allocating for it.
    #[test]
    fn an_announced_length_allocates_nothing() {
        let (mut assembler, mut out) = (Assembler::default(), VecDeque::new());
        let header = Bytes::from_static(&[1, 0, 1, 0, 0, 42]);
        assembler.assemble(&mut vec![header], &mut out);
        assert!(assembler.open.capacity() < 100);
        assert_eq!(out.pop_back().map(|chunk| chunk.len()), Some(6), "the core sees it at once");
        let huge = Bytes::from_static(&[1, 0xff, 0xff, 0xff, 0xff, 42]);
        let mut assembler = Assembler::default();
        assembler.assemble(&mut vec![huge], &mut out);
        assert_eq!(out.pop_back().map(|chunk| chunk.len()), Some(6), "passed on at once");
    }
}
