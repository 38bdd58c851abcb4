//! Refusals: which end refused the other, and for what. Each is logged once and remembered.

use alloc::collections::BTreeMap;
use core::{fmt, time::Duration};

use crate::{limits, tickets, time::Instant, wire::CloseCode};

/// The end that refused the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum By {
    /// This node.
    Us,
    /// The peer.
    Them,
}

/// A refusal: by whom, and with which code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Refusal {
    /// The end that refused the other.
    pub by: By,
    /// The code that the other was given.
    pub code: CloseCode,
}

impl Refusal {
    /// The reason in words. `None` for codes that end something without refusing anybody.
    #[must_use]
    pub const fn reason(&self) -> Option<&'static str> {
        if let Some(ticket) = tickets::Refusal::of(self.code) {
            return Some(ticket.text());
        }
        Some(match self.code {
            CloseCode::VERSION_MISMATCH => "the two speak different versions of the protocol",
            CloseCode::DIFFERENT_NETWORK => "the two are in different networks",
            CloseCode::BUSY => "there is no room for more links or channels (`LinkLimits`)",
            CloseCode::TIMEOUT | CloseCode::GROUP_TIMEOUT => "the other did not answer in time",
            CloseCode::PROTOCOL_VIOLATION => "the other broke the protocol",
            CloseCode::NOT_ADMITTED => {
                "the other is not admitted: by the deny list, the test of entries or a limit on them"
            }
            CloseCode::STREAM_NOT_ALLOWED | CloseCode::GROUP_NOT_ALLOWED => {
                "the other does not pass `require`, or has no valid ticket"
            }
            CloseCode::STREAM_NOT_FOUND => "the stream is not produced there",
            CloseCode::STREAM_TOO_SLOW => "the consumer stood still for too long",
            CloseCode::STREAM_NOT_SHARED => {
                "the producer's version does not know shared streams, and would send everything to each worker"
            }
            CloseCode::STREAM_NO_CAPACITY => "the producer has as many consumers as it takes",
            CloseCode::FUNCTION_NOT_ALLOWED => "the other does not pass `require`",
            CloseCode::FUNCTION_NOT_FOUND => "the function is not served there",
            CloseCode::FUNCTION_OTHER_FORM => {
                "one end has a stream as argument or answer where the other has one value"
            }
            CloseCode::FUNCTION_TIMED_OUT => {
                "the keyed call ran for too long and was stopped (see `with_keyed_timeout`)"
            }
            CloseCode::FUNCTION_ALREADY_EXECUTED => {
                "a call with this key was already executed, and its response is no longer cached"
            }
            CloseCode::FUNCTION_DRAINING => "the handler's node is shutting down",
            CloseCode::FUNCTION_STOPPED => "the function was stopped while it ran",
            CloseCode::FUNCTION_FAILED => "the function panicked, or its result has no encoding",
            CloseCode::FUNCTION_BAD_ARGUMENT => "the argument is not of the function's type",
            CloseCode::FUNCTION_NO_CAPACITY => "as many calls run as the handler allows",
            CloseCode::GROUP_NOT_FOUND => "the other is not in the group, or has another key",
            _ => return None,
        })
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.by {
            By::Us => "refused by this node: ",
            By::Them => "refused by the peer: ",
        })?;
        match self.reason() {
            Some(reason) => f.write_str(reason),
            None => write!(f, "{}", self.code),
        }
    }
}

/// The latest refusal of each peer, or of each peer and topic.
#[derive(Debug)]
pub(crate) struct Refusals<K> {
    /// Each refusal, and when it was last repeated.
    latest: BTreeMap<K, (Refusal, Instant)>,
    told: usize,
}

impl<K: Ord> Refusals<K> {
    pub(crate) const fn new() -> Self {
        Self { latest: BTreeMap::new(), told: 0 }
    }

    /// Remembers a refusal. `Some` if it is to be logged: it differs from the last one, and not too
    /// many were logged before.
    pub(crate) fn note(&mut self, of: K, by: By, code: CloseCode) -> Option<Refusal> {
        self.note_at(of, by, code, Instant::ZERO)
    }

    /// Remembers a refusal as [`note`](Self::note) does, with its time.
    pub(crate) fn note_at(
        &mut self,
        of: K,
        by: By,
        code: CloseCode,
        now: Instant,
    ) -> Option<Refusal> {
        let refusal = Refusal { by, code };
        refusal.reason()?;
        if self.latest.len() >= limits::REFUSALS && !self.latest.contains_key(&of) {
            return None;
        }
        if self.latest.insert(of, (refusal, now)).is_some_and(|(known, _)| known == refusal) {
            return None;
        }
        self.told += 1;
        (self.told <= limits::REFUSALS).then_some(refusal)
    }

    /// Forgets a refusal that is over.
    pub(crate) fn forget(&mut self, of: &K) {
        self.latest.remove(of);
    }

    pub(crate) fn get(&self, of: &K) -> Option<Refusal> {
        self.latest.get(of).map(|(refusal, _)| *refusal)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, Refusal)> {
        self.latest.iter().map(|(of, (refusal, _))| (of, *refusal))
    }

    pub(crate) fn with_ages(&self, now: Instant) -> impl Iterator<Item = (&K, Refusal, Duration)> {
        self.latest.iter().map(move |(of, (refusal, at))| (of, *refusal, now.since(*at)))
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn a_refusal_is_told_once_and_in_words() {
        let mut refusals = Refusals::new();
        let told = refusals.note(1, By::Them, CloseCode::NOT_ADMITTED).unwrap();
        assert!(told.to_string().starts_with("refused by the peer: the other is not admitted"));
        assert_eq!(refusals.note(1, By::Them, CloseCode::NOT_ADMITTED), None, "known");
        assert_eq!(refusals.note(1, By::Us, CloseCode::IDLE), None, "no refusal");
        assert!(refusals.note(1, By::Us, CloseCode::BUSY).is_some());
        assert_eq!(refusals.get(&1).map(|refusal| refusal.by), Some(By::Us));
        let told = (2..5_000).filter(|n| refusals.note(*n, By::Us, CloseCode::BUSY).is_some());
        assert!(told.count() < limits::REFUSALS);
        assert_eq!(refusals.iter().count(), limits::REFUSALS);
        refusals.forget(&1);
        assert_eq!(refusals.get(&1), None);
    }
}
