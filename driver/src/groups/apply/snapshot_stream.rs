//! Reads a snapshot chunk by chunk, and passes its parts to those who decode them (GRP-105).
//!
//! ```text
//! the core's header │ the state machine's bytes │ cached responses, if any
//! ```

use std::io::{self, BufRead, Read};

use bytes::{Buf as _, Bytes};
use mosaik_proto::{
    groups::{SnapshotDigest, SnapshotHead, head_length},
    limits,
};

use super::response_cache::{self, ResponseCache};
use crate::storage::{Damage, SnapshotReader, StoreError};

/// A sequential reader of one part of a snapshot at a time.
struct SnapshotStream<'a> {
    reader: &'a dyn SnapshotReader,
    /// The unread bytes of the current chunk, and the number of the next.
    chunk: Bytes,
    next: u64,
    /// The unread bytes of the current part.
    left: u64,
    digest: SnapshotDigest,
    /// The store's failure, which counts even if the state machine ignores or rewords it.
    failure: Option<StoreError>,
}

/// The decoded parts of a snapshot.
pub(super) struct Decoded<M> {
    pub(super) head: SnapshotHead,
    pub(super) machine: M,
    pub(super) answers: ResponseCache,
}

/// The reason why a snapshot was not decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undecoded {
    #[error("cannot read the stored snapshot: {0}")]
    Store(StoreError),
    /// The bytes are intact, but not what this program expects.
    #[error("{0}")]
    Refused(String),
}

/// Reads a whole snapshot. `restore` decodes the state machine's bytes.
pub(super) fn decode<M>(
    reader: &dyn SnapshotReader,
    restore: impl FnOnce(&mut dyn BufRead) -> Result<M, String>,
) -> Result<Decoded<M>, Undecoded> {
    let (chunk, digest) = (Bytes::new(), SnapshotDigest::new());
    let left = reader.bytes();
    let mut stream = SnapshotStream { reader, chunk, next: 0, left, digest, failure: None };
    let decoded = stream.decode(restore).map_err(|error| Undecoded::Refused(error.to_string()));
    stream.failure.map_or(decoded, |error| Err(Undecoded::Store(error)))
}

impl SnapshotStream<'_> {
    fn decode<M>(
        &mut self,
        restore: impl FnOnce(&mut dyn BufRead) -> Result<M, String>,
    ) -> io::Result<Decoded<M>> {
        let bytes = self.reader.bytes();
        let head = head_length(self.fill_buf()?).map(|length| length as u64);
        let head = head.filter(|length| *length <= bytes);
        let head =
            head.ok_or_else(|| io::Error::other("the snapshot's header is missing or truncated"))?;
        let body = bytes - head;
        let tail = self.tail(body.min(response_cache::TAIL as u64))?;
        // A length that is too large is refused when the responses are decoded.
        let answers = ResponseCache::stored_length(&tail);
        let answers = if answers <= body { answers } else { tail.len() as u64 };
        let head = self.part(head)?;
        self.left = body - answers;
        let machine = restore(self).map_err(io::Error::other)?;
        // The digest covers the bytes that the state machine has not read.
        io::copy(self, &mut io::sink())?;
        let (_, answers) = ResponseCache::split(self.part(answers)?).map_err(io::Error::other)?;
        let head = SnapshotHead { head, bytes, digest: self.digest.finish() };
        Ok(Decoded { head, machine, answers })
    }

    /// Reads the next part into memory.
    fn part(&mut self, length: u64) -> io::Result<Bytes> {
        let mut bytes = Vec::new();
        self.left = length;
        self.read_to_end(&mut bytes)?;
        Ok(bytes.into())
    }

    /// Returns the last bytes of the snapshot, without changing the position.
    fn tail(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let (end, size) = (self.reader.bytes(), limits::SNAPSHOT_CHUNK as u64);
        let mut tail = Vec::new();
        for number in (end - length) / size..end.div_ceil(size) {
            tail.extend_from_slice(&self.load(number)?);
        }
        Ok(tail.split_off(tail.len().saturating_sub(length as usize)))
    }

    /// Reads a chunk that must exist. Keeps failing after the first failure.
    fn load(&mut self, number: u64) -> io::Result<Bytes> {
        let missing = || StoreError::Damaged {
            file: "the snapshot".into(),
            at: number * limits::SNAPSHOT_CHUNK as u64,
            damage: Damage::Length,
        };
        let chunk = self.failure.take().map_or_else(|| self.reader.chunk(number), Err);
        chunk
            .and_then(|chunk| chunk.filter(|chunk| !chunk.is_empty()).ok_or_else(missing))
            .map_err(|error| io::Error::other(self.failure.insert(error).clone()))
    }
}

impl BufRead for SnapshotStream<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.chunk.is_empty() && self.left > 0 {
            self.chunk = self.load(self.next)?;
            self.next += 1;
            self.digest.update(&self.chunk);
        }
        Ok(&self.chunk[..self.left.min(self.chunk.len() as u64) as usize])
    }

    fn consume(&mut self, count: usize) {
        let count = self.left.min(count.min(self.chunk.len()) as u64);
        self.chunk.advance(count as usize);
        self.left -= count;
    }
}

impl Read for SnapshotStream<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(into)?;
        self.consume(count);
        Ok(count)
    }

    /// Allocates once, because growing by doubling would take up to twice the memory.
    fn read_to_end(&mut self, into: &mut Vec<u8>) -> io::Result<usize> {
        let length = usize::try_from(self.left).map_err(io::Error::other)?;
        into.try_reserve_exact(length)?;
        while self.left > 0 {
            let bytes = self.fill_buf()?;
            into.extend_from_slice(bytes);
            let count = bytes.len();
            self.consume(count);
        }
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use mosaik_proto::{groups::Index, raft::Snapshot};

    use super::*;
    use crate::groups::persist::snapshot_chunks::{ChunkList, Chunker};

    const CHUNK: usize = limits::SNAPSHOT_CHUNK;
    const HEAD: &[u8] = &[0, 0, 0, 6, 1, 2];

    fn stored(state: &[u8], answers: &ResponseCache) -> ChunkList {
        let mut trailer = Vec::new();
        answers.write(Index::ZERO, &mut trailer);
        let pieces = Vec::from_iter(state.chunks(100_000).map(<[u8]>::to_vec));
        let mut chunker = Chunker::new(HEAD.into(), pieces.into_iter(), trailer);
        let chunks = std::iter::from_fn(|| chunker.next_chunk().unwrap()).collect();
        ChunkList { snapshot: Snapshot::default(), chunks }
    }

    fn read_all(reader: &mut dyn BufRead) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        Ok(bytes)
    }

    #[test]
    fn grp_105_the_parts_are_found_wherever_a_chunk_ends() {
        let mut answers = ResponseCache::default();
        answers.push(Index(3), Some("yes".into()));
        for answers in [ResponseCache::default(), answers] {
            for length in (0..30).chain(CHUNK - 50..CHUNK) {
                let state = vec![length as u8; length];
                let stored = stored(&state, &answers);
                let mut digest = SnapshotDigest::new();
                stored.chunks.iter().for_each(|chunk| digest.update(chunk));
                let read = decode(&stored, read_all).unwrap();
                assert!(read.machine == state && read.answers == answers && read.head.head == HEAD);
                let unread = decode(&stored, |_| Ok(())).unwrap();
                assert!(unread.answers == answers && unread.head == read.head);
                assert_eq!(read.head.digest, digest.finish());
            }
        }
    }

    #[test]
    fn grp_105_a_failed_read_counts_even_if_the_state_machine_ignores_it() {
        let mut stored = stored(&vec![1; 3 * CHUNK + 100], &ResponseCache::default());
        stored.chunks[1].clear();
        let decoded = decode(&stored, |reader| Ok(read_all(reader).unwrap_or_default()));
        assert!(matches!(decoded, Err(Undecoded::Store(StoreError::Damaged { .. }))));
    }

    #[test]
    fn responses_that_are_longer_than_the_snapshot_are_refused() {
        let state = [&[0xff; 30][..], b"mosaik's answers"].concat();
        let decoded = decode(&stored(&state, &ResponseCache::default()), read_all);
        assert!(matches!(decoded, Err(Undecoded::Refused(_))));
    }
}
