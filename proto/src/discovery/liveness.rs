//! Suspected peers and their deadlines. A connected peer is alive, and one that this node cannot
//! reach is marked down.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::{
    PeerEntryVersion, alarms::Reports, connect_reasons::ConnectReason, context::Cx, timer::Timer,
};
use crate::{
    ids::PeerId,
    limits,
    support::{paths::DownReason, sorted::SortedMap},
    time::{Instant, Now},
    wire::CloseCode,
};

/// A step delayed by more than this indicates a local stall, and extends the failure deadlines.
const STALL_THRESHOLD: Duration = Duration::from_millis(500);
/// Connections lost within this window may have a common cause.
const STORM_WINDOW: Duration = Duration::from_secs(5);
/// How long after losing many connections at once peers are redialled faster.
const STORM_LIFE: Duration = Duration::from_secs(30);
/// How long a peer may be unreachable before the suspicion is gossiped.
const SUSPECT_DELAY: Duration = Duration::from_secs(1);
/// The same on an overloaded node, which also marks no peer down sooner.
const OVERLOAD_DELAY: Duration = Duration::from_secs(30);
/// How many times the check of a gossiped suspicion is extended while its dial is still pending.
const CHECK_ROUNDS: u8 = 4;
/// How many times the check of an alarm waits [`SUSPECT_DELAY`] for its dial to start.
const ALARM_ROUNDS: u8 = 16;

/// The peers that this node suspects, and the signs that the fault is its own.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// Suspected peers, which are marked down unless they connect in time.
    silent: SortedMap<PeerId, Suspect>,
    /// The times at which connections were lost within the last [`STORM_WINDOW`].
    losses: VecDeque<Instant>,
    storm_until: Instant,
    /// The total time for which this node's event loop has stalled.
    late: Duration,
    seen: Instant,
}

#[derive(Debug)]
struct Suspect {
    version: PeerEntryVersion,
    since: Instant,
    /// True once the suspicion has been gossiped.
    told: bool,
    /// The value of [`Liveness::late`] when the deadline was set.
    late: Duration,
    evidence: Evidence,
    /// How many times the deadline has passed without a dial result.
    rounds: u8,
    /// The last time after an alarm at which no dial was waiting for an answer.
    inconclusive: Instant,
}

/// The local evidence that a suspected peer has failed, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// There is no local evidence; only other nodes suspect the peer.
    Gossip,
    /// The connection was lost. The redial may be delayed by backoff, so this gets extra time.
    Lost,
    /// A dial failed, the connection timed out after an alarm, or the peer closed it to shut down.
    Failed,
}

/// What the reason for a disconnect implies about the peer's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The peer is alive, or this node closed the connection.
    Harmless,
    /// The peer is shutting down, and its tombstone should follow.
    Leave,
    /// The peer may have failed.
    Loss,
}

/// What follows from a suspected peer's deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The deadline was extended, or the suspicion has ended without evidence.
    None,
    /// Other nodes are to be told of the suspicion.
    Report,
    /// The peer is to be marked down.
    Down,
}

impl Liveness {
    pub(super) fn new(now: Instant) -> Self {
        Self { seen: now, ..Self::default() }
    }

    /// Records how much later than its timer `deadline` this step runs (DISC-34).
    pub(super) fn observe(&mut self, now: Now, deadline: Option<Instant>) {
        let late = deadline.map_or(Duration::ZERO, |at| now.mono.since(at.max(self.seen)));
        if late > STALL_THRESHOLD {
            self.late += late;
        }
        self.seen = self.seen.max(now.mono);
    }

    pub(super) fn is_silent(&self, peer: &PeerId) -> bool {
        self.silent.contains_key(peer)
    }

    /// Returns true if a peer has been unreachable for long enough to tell other nodes.
    pub(super) fn is_reported(&self, peer: &PeerId) -> bool {
        self.silent.get(peer).is_some_and(|suspect| suspect.told)
    }

    pub(super) fn suspects(&self) -> usize {
        self.silent.len()
    }

    /// Records a lost connection. If many are lost at once, the cause is probably local.
    pub(super) fn lost(&mut self, now: Instant, links_left: usize) {
        while self.losses.front().is_some_and(|at| now.since(*at) > STORM_WINDOW)
            || self.losses.len() >= limits::LINKS
        {
            self.losses.pop_front();
        }
        self.losses.push_back(now);
        let known = links_left + self.losses.len();
        if known >= 4 && self.losses.len() * 10 > known * 3 {
            self.storm_until = now + STORM_LIFE;
        }
    }

    /// Returns true if many connections were lost at once a short time ago.
    pub(super) fn is_storm(&self, now: Instant) -> bool {
        now < self.storm_until
    }

    /// Handles a suspected peer's deadline: extends it, or ends the suspicion.
    pub(super) fn on_deadline(
        &mut self,
        peer: PeerId,
        reports: &Reports,
        is_overloaded: bool,
        cx: &mut Cx<'_>,
    ) -> Verdict {
        let late = self.late;
        let now = cx.now.mono;
        let version = cx.visible_version(&peer);
        let Some(silent) = self.silent.get_mut(&peer) else { return Verdict::None };
        let wait = if late > silent.late {
            let wait = late - silent.late;
            silent.late = late;
            Some(wait.min(limits::SILENCE_MAX))
        } else if let Some(version) = version.filter(|version| *version != silent.version) {
            (silent.version, silent.since, silent.told) = (version, now, false);
            Some(SUSPECT_DELAY)
        } else if is_overloaded && now.since(silent.since) < OVERLOAD_DELAY {
            // A false report makes every node dial, which adds to the overload (DISC-80).
            Some(SUSPECT_DELAY)
        } else if let Some(alarm) = reports.alarm(&peer, silent.version) {
            silent.after_alarm(alarm, cx.paths.dialling_since(&peer), now)
        } else if !silent.told {
            silent.told = true;
            let deadline = silent.since + limits::SILENCE_MAX;
            cx.timers.set(Timer::Silence(peer), Some(deadline.max(now)));
            return Verdict::Report;
        } else if silent.rounds < silent.evidence.rounds() {
            silent.rounds += 1;
            Some(limits::SILENCE_MAX)
        } else {
            None
        };
        if let Some(wait) = wait {
            cx.timers.set(Timer::Silence(peer), Some(now + wait));
            return Verdict::None;
        }
        let evidence = silent.evidence;
        self.end_suspicion(peer, cx);
        if evidence > Evidence::Gossip { Verdict::Down } else { Verdict::None }
    }

    /// Suspects a peer, or adds evidence to its suspicion, and sets its deadline.
    pub(super) fn begin_suspicion(
        &mut self,
        peer: PeerId,
        version: PeerEntryVersion,
        evidence: Evidence,
        reports: &Reports,
        cx: &mut Cx<'_>,
    ) {
        let late = self.late;
        let now = cx.now.mono;
        let new = Suspect {
            version,
            since: now,
            told: false,
            late,
            evidence,
            rounds: 0,
            inconclusive: Instant::ZERO,
        };
        let silent = self.silent.entry(peer).or_insert(new);
        // The deadline has already passed once and the dial has now failed, so decide immediately.
        let failed = evidence == Evidence::Failed && silent.evidence < evidence;
        let verdict = failed && silent.rounds > 0;
        silent.evidence = silent.evidence.max(evidence);
        if verdict {
            cx.timers.set(Timer::Silence(peer), Some(now));
        } else if let Some(alarm) = reports.alarm(&peer, version) {
            let at = (alarm + limits::CHECK_TIMEOUT).min(now + SUSPECT_DELAY).max(now);
            cx.timers.set(Timer::Silence(peer), Some(at));
        } else if cx.timers.at(&Timer::Silence(peer)).is_none() {
            cx.timers.set(Timer::Silence(peer), Some(now + SUSPECT_DELAY));
        }
    }

    pub(super) fn end_suspicion(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.silent.remove(&peer);
        cx.timers.cancel(&Timer::Silence(peer));
        cx.release(peer, ConnectReason::Check);
    }
}

impl Suspect {
    /// Returns how much longer to wait after an alarm, or `None` to decide now. `dial` is the start
    /// of this node's unanswered dial, which counts as failed after [`limits::CHECK_TIMEOUT`].
    fn after_alarm(
        &mut self,
        alarm: Instant,
        dial: Option<Instant>,
        now: Instant,
    ) -> Option<Duration> {
        self.told = true;
        let failed = (self.evidence == Evidence::Failed).then(|| alarm.max(self.inconclusive));
        let Some(since) = failed.or(dial) else {
            // The dial is queued or was answered. If it fails later, it gets time for a retry.
            self.inconclusive = now;
            self.rounds += 1;
            return (self.rounds < ALARM_ROUNDS).then_some(SUSPECT_DELAY);
        };
        let left = (since + limits::CHECK_TIMEOUT).since(now);
        if left.is_zero() {
            self.evidence = Evidence::Failed;
        }
        Some(left).filter(|left| !left.is_zero())
    }
}

impl Evidence {
    /// Returns how many times the deadline is extended while no dial has finished.
    const fn rounds(self) -> u8 {
        match self {
            Self::Gossip => CHECK_ROUNDS,
            Self::Lost => 1,
            Self::Failed => 0,
        }
    }
}

impl Ending {
    pub(super) fn of(reason: DownReason) -> Self {
        match reason {
            DownReason::Timeout
            | DownReason::Lost
            | DownReason::Finished
            | DownReason::Local(CloseCode::TIMEOUT) => Self::Loss,
            DownReason::Closed(code) => match code {
                CloseCode::GRACEFUL_SHUTDOWN | CloseCode::SUCCESS | CloseCode::CANCELLED => {
                    Self::Leave
                }
                CloseCode::IDLE
                | CloseCode::BUSY
                | CloseCode::NOT_ADMITTED
                | CloseCode::UNKNOWN_PEER
                | CloseCode::PROTOCOL_VIOLATION => Self::Harmless,
                _ if code.is_about_secret() => Self::Harmless,
                _ => Self::Loss,
            },
            DownReason::Local(_) => Self::Harmless,
        }
    }
}
