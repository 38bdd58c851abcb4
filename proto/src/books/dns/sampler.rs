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
/// The most probes of a round once another peer has answered. Those to dead backends get no response.
const FIRST_PROBES: usize = 2 * OWN_ANSWERS;
/// The probes in a row without a response after which a firewall is suspected. A random choice
/// among five backends misses this node that often once in 45,000 times.
const SILENT_PROBES: usize = 3 * OWN_ANSWERS;
/// How long groups wait for the record of the peer that has responded.
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// The time between rounds of the first sample, and how long one lasts if another peer has answered.
const ROUND: Duration = Duration::from_secs(5);
/// How long an external address of this node must be silent to count as a NAT without hairpinning.
pub(super) const HAIRPIN_WAIT: Duration = Duration::from_secs(15);
/// The interval at which the catalog is checked for that record.
const RECORD_POLL: Duration = Duration::from_millis(10);
/// The longest interval between later samples of a node that has no peers.
const ALONE_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The schedule of further probes of one address.
#[derive(Debug, Default)]
pub(super) struct Sampler {
    phase: Phase,
    /// When the address first answered, or when its first sample began.
    began: Instant,
    /// True if the address is not known to belong to a single peer.
    is_shared: bool,
    /// True if the address has led to this node from outside its host.
    has_led_here: bool,
    has_other_peer: bool,
    /// True if anything has responded at the address, if only with a refusal.
    has_contact: bool,
    /// The answers from this node since the last failure or answer from another peer.
    own_answers: usize,
    /// The probes that have failed since anything last responded.
    silent_probes: usize,
    bursts: usize,
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    /// The record of the peer that answered has not arrived.
    #[default]
    Undecided,
    /// The first sample, for which groups wait before they bootstrap.
    First(Round),
    /// No new flow gets a response, so the usual one is probed. If that leads to this node and new
    /// flows stay silent, a stateless firewall drops the packets to other ports.
    UsualFlow { is_answered: bool },
    /// Occasional samples, which join networks that have formed separately.
    Later { next_burst: Instant },
}

/// One round of the first sample. Rounds are repeated while they reach only this node, but not with
/// every probe.
#[derive(Clone, Copy, Debug, Default)]
struct Round {
    began: Instant,
    next_burst: Instant,
    probes: usize,
    responses: usize,
    has_failure: bool,
    is_repeated: bool,
    /// True if the usual flow was answered just before this round.
    follows_usual_answer: bool,
}

impl Round {
    fn new(now: Instant, is_repeated: bool) -> Self {
        Self {
            began: now,
            next_burst: now + BURST_INTERVAL,
            probes: BURST,
            is_repeated,
            ..Self::default()
        }
    }
}

/// The probes to start.
#[derive(Clone, Copy, Debug)]
pub(super) enum Probes {
    InNewFlows(usize),
    InUsualFlow,
}

impl Probes {
    const NONE: Self = Self::InNewFlows(0);
}

/// Why an address that stands for this node may lead to other peers too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// Nothing responds. That is a NAT without hairpinning, or a load balancer that is down.
    Silence,
    /// Something responds, but some or all probes reach no node.
    MissingBackends,
}

impl Sampler {
    pub(super) fn new(now: Instant) -> Self {
        Self { began: now, ..Self::default() }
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
        self.has_contact = true;
        self.silent_probes = 0;
        match &mut self.phase {
            Phase::First(round) => round.responses += 1,
            Phase::UsualFlow { is_answered } => *is_answered = true,
            Phase::Undecided | Phase::Later { .. } => {}
        }
    }

    /// Records that a probe has failed. It `has_contact` if it was refused, or accepted and ignored.
    pub(super) const fn on_failure(&mut self, has_contact: bool) {
        self.has_contact |= has_contact;
        self.silent_probes = if has_contact { 0 } else { self.silent_probes.saturating_add(1) };
        self.own_answers = 0;
        if let Phase::First(round) = &mut self.phase {
            round.has_failure = true;
        }
    }

    pub(super) const fn mark_shared(&mut self) {
        self.is_shared = true;
    }

    /// Returns the probes to start now. `is_shared` is `None` while that is unknown, and
    /// `is_probing` is true while a probe of the address is running.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        is_shared: Option<bool>,
        is_probing: bool,
        peers: &dyn Peers,
    ) -> Probes {
        let is_shared = if self.has_led_here { Some(true) } else { is_shared };
        self.is_shared = is_shared.unwrap_or(self.is_shared);
        let later = Phase::Later { next_burst: now + self.interval(now, peers) };
        match self.phase {
            Phase::Undecided if is_shared.is_none() => {}
            // All nodes of a large network would sample the same seed, and none of them is alone.
            Phase::Undecided if !self.is_shared || is_large(peers) => self.phase = later,
            Phase::Undecided => {
                self.began = now;
                return self.begin_round(Round::new(now, false));
            }
            Phase::First(round) if self.is_complete(now, round, is_probing) => self.phase = later,
            Phase::First(round) if !is_probing && now >= round.began + ROUND => {
                if self.silent_probes < SILENT_PROBES {
                    return self.begin_round(Round::new(now, true));
                }
                self.phase = Phase::UsualFlow { is_answered: false };
                return Probes::InUsualFlow;
            }
            Phase::First(mut round) => {
                if now < round.next_burst {
                    return Probes::NONE;
                }
                let most = if self.has_other_peer { FIRST_PROBES } else { OWN_ANSWERS };
                let count = BURST.min(most - round.probes);
                round.probes += count;
                round.next_burst = now + BURST_INTERVAL;
                self.phase = Phase::First(round);
                return Probes::InNewFlows(count);
            }
            Phase::UsualFlow { .. } if is_probing => {}
            // An answer may come from a balancer that has just recovered, so new flows are tried again.
            Phase::UsualFlow { is_answered } => {
                let round = Round { follows_usual_answer: is_answered, ..Round::new(now, true) };
                return self.begin_round(round);
            }
            Phase::Later { next_burst } if now >= next_burst && self.is_shared => {
                self.phase = later;
                return Probes::InNewFlows(self.next_burst());
            }
            Phase::Later { .. } => {}
        }
        Probes::NONE
    }

    /// Returns when [`poll`](Self::poll) must be called, apart from changes of the node's peers.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        match self.phase {
            Phase::Undecided => self.delays_bootstrap(now).then(|| now + RECORD_POLL),
            Phase::First(round) => Some(round.next_burst),
            Phase::UsualFlow { .. } => None,
            Phase::Later { next_burst } => self.is_shared.then_some(next_burst),
        }
    }

    pub(super) const fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Returns true while groups should wait for more peers from this address.
    pub(super) fn delays_bootstrap(&self, now: Instant) -> bool {
        match self.phase {
            Phase::Undecided => now.since(self.began) < SHORT_WAIT,
            Phase::First(_) | Phase::UsualFlow { .. } => self.doubt().is_none(),
            Phase::Later { .. } => false,
        }
    }

    /// Returns why groups should wait as for a missing seed, once the first round has failed.
    pub(super) const fn doubt(&self) -> Option<Doubt> {
        match self.phase {
            _ if self.has_other_peer => None,
            Phase::First(Round { is_repeated: true, .. }) | Phase::UsualFlow { .. } => {
                Some(if self.has_contact { Doubt::MissingBackends } else { Doubt::Silence })
            }
            _ => None,
        }
    }

    /// Returns the size of a later burst. It varies, because nodes that take turns at a round-robin
    /// balancer could otherwise reach the same backends every time.
    pub(super) const fn next_burst(&mut self) -> usize {
        self.bursts += 1;
        1 + self.bursts % 3
    }

    /// Returns the probes to start now.
    const fn begin_round(&mut self, round: Round) -> Probes {
        self.phase = Phase::First(round);
        Probes::InNewFlows(BURST)
    }

    /// Returns true if this round ends the first sample.
    fn is_complete(&self, now: Instant, round: Round, is_probing: bool) -> bool {
        if self.has_other_peer {
            round.responses >= MIXED_RESPONSES || now >= round.began + ROUND
        } else if self.has_contact {
            let is_alone = round.responses >= OWN_ANSWERS && !round.has_failure;
            let is_firewalled = round.follows_usual_answer && self.silent_probes >= OWN_ANSWERS;
            // This node responds at once, so the probes that are still running may be the others'.
            (is_alone || is_firewalled) && !is_probing
        } else {
            now >= self.began + HAIRPIN_WAIT
        }
    }

    fn interval(&self, now: Instant, peers: &dyn Peers) -> Duration {
        if is_large(peers) {
            return LARGE_NETWORK_REFRESH_MAX;
        }
        let longest = if peers.is_alone() { ALONE_INTERVAL_MAX } else { REFRESH_MAX };
        (now.since(self.began) / 2).clamp(SHORT_WAIT, longest)
    }
}
