//! Records of which side refused a connection or channel, and why. Each is logged once.

use alloc::sync::Arc;
use core::{fmt, ops::RangeInclusive, time::Duration};

use crate::{
    ids::{Digest, PeerId},
    limits,
    support::{
        paths::{DownReason, Paths},
        sorted::SortedMap,
        token_bucket::Bucket,
    },
    tickets,
    time::Instant,
    wire::CloseCode,
};

/// The side that refused a connection or channel.
#[doc(alias = "side")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum By {
    /// This node refused the peer.
    Us,
    /// The peer refused this node.
    Them,
}

/// A refused connection or channel: which side refused, and with which close code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Refusal {
    /// The side that refused the other.
    pub by: By,
    /// The close code that was sent.
    pub code: CloseCode,
}

impl Refusal {
    /// Returns a description of the reason, or `None` if the code is a normal close and not a
    /// refusal.
    #[must_use]
    pub const fn reason(&self) -> Option<&'static str> {
        if let Some(ticket) = tickets::Refusal::of(self.code) {
            return Some(ticket.text());
        }
        Some(match self.code {
            CloseCode::VERSION_MISMATCH if matches!(self.by, By::Us) => {
                "the peer runs a release of mosaik before 0.2.0, or another protocol version"
            }
            CloseCode::VERSION_MISMATCH => "the nodes use different protocol versions",
            CloseCode::DIFFERENT_NETWORK => "the nodes are in different networks",
            // A QUIC endpoint that is closing refuses connections in the same way.
            CloseCode::BUSY => {
                "the node is shutting down, or has reached its limit on connections or channels \
                 (`LinkLimits`)"
            }
            CloseCode::TIMEOUT | CloseCode::GROUP_TIMEOUT => "timed out waiting for a response",
            CloseCode::PROTOCOL_VIOLATION => "a protocol violation was detected",
            CloseCode::NOT_ADMITTED => {
                "not admitted by the deny list, the admission predicate or the peer record size \
                 limit"
            }
            CloseCode::SECRET_REQUIRED => {
                "the refusing node requires a network secret, and the other has none"
            }
            CloseCode::SECRET_MISMATCH => {
                "the nodes have different network secrets, or one has none"
            }
            CloseCode::SECRET_UNEXPECTED => {
                "the refusing node has no network secret, and the other requires one"
            }
            CloseCode::STREAM_NOT_ALLOWED | CloseCode::GROUP_NOT_ALLOWED => {
                "the `require` predicate failed, or there is no valid ticket"
            }
            CloseCode::STREAM_NOT_FOUND => "the node does not produce this stream",
            CloseCode::STREAM_TOO_SLOW => {
                "the consumer was stalled for longer than the lag timeout"
            }
            CloseCode::STREAM_NO_CAPACITY => {
                "the producer has reached its maximum number of consumers, or of consumer groups"
            }
            CloseCode::STREAM_OTHER_TYPE | CloseCode::FUNCTION_OTHER_TYPE => {
                "the two nodes' types would read each other's values as different ones"
            }
            CloseCode::GROUP_NOT_FOUND => "the node is not in the group, or the group keys differ",
            CloseCode::GROUP_OTHER_TYPE => {
                "the members' versions of the collection's or the commands' types are incompatible"
            }
            CloseCode::GROUP_TOO_LARGE => {
                "a delta exceeds the size limit of the receiver's replica"
            }
            _ => return self.reason_of_call(),
        })
    }

    const fn reason_of_call(&self) -> Option<&'static str> {
        Some(match self.code {
            CloseCode::FUNCTION_NOT_ALLOWED => "the `require` predicate failed",
            CloseCode::FUNCTION_NOT_FOUND => "the node does not serve this function",
            CloseCode::FUNCTION_OTHER_FORM => {
                "one side expects a stream as the argument or response, and the other a single \
                 value"
            }
            CloseCode::FUNCTION_TIMED_OUT => {
                "the call with an idempotency key ran for too long and was stopped (see `with_keyed_timeout`)"
            }
            CloseCode::FUNCTION_ALREADY_EXECUTED => {
                "a call with this idempotency key was already executed, and its response is no longer cached"
            }
            CloseCode::FUNCTION_DRAINING => "the handler's node is shutting down",
            CloseCode::FUNCTION_NO_KEY_ROOM => {
                "the node has no memory left for a new idempotency key"
            }
            CloseCode::FUNCTION_STOPPED => "the function was stopped while it ran",
            CloseCode::FUNCTION_FAILED => {
                "the function panicked, or its result could not be encoded"
            }
            CloseCode::FUNCTION_BAD_ARGUMENT => "the argument is not of the function's type",
            CloseCode::FUNCTION_NO_CAPACITY => {
                "the handler has reached its limit of concurrent calls"
            }
            _ => return None,
        })
    }

    /// Returns what an operator has to change, if the refusal lasts until then and may be a mistake.
    /// This node's own deny list and predicates are deliberate.
    #[must_use]
    pub const fn remedy(&self) -> Option<&'static str> {
        let is_ticket = tickets::Refusal::of(self.code).is_some();
        Some(match (self.by, self.code) {
            (By::Them, _) if is_ticket => {
                "give this node a ticket that the peer accepts (`mosaik ticket verify` checks one)"
            }
            (By::Us, _) if is_ticket => {
                "give the peer a ticket that this node accepts (`mosaik ticket verify` checks one)"
            }
            (_, code) if code.is_about_secret() => {
                "give both nodes the same secret (`with_secret`, MOSAIK_SECRET or MOSAIK_SECRET_FILE); \
                 without one, a node admits only its own user's processes with the same runtime \
                 directory (MOSAIK_RUNTIME_DIR), even over loopback"
            }
            (_, code) if code.is_about_layout() => {
                "use the same type on both nodes, or give the changed version another name"
            }
            (_, CloseCode::FUNCTION_NO_KEY_ROOM) => {
                "retry when earlier keys are ten minutes old, or raise that node's memory limit"
            }
            (_, CloseCode::DIFFERENT_NETWORK) => {
                "check the network's name (for the CLI, `-n` or MOSAIK_NETWORK) and the seeds"
            }
            (By::Us, CloseCode::VERSION_MISMATCH) => {
                "upgrade that node to 0.2.0 first, or stop all nodes and upgrade them together"
            }
            (By::Them, CloseCode::VERSION_MISMATCH) => "upgrade the older node",
            (By::Them, CloseCode::NOT_ADMITTED | CloseCode::GROUP_NOT_ALLOWED) => {
                "check the peer's admission rules, and this node's tags and tickets"
            }
            _ => return None,
        })
    }

    /// Formats the refusal, followed by its remedy if it has one.
    pub(crate) fn advise(&self) -> impl fmt::Display {
        fmt::from_fn(move |f| match self.remedy() {
            Some(remedy) => write!(f, "{self}; {remedy}"),
            None => write!(f, "{self}"),
        })
    }

    /// Returns the side that closed a connection or channel, and its code.
    pub(crate) const fn of_close(reason: DownReason) -> Option<Self> {
        match reason {
            DownReason::Closed(code) => Some(Self { by: By::Them, code }),
            DownReason::Local(code) => Some(Self { by: By::Us, code }),
            _ => None,
        }
    }

    /// LINK-27: returns the refusal that keeps this node from a peer that it needs.
    pub(crate) fn of_peer(paths: &Paths, peer: &PeerId) -> Option<Self> {
        Self::of_close(*paths.refused.by_peer.get(peer)?)
    }

    /// LINK-27: returns the refusal that keeps this node out of its network, and the peer concerned.
    pub(crate) fn of_network(paths: &Paths) -> Option<(PeerId, Self)> {
        let peer = paths.refused.lockout?;
        Some((peer, Self::of_peer(paths, &peer)?))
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

/// The latest refusal per key, which is a peer or a pair of topic and peer.
#[derive(Debug)]
pub(crate) struct Refusals<K> {
    /// Each refusal, and when it was last repeated.
    latest: SortedMap<K, (Refusal, Instant)>,
    /// The differences of types that were logged, by their hashes. A success removes none, because
    /// another handle with the same key may still be refused.
    differences: SortedMap<(K, Digest), (Arc<str>, Instant)>,
    log_rate: Bucket,
}

impl<K: Ord + Copy> Refusals<K> {
    pub(crate) const fn new() -> Self {
        Self { latest: SortedMap::new(), differences: SortedMap::new(), log_rate: Bucket::FULL }
    }

    /// Records a refusal. Returns it if it should be logged: it differs from the previous one, and
    /// the rate limit allows it.
    pub(crate) fn note(&mut self, of: K, by: By, code: CloseCode, now: Instant) -> Option<Refusal> {
        let refusal = Refusal { by, code };
        refusal.reason()?;
        let is_new = self.get(&of) != Some(refusal);
        self.record(of, refusal, now);
        (is_new && self.may_log(now)).then_some(refusal)
    }

    /// Records a refusal because of this difference of types. Returns true if it should be logged.
    pub(crate) fn note_difference(
        &mut self,
        of: K,
        refusal: Refusal,
        difference: &Arc<str>,
        now: Instant,
    ) -> bool {
        let key = (of, Digest::hash(difference.as_bytes()));
        let is_new = !self.differences.contains_key(&key);
        self.record(of, refusal, now);
        remember(&mut self.differences, key, Arc::clone(difference), now);
        is_new && self.may_log(now)
    }

    fn may_log(&mut self, now: Instant) -> bool {
        let burst = limits::REFUSAL_LOG_SPACING * limits::REFUSALS as u32;
        self.log_rate.take(limits::REFUSAL_LOG_SPACING, burst, now)
    }

    /// Returns the latest difference of types for a key.
    pub(crate) fn difference(&self, of: K) -> Option<&str> {
        let all = (of, Digest::zero())..=(of, Digest::from_bytes([u8::MAX; 32]));
        let latest = self.differences.range(all).max_by_key(|(_, (_, at))| *at);
        latest.map(|(_, (difference, _))| &**difference)
    }

    /// Records a refusal that the caller logs by itself.
    pub(crate) fn record(&mut self, of: K, refusal: Refusal, now: Instant) {
        remember(&mut self.latest, of, refusal, now);
    }

    /// Removes the recorded refusal for a key.
    pub(crate) fn forget(&mut self, of: &K) {
        self.latest.remove(of);
    }

    pub(crate) fn get(&self, of: &K) -> Option<Refusal> {
        self.latest.get(of).map(|(refusal, _)| *refusal)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, Refusal)> {
        self.latest.iter().map(|(of, (refusal, _))| (of, *refusal))
    }

    pub(crate) fn range(&self, of: RangeInclusive<K>) -> impl Iterator<Item = (&K, Refusal)> {
        self.latest.range(of).map(|(of, (refusal, _))| (of, *refusal))
    }

    pub(crate) fn with_ages(&self, now: Instant) -> impl Iterator<Item = (&K, Refusal, Duration)> {
        self.latest.iter().map(move |(of, (refusal, at))| (of, *refusal, now.since(*at)))
    }
}

/// Records the latest failure of a key. A table of [`limits::REFUSALS`] drops its oldest, so that
/// peers and topics that are long gone do not hide a new failure.
pub(crate) fn remember<K: Ord + Copy, V>(
    table: &mut SortedMap<K, (V, Instant)>,
    key: K,
    failure: V,
    now: Instant,
) {
    if table.len() >= limits::REFUSALS
        && !table.contains_key(&key)
        && let Some((&oldest, _)) = table.iter().min_by_key(|(_, (_, at))| *at)
    {
        table.remove(&oldest);
    }
    table.insert(key, (failure, now));
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn a_refusal_is_logged_once_with_its_reason() {
        let (mut refusals, now) = (Refusals::new(), Instant::ZERO);
        let told = refusals.note(1, By::Them, CloseCode::NOT_ADMITTED, now).unwrap();
        assert!(told.to_string().starts_with("refused by the peer: not admitted"));
        assert_eq!(refusals.note(1, By::Them, CloseCode::NOT_ADMITTED, now), None, "known");
        assert_eq!(refusals.note(1, By::Us, CloseCode::IDLE, now), None, "no refusal");
        assert!(refusals.note(1, By::Us, CloseCode::BUSY, now).is_some());
        assert_eq!(refusals.get(&1).map(|refusal| refusal.by), Some(By::Us));
        let told = (2..5_000).filter(|n| refusals.note(*n, By::Us, CloseCode::BUSY, now).is_some());
        assert!(told.count() < limits::REFUSALS);
        assert_eq!(refusals.iter().count(), limits::REFUSALS);
        refusals.forget(&1);
        assert_eq!(refusals.get(&1), None);
    }

    /// STR-23: old refusals neither hide a new one nor silence the log for good.
    #[test]
    fn a_new_refusal_displaces_the_oldest() {
        let mut refusals = Refusals::new();
        for n in (1..=2 * limits::REFUSALS as u64).rev() {
            refusals.note(n, By::Us, CloseCode::BUSY, Instant::from_millis(10_000 - n));
        }
        let later = Instant::from_millis(10_000) + limits::REFUSAL_LOG_SPACING;
        assert!(refusals.note(0, By::Us, CloseCode::BUSY, later).is_some());
        assert!(refusals.iter().map(|(n, _)| *n).eq(0..limits::REFUSALS as u64));
    }
}
