//! What a selection knows about one peer: its rank, its connection and its failures.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Need, Ranking, rtt_history::RttHistory};
use crate::{
    discovery::{Location, PeerEntry, PeerInfo},
    limits,
    time::{Backoff, Instant},
};

/// A function cannot be inspected, so it is tried with these to see whether it reads the round-trip
/// time.
const TRIAL_RTTS: [Duration; 3] =
    [Duration::from_millis(1), Duration::from_millis(30), Duration::from_secs(10)];

/// A peer that a consumer or caller may use.
#[derive(Debug)]
pub(super) struct Candidate {
    entry: PeerEntry,
    rtts: RttHistory,
    connection: Connection,
    /// The rank at the current round-trip time.
    pub(super) rank: u32,
    /// The rank that decides the order: for a peer in use, the best one within its margin.
    pub(super) standing: u32,
    /// True if the ranks have to be evaluated again.
    pub(super) is_stale: bool,
    pub(super) needs_rtt: bool,
    /// False if the rank changes with the noise of measurements.
    pub(super) is_steady: bool,
    pub(super) is_usable: bool,
    /// True for a chosen candidate or a standby.
    pub(super) is_kept: bool,
    survey: Option<Survey>,
    is_wanted: bool,
    pub(super) last_wanted: Option<Instant>,
    /// True if the last round asked for a measurement.
    is_measured: bool,
    failures: u32,
    skipped_until: Instant,
    /// When it lost its place to a better peer.
    pub(super) outranked_at: Option<Instant>,
}

impl Candidate {
    pub(super) fn new(entry: PeerEntry) -> Self {
        Self {
            entry,
            rtts: RttHistory::default(),
            connection: Connection::Unneeded,
            rank: u32::MAX,
            standing: u32::MAX,
            is_stale: true,
            needs_rtt: false,
            is_steady: true,
            is_usable: false,
            is_kept: false,
            survey: None,
            is_wanted: false,
            last_wanted: None,
            is_measured: false,
            failures: 0,
            skipped_until: Instant::ZERO,
            outranked_at: None,
        }
    }

    pub(super) fn set_entry(&mut self, entry: &PeerEntry) {
        if self.entry != *entry {
            self.entry = entry.clone();
            self.is_stale = true;
        }
    }

    pub(super) fn fail(&mut self, now: Instant) {
        if now.since(self.skipped_until) > limits::RANK_RETRY_MAX {
            self.failures = 0;
        }
        // The retries of a peer that is skipped already do not lengthen its next wait.
        if now >= self.skipped_until {
            let backoff = Backoff { min: limits::RANK_RETRY_MIN, max: limits::RANK_RETRY_MAX };
            self.skipped_until = now + backoff.delay(self.failures);
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// Follows the connection, whose latest round-trip time is `rtt` if it exists.
    pub(super) fn observe(
        &mut self,
        rtt: Option<Duration>,
        is_round: bool,
        now: Instant,
        memory: Duration,
    ) {
        let is_due = self.connection != Connection::Open || is_round && self.is_measured;
        if let Some(rtt) = rtt.filter(|_| is_due) {
            self.rtts.add(rtt, now, memory);
            self.is_stale = true;
        }
        self.connection = match self.connection {
            _ if rtt.is_some() => Connection::Open,
            Connection::Open if self.is_wanted => Connection::Failed,
            Connection::Open => Connection::Unneeded,
            Connection::Dialling { until } if now >= until => Connection::Failed,
            unchanged => unchanged,
        };
    }

    /// Returns `true` if the peer is connected or probably will be, and has not failed recently.
    pub(super) fn seems_usable(&self, now: Instant) -> bool {
        !self.is_unreachable() && now >= self.skipped_until
    }

    /// PREF-03: computes the ranks. The margin is applied to the round-trip time, not to the rank,
    /// whose scale only the application knows.
    pub(super) fn evaluate(&mut self, ranking: &Ranking, origin: Option<Location>, in_use: bool) {
        let rank_at = |rtt| ranking.rank(&PeerInfo::new(self.entry.clone(), rtt), origin);
        let rank = rank_at(self.rtts.median());
        self.is_stale = false;
        self.rank = rank;
        self.standing = rank;
        self.is_steady = true;
        self.needs_rtt =
            ranking.is_live() && TRIAL_RTTS.iter().any(|rtt| rank_at(Some(*rtt)) != rank);
        let Some(rtt) = self.rtts.median().filter(|_| self.needs_rtt) else { return };
        let lower = |rtt: Duration| Some(rtt.saturating_sub(limits::RANK_MARGIN));
        let higher = |rtt: Duration| Some(rtt.saturating_add(limits::RANK_MARGIN));
        self.is_steady = rank_at(lower(rtt)) == rank || rank_at(higher(rtt)) == rank;
        if in_use {
            let lowest = self.rtts.lowest().unwrap_or(rtt);
            let fast = lower(lowest - lowest / limits::RANK_MARGIN_PARTS);
            let slow = higher(rtt.saturating_add(rtt / limits::RANK_MARGIN_PARTS));
            self.standing = rank.min(rank_at(fast)).min(rank_at(slow));
        }
    }

    /// PREF-08: returns `true` if no more than the margin separates this candidate from a better one.
    pub(super) fn is_as_near_as(&self, better: &Self, ranking: &Ranking) -> bool {
        if ranking.is_distance() {
            return self.rank.abs_diff(better.rank) <= better.rank / limits::RANK_DISTANCE_PARTS;
        }
        let Some(own) = self.rtts.median().filter(|_| ranking.is_rtt()) else { return false };
        let is_close = |rtt: Duration| {
            own.abs_diff(rtt) <= rtt / limits::RANK_MARGIN_PARTS + limits::RANK_MARGIN
        };
        // With the median alone, a delay of the peer in use would leave it with all the calls.
        [better.rtts.median(), better.rtts.lowest()].into_iter().flatten().any(is_close)
    }

    pub(super) fn survey(&self) -> Option<SurveyKind> {
        self.survey.map(|survey| survey.kind)
    }

    /// Returns the kind of a survey that would start now.
    pub(super) fn next_survey(&self) -> SurveyKind {
        if self.connection == Connection::Open {
            SurveyKind::Connected
        } else if self.last_wanted.is_none() {
            SurveyKind::First
        } else {
            SurveyKind::Redial
        }
    }

    pub(super) fn start_survey(&mut self, kind: SurveyKind, now: Instant) {
        self.survey = Some(Survey { kind, until: now + limits::SURVEY_TIME });
    }

    pub(super) fn end_survey_if_done(&mut self, now: Instant) {
        let is_open = self.connection == Connection::Open;
        self.survey
            .take_if(|survey| now >= survey.until || survey.kind == SurveyKind::First && is_open);
    }

    /// Adds what the candidate's part in the selection needs of its connection.
    pub(super) fn add_needs(&mut self, is_round: bool, now: Instant, needs: &mut Vec<Need>) {
        let peer = self.entry.id();
        let is_wanted = self.is_kept || self.survey.is_some();
        if core::mem::replace(&mut self.is_wanted, is_wanted) != is_wanted {
            needs.push(if is_wanted { Need::Want(peer) } else { Need::Unwant(peer) });
        }
        if is_wanted {
            self.last_wanted = Some(now);
        }
        self.connection = match self.connection {
            Connection::Unneeded if is_wanted => {
                Connection::Dialling { until: now + limits::RANK_DIAL_GRACE }
            }
            Connection::Dialling { .. } if !is_wanted => Connection::Unneeded,
            unchanged => unchanged,
        };
        if is_round {
            self.is_measured = is_wanted && self.needs_rtt && self.connection == Connection::Open;
            needs.extend(self.is_measured.then_some(Need::Measure(peer)));
        }
    }

    pub(super) const fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.connection == Connection::Failed
    }

    /// Returns `true` if the candidate's state will change with time alone.
    pub(super) fn is_waiting(&self, now: Instant) -> bool {
        let is_dialling = matches!(self.connection, Connection::Dialling { .. });
        is_dialling || self.survey.is_some() || now < self.skipped_until
    }
}

/// The state of the connection to a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    /// There is none, and none is wanted.
    Unneeded,
    Dialling {
        until: Instant,
    },
    Open,
    /// It was wanted, and was lost or did not open in time.
    Failed,
}

/// A short period in which a candidate is connected and measured.
#[derive(Clone, Copy, Debug)]
struct Survey {
    kind: SurveyKind,
    until: Instant,
}

/// What a survey costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SurveyKind {
    /// The first dial, whose handshake is measurement enough.
    First,
    Redial,
    /// Only probes, on a connection that exists.
    Connected,
}
