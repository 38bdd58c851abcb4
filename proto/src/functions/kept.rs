//! The handler's table of idempotency keys and their cached responses (FUN-09).

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
};

use super::{Returned, key::Key};
use crate::{ids::InvocationId, limits, wire::CloseCode};

/// The state of a keyed call.
#[derive(Clone, Debug)]
pub(super) enum Known {
    Runs(InvocationId),
    Ran(Box<Result<Returned, CloseCode>>),
    /// The function ran, and its response was evicted.
    Executed,
}

/// Keyed calls that run or ran. Keys are scoped to a caller and a function.
#[derive(Debug, Default)]
pub(super) struct Kept {
    calls: BTreeMap<Key, Known>,
    /// For a key that was stored without a tail, the tail of the first whole key that matched it.
    claimed: BTreeMap<Key, [u8; 16]>,
    /// Keys with a cached response and its size, oldest first.
    ran: VecDeque<(Key, usize)>,
    bytes: usize,
    /// Keys whose response was evicted, oldest first.
    executed: VecDeque<Key>,
}

impl Kept {
    /// Looks a key up. A key without a tail, from an older caller, matches by its head.
    pub(super) fn find(&mut self, key: Key) -> Option<Known> {
        let Some(tail) = key.tail else {
            return self.calls.range(key.siblings()).next().map(|(_, known)| known.clone());
        };
        if let Some(known) = self.calls.get(&key) {
            return Some(known.clone());
        }
        let short = Key { tail: None, ..key };
        let known = self.calls.get(&short)?;
        (*self.claimed.entry(short).or_insert(tail) == tail).then(|| known.clone())
    }

    pub(super) fn runs(&mut self, key: Key, invocation: InvocationId) {
        self.calls.insert(key, Known::Runs(invocation));
    }

    /// Caches a response. Evicts the oldest responses first, and their keys much later.
    pub(super) fn ran(&mut self, key: Key, outcome: Result<Returned, CloseCode>) {
        let size = match &outcome {
            Ok(Returned::Ok(bytes) | Returned::Err(bytes)) => bytes.len(),
            // The function never started, so a retry may run it.
            Err(CloseCode::FUNCTION_NOT_FOUND | CloseCode::FUNCTION_BAD_ARGUMENT) => {
                return self.forget(&key);
            }
            Err(_) => 0,
        };
        self.calls.insert(key, Known::Ran(Box::new(outcome)));
        self.ran.push_back((key, size));
        self.bytes += size;
        while (self.ran.len() > limits::ANSWERS_KEPT || self.bytes > limits::ANSWERS_KEPT_BYTES)
            && let Some((oldest, size)) = self.ran.pop_front()
        {
            self.bytes -= size;
            self.calls.insert(oldest, Known::Executed);
            self.executed.push_back(oldest);
        }
        while self.ran.len() + self.executed.len() > limits::KEYS_KEPT
            && let Some(oldest) = self.executed.pop_front()
        {
            self.forget(&oldest);
        }
    }

    fn forget(&mut self, key: &Key) {
        self.calls.remove(key);
        self.claimed.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: usize, tail: Option<u8>) -> Key {
        Key { head: (n as u128).to_be_bytes(), tail: tail.map(|tail| [tail; 16]) }
    }

    const FAILED: Result<Returned, CloseCode> = Err(CloseCode::FUNCTION_FAILED);

    #[test]
    fn fun_09_keys_outlive_responses_up_to_their_own_limit() {
        let mut kept = Kept::default();
        kept.runs(key(0, None), InvocationId(1));
        let last = limits::KEYS_KEPT + 1;
        (1..=last).for_each(|n| kept.ran(key(n, None), FAILED));
        assert!(matches!(kept.find(key(0, None)), Some(Known::Runs(_))));
        assert!(kept.find(key(1, None)).is_none());
        for n in [2, last - limits::ANSWERS_KEPT] {
            assert!(matches!(kept.find(key(n, None)), Some(Known::Executed)));
        }
        let oldest = key(last - limits::ANSWERS_KEPT + 1, None);
        assert!(matches!(kept.find(oldest), Some(Known::Ran(_))));
        assert_eq!(kept.calls.len(), limits::KEYS_KEPT + 1);
    }

    #[test]
    fn fun_09_a_short_key_matches_one_whole_key() {
        let mut kept = Kept::default();
        kept.ran(key(1, None), FAILED);
        kept.ran(key(2, Some(7)), FAILED);
        let lookups = [(1, Some(7)), (1, Some(8)), (1, Some(7)), (2, None), (2, Some(8))];
        let found = lookups.map(|(n, tail)| kept.find(key(n, tail)).is_some());
        assert_eq!(found, [true, false, true, true, false]);
    }

    #[test]
    fn fun_09_a_call_that_never_started_leaves_no_key() {
        let mut kept = Kept::default();
        kept.runs(key(1, None), InvocationId(1));
        kept.ran(key(1, None), Err(CloseCode::FUNCTION_NOT_FOUND));
        assert!(kept.find(key(1, None)).is_none());
    }
}
