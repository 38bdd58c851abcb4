//! Decides how often an address that has answered is probed in new flows, because it may be a load
//! balancer in front of several peers (DISC-64).

use core::time::Duration;

use super::{LARGE_NETWORK_REFRESH_MAX, Peers, REFRESH_MAX, is_large};
use crate::time::Instant;

/// The answers in a row from this node after which it seems to be alone at an address. A random
/// choice between two backends gives that many once in 65,536 times.
const OWN_ANSWERS: usize = 16;
/// The responses that end the first sample if another peer has answered. That peer samples too.
const MIXED_RESPONSES: usize = 8;
/// The probes that start together in the first sample, and so get different turns of a rotation.
const BURST: usize = 4;
const BURST_INTERVAL: Duration = Duration::from_millis(200);
/// The most probes of the first sample. Those to dead backends get no response.
const FIRST_PROBES: usize = 2 * OWN_ANSWERS;
/// How long groups wait for a first response, or for the record of the peer that has responded.
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// How long groups wait for the first sample.
const LONG_WAIT: Duration = Duration::from_secs(5);
/// The interval at which the catalog is checked for that record.
const RECORD_POLL: Duration = Duration::from_millis(10);
/// The longest interval between later samples of a node that has no peers.
const ALONE_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The schedule of further probes of one address.
#[derive(Debug)]
pub(super) struct Sampler {
    phase: Phase,
    /// When the address first answered, or when its first sample began.
    began: Instant,
    /// True if the address is not known to belong to a single peer.
    is_shared: bool,
    /// True if the address has led to this node from outside its host.
    has_led_here: bool,
    has_other_peer: bool,
    /// The answers from this node since the last one from another peer.
    own_answers: usize,
    responses: usize,
    bursts: usize,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// The record of the peer that answered has not arrived.
    Undecided,
    /// The first sample, for which groups wait before they bootstrap.
    First { next_burst: Instant, probes: usize },
    /// Occasional samples, which join networks that have formed separately.
    Later { next_burst: Instant },
}

impl Sampler {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            phase: Phase::Undecided,
            began: now,
            is_shared: false,
            has_led_here: false,
            has_other_peer: false,
            own_answers: 0,
            responses: 0,
            bursts: 0,
        }
    }

    /// Records that the address has led to this node. Returns true if it seems to be alone there.
    pub(super) const fn on_own_answer(&mut self) -> bool {
        self.has_led_here = true;
        self.own_answers += 1;
        self.own_answers >= OWN_ANSWERS
    }

    pub(super) const fn on_other_answer(&mut self) {
        self.has_other_peer = true;
        self.own_answers = 0;
    }

    /// Records that a probe has succeeded. An answer can also be assumed, without a probe.
    pub(super) const fn on_response(&mut self) {
        self.responses += 1;
    }

    pub(super) const fn mark_shared(&mut self) {
        self.is_shared = true;
    }

    /// Returns the number of probes to start now. `is_shared` is `None` while that is unknown.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        is_shared: Option<bool>,
        peers: &dyn Peers,
    ) -> usize {
        let is_shared = if self.has_led_here { Some(true) } else { is_shared };
        self.is_shared = is_shared.unwrap_or(self.is_shared);
        let later = Phase::Later { next_burst: now + self.interval(now, peers) };
        match self.phase {
            Phase::Undecided if is_shared.is_none() => {}
            // All nodes of a large network would sample the same seed, and none of them is alone.
            Phase::Undecided if !self.is_shared || is_large(peers) => self.phase = later,
            Phase::Undecided => {
                self.began = now;
                self.phase = Phase::First { next_burst: now + BURST_INTERVAL, probes: BURST };
                return BURST;
            }
            Phase::First { .. } if !self.delays_bootstrap(now) => self.phase = later,
            Phase::First { next_burst, probes } if now >= next_burst => {
                let count = BURST.min(FIRST_PROBES - probes);
                self.phase =
                    Phase::First { next_burst: now + BURST_INTERVAL, probes: probes + count };
                return count;
            }
            Phase::Later { next_burst } if now >= next_burst && self.is_shared => {
                self.phase = later;
                return self.next_burst();
            }
            Phase::First { .. } | Phase::Later { .. } => {}
        }
        0
    }

    /// Returns when [`poll`](Self::poll) must be called, apart from changes of the node's peers.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        match self.phase {
            Phase::Undecided => self.delays_bootstrap(now).then(|| now + RECORD_POLL),
            Phase::First { next_burst, .. } => Some(next_burst),
            Phase::Later { next_burst } => self.is_shared.then_some(next_burst),
        }
    }

    pub(super) const fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Returns true while groups should wait for more peers from this address.
    pub(super) fn delays_bootstrap(&self, now: Instant) -> bool {
        let elapsed = now.since(self.began);
        let needed = if self.has_other_peer { MIXED_RESPONSES } else { OWN_ANSWERS };
        match self.phase {
            Phase::Undecided => elapsed < SHORT_WAIT,
            Phase::First { .. } if self.responses == 0 => elapsed < SHORT_WAIT,
            Phase::First { .. } => self.responses < needed && elapsed < LONG_WAIT,
            Phase::Later { .. } => false,
        }
    }

    /// Returns the size of a later burst. It varies, because nodes that take turns at a round-robin
    /// balancer could otherwise reach the same backends every time.
    pub(super) const fn next_burst(&mut self) -> usize {
        self.bursts += 1;
        1 + self.bursts % 3
    }

    fn interval(&self, now: Instant, peers: &dyn Peers) -> Duration {
        if is_large(peers) {
            return LARGE_NETWORK_REFRESH_MAX;
        }
        let longest = if peers.is_alone() { ALONE_INTERVAL_MAX } else { REFRESH_MAX };
        (now.since(self.began) / 2).clamp(SHORT_WAIT, longest)
    }
}
