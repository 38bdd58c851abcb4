//! A cache of the state machine's responses to recent commands, by log index.
//!
//! A member may skip its own command by installing a snapshot, so snapshots include the recent
//! responses. Eviction depends only on the responses' sizes, so all members cache the same ones.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use mosaik_proto::{collections::Blob, groups::Index, limits};

/// The last bytes of a snapshot that contains responses. The responses and their total length
/// precede this trailer.
const TRAILER: [u8; 16] = *b"mosaik's answers";
/// The size of the trailer and the total length before it.
pub(crate) const TAIL: usize = TRAILER.len() + 8;
/// The size of the log index and length that precede each response in a snapshot.
const HEAD: usize = 12;
/// The length that marks a response which could not be encoded or was too large.
const NO_RESPONSE: u32 = u32::MAX;

/// An encoded response; `None` if it could not be encoded or was too large. Most are a few bytes,
/// which a `Blob` holds without an allocation.
pub(crate) type EncodedResponse = Option<Blob>;
/// The log index of a command, and its response if this member knows it.
pub(crate) type IndexedResponse = (Index, Option<EncodedResponse>);

/// The most recent responses of a state machine, in log order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ResponseCache {
    entries: VecDeque<(Index, EncodedResponse)>,
    bytes: usize,
}

impl ResponseCache {
    /// Adds the response to the latest command, replacing an earlier response to the same command.
    pub(crate) fn push(&mut self, at: Index, response: EncodedResponse) {
        if let Some((_, former)) = self.entries.pop_back_if(|(last, _)| *last == at) {
            self.bytes -= cost(&former);
        }
        self.bytes += cost(&response);
        self.entries.push_back((at, response));
    }

    /// Returns the response to the command at this log index, if it is cached.
    pub(crate) fn get(&self, at: Index) -> Option<EncodedResponse> {
        let position = self.entries.binary_search_by_key(&at, |(at, _)| *at).ok()?;
        self.entries.get(position).map(|(_, response)| response.clone())
    }

    /// Evicts the oldest responses while the cache exceeds its limit. Always keeps the newest.
    pub(crate) fn trim(&mut self) {
        while self.bytes > limits::ANSWERS_BYTES && self.entries.len() > 1 {
            let gone = self.entries.pop_front();
            self.bytes -= gone.map_or(0, |(_, response)| cost(&response));
        }
    }

    /// Appends the responses from the index `from` on to a state machine's snapshot. Appends nothing
    /// if there are none.
    pub(crate) fn write(&self, from: Index, into: &mut Vec<u8>) {
        let first = self.entries.partition_point(|(at, _)| *at < from);
        if first == self.entries.len() {
            return;
        }
        let begin = into.len();
        for (at, response) in self.entries.range(first..) {
            into.extend_from_slice(&at.0.to_be_bytes());
            let length = response.as_ref().map_or(NO_RESPONSE, |bytes| bytes.len() as u32);
            into.extend_from_slice(&length.to_be_bytes());
            into.extend_from_slice(response.as_deref().unwrap_or_default());
        }
        let length = (into.len() - begin) as u64;
        into.extend_from_slice(&length.to_be_bytes());
        into.extend_from_slice(&TRAILER);
    }

    /// Returns the size of the responses and their trailer in a snapshot that ends with `tail`,
    /// which holds its last [`TAIL`] bytes.
    pub(crate) fn stored_length(tail: &[u8]) -> u64 {
        let Some(rest) = tail.strip_suffix(&TRAILER) else { return 0 };
        let length = rest.last_chunk().map_or(0, |length| u64::from_be_bytes(*length));
        length.saturating_add(TAIL as u64)
    }

    /// Splits a snapshot into the state machine's bytes and the responses. A snapshot without the
    /// trailer has no responses.
    pub(crate) fn split(mut bytes: Bytes) -> Result<(Bytes, Self), String> {
        if !bytes.ends_with(&TRAILER) {
            return Ok((bytes, Self::default()));
        }
        let damaged = || "the cached responses in the snapshot are corrupt".to_owned();
        bytes.truncate(bytes.len() - TRAILER.len());
        let (_, length) = bytes.split_last_chunk().ok_or_else(damaged)?;
        let length = usize::try_from(u64::from_be_bytes(*length)).map_err(|_| damaged())?;
        bytes.truncate(bytes.len() - 8);
        let machine = bytes.len().checked_sub(length).ok_or_else(damaged)?;
        let mut rest = bytes.split_off(machine);
        let mut answers = Self::default();
        while !rest.is_empty() {
            if rest.len() < HEAD {
                return Err(damaged());
            }
            let (at, length) = (Index(rest.get_u64()), rest.get_u32());
            let response = match length {
                NO_RESPONSE => None,
                length if length as usize <= rest.len() => {
                    Some(rest.split_to(length as usize).into())
                }
                _ => return Err(damaged()),
            };
            answers.push(at, response);
        }
        Ok((bytes, answers))
    }
}

fn cost(response: &EncodedResponse) -> usize {
    HEAD + response.as_ref().map_or(0, |bytes| bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(count: u64, bytes: usize) -> ResponseCache {
        let mut answers = ResponseCache::default();
        (1..=count).for_each(|at| answers.push(Index(at), Some(vec![at as u8; bytes].into())));
        answers
    }

    #[test]
    fn responses_follow_the_state_in_a_snapshot() {
        let mut response = answers(3, 5);
        response.push(Index(9), None);
        let mut bytes = b"state".to_vec();
        response.write(Index::ZERO, &mut bytes);
        let (machine, read) = ResponseCache::split(bytes.clone().into()).expect("whole");
        assert_eq!((&machine[..], read), (&b"state"[..], response));
        // A truncated snapshot is rejected, not misread as a different state.
        bytes.drain(..8);
        assert!(ResponseCache::split(bytes.into()).is_err());
    }

    #[test]
    fn a_snapshot_without_responses_has_no_trailer() {
        let mut bytes = b"state".to_vec();
        ResponseCache::default().write(Index::ZERO, &mut bytes);
        assert_eq!(bytes, b"state");
        assert_eq!(
            ResponseCache::split(bytes.into()),
            Ok((Bytes::from("state"), ResponseCache::default()))
        );
    }

    /// Members evict at different times, but their snapshots hold the same responses.
    #[test]
    fn all_members_cache_the_same_responses() {
        let (mut often, mut once) = (ResponseCache::default(), ResponseCache::default());
        for at in 1..=1_000 {
            let response = Some(Blob::from(vec![0; (at as usize * 37) % 2_000]));
            often.push(Index(at), response.clone());
            often.trim();
            once.push(Index(at), response);
        }
        once.trim();
        assert!(often.bytes <= limits::ANSWERS_BYTES && once.get(Index(1)).is_none());
        assert_eq!(often, once);
        assert!(once.get(Index(1_000)).is_some() && once.get(Index(1_001)).is_none());
    }

    #[test]
    fn the_newest_response_is_kept_even_if_too_large() {
        let mut response = answers(2, limits::ANSWERS_BYTES + 1);
        response.trim();
        assert!(response.get(Index(1)).is_none() && response.get(Index(2)).is_some());
    }
}
