//! Failure detection. A connected peer is alive, and one that this node cannot reach is marked down.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use super::{DiscoveryCore, News, PeerEntryVersion, Step, Timer, connect_reasons::ConnectReason};
use crate::{
    ids::PeerId,
    limits,
    paths::DownReason,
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
/// How many times the check of a gossiped suspicion is extended while its dial is still pending.
const CHECK_ROUNDS: u8 = 4;
/// How many times the check of an alarm waits [`SUSPECT_DELAY`] for its dial to start.
const ALARM_ROUNDS: u8 = 16;

/// This node's failure detector. Its state is local and never replicated.
#[derive(Debug)]
pub(super) struct Liveness {
    /// Suspected peers, which are marked down unless they connect in time.
    silent: BTreeMap<PeerId, Suspect>,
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
enum Evidence {
    /// There is no local evidence; only other nodes suspect the peer.
    Gossip,
    /// The connection was lost. The redial may be delayed by backoff, so this gets extra time.
    Lost,
    /// A dial failed, the connection timed out after an alarm, or the peer closed it to shut down.
    Failed,
}

/// What the reason for a disconnect implies about the peer's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// The peer is alive, or this node closed the connection.
    Harmless,
    /// The peer is shutting down, and its tombstone should follow.
    Leave,
    /// The peer may have failed.
    Loss,
}

impl Liveness {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            silent: BTreeMap::new(),
            losses: VecDeque::new(),
            storm_until: Instant::ZERO,
            late: Duration::ZERO,
            seen: now,
        }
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
    fn lost(&mut self, now: Instant, links_left: usize) {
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
}

impl DiscoveryCore {
    /// Clears any suspicion or down state of a peer. Returns true if it was marked down.
    pub(super) fn revive(&mut self, peer: PeerId, step: &mut Step<'_>) -> bool {
        self.stop_watching(peer, step);
        let revived = self.catalog.revive(&peer);
        if revived {
            self.overlay_changed(peer, true, step);
            self.show(peer, Some(News::Discovered), step);
            self.relay(peer, None);
        }
        revived
    }

    /// Starts suspecting a peer whose connection closed, unless the reason shows that it is alive.
    pub(super) fn link_lost(&mut self, peer: PeerId, reason: DownReason, step: &mut Step<'_>) {
        let Some(version) = self.visible_version(&peer) else { return };
        match Ending::of(reason) {
            Ending::Harmless => {}
            Ending::Leave => self.begin_suspicion(peer, Evidence::Failed, step),
            Ending::Loss => {
                self.liveness.lost(step.now.mono, self.links.len());
                self.wants.add(peer, ConnectReason::Check, Vec::new(), step.out);
                // After an alarm, the unanswered pings were this node's own check.
                let checked =
                    reason == DownReason::Timeout && self.reports.alarm(&peer, version).is_some();
                self.begin_suspicion(
                    peer,
                    if checked { Evidence::Failed } else { Evidence::Lost },
                    step,
                );
            }
        }
    }

    /// Starts suspecting a peer that could not be dialled.
    pub(super) fn dial_failed(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if self.catalog.signed(&peer).is_some() && !self.is_linked(&peer) {
            self.wants.add(peer, ConnectReason::Check, Vec::new(), step.out);
            self.begin_suspicion(peer, Evidence::Failed, step);
        }
        self.redial_failed(peer, step);
    }

    /// Checks a peer that other nodes suspect: pings it if it is connected, and otherwise dials it.
    pub(super) fn check(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if self.is_linked(&peer) {
            self.probe(&peer, step);
        } else if self.catalog.signed(&peer).is_some() {
            self.wants.add(peer, ConnectReason::Check, Vec::new(), step.out);
            self.begin_suspicion(peer, Evidence::Gossip, step);
        }
    }

    /// Stops failure detection for a peer that has connected, left or was purged.
    pub(super) fn stop_watching(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.end_suspicion(peer, step);
        self.end_redials(peer, step);
        self.reports.refute(&peer);
    }

    /// Handles a suspected peer's deadline: extends it, gossips the suspicion, or marks the peer
    /// down.
    pub(super) fn on_suspect_timeout(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let (late, now, version) = (self.liveness.late, step.now.mono, self.visible_version(&peer));
        let Some(silent) = self.liveness.silent.get_mut(&peer) else { return };
        let wait = if late > silent.late {
            let wait = late - silent.late;
            silent.late = late;
            Some(wait.min(limits::SILENCE_MAX))
        } else if let Some(version) = version.filter(|version| *version != silent.version) {
            (silent.version, silent.since, silent.told) = (version, now, false);
            Some(SUSPECT_DELAY)
        } else if let Some(alarm) = self.reports.alarm(&peer, silent.version) {
            silent.after_alarm(alarm, step.paths.dialling_since(&peer), now)
        } else if !silent.told {
            silent.told = true;
            let deadline = silent.since + limits::SILENCE_MAX;
            self.timers.set(Timer::Silence(peer), Some(deadline.max(now)));
            return self.report_silence(peer, step);
        } else if silent.rounds < silent.evidence.rounds() {
            silent.rounds += 1;
            Some(limits::SILENCE_MAX)
        } else {
            None
        };
        if let Some(wait) = wait {
            self.timers.set(Timer::Silence(peer), Some(now + wait));
            return;
        }
        let evidence = silent.evidence;
        self.end_suspicion(peer, step);
        if evidence > Evidence::Gossip {
            self.mark_down(peer, step);
        }
    }

    fn mark_down(&mut self, peer: PeerId, step: &mut Step<'_>) {
        debug_assert!(!self.is_linked(&peer));
        if !self.catalog.mark_down(step.now.mono, peer) {
            return;
        }
        let storm = step.now.mono < self.liveness.storm_until;
        let known = Duration::from_secs(self.catalog.signed_count() as u64);
        let calm = known.clamp(limits::REVIVE_MIN, limits::REVIVE_MANY);
        self.begin_redials(peer, if storm { calm.min(limits::REVIVE_STORM) } else { calm }, step);
        self.overlay_changed(peer, false, step);
        self.hide(peer, step);
        if self.links.is_empty() && self.is_large() {
            self.check_all(step);
        }
    }

    fn begin_suspicion(&mut self, peer: PeerId, evidence: Evidence, step: &mut Step<'_>) {
        let Some(version) = self.visible_version(&peer) else { return };
        let (late, now) = (self.liveness.late, step.now.mono);
        let new = Suspect {
            version,
            since: now,
            told: false,
            late,
            evidence,
            rounds: 0,
            inconclusive: Instant::ZERO,
        };
        let silent = self.liveness.silent.entry(peer).or_insert(new);
        // The deadline has already passed once and the dial has now failed, so decide immediately.
        let failed = evidence == Evidence::Failed && silent.evidence < evidence;
        let verdict = failed && silent.rounds > 0;
        silent.evidence = silent.evidence.max(evidence);
        if verdict {
            self.timers.set(Timer::Silence(peer), Some(now));
        } else if let Some(alarm) = self.reports.alarm(&peer, version) {
            let at = (alarm + limits::CHECK_TIMEOUT).min(now + SUSPECT_DELAY).max(now);
            self.timers.set(Timer::Silence(peer), Some(at));
        } else if self.timers.at(&Timer::Silence(peer)).is_none() {
            self.timers.set(Timer::Silence(peer), Some(now + SUSPECT_DELAY));
        }
        if self.seeds.contains_key(&peer) {
            self.review_seeds(step);
        }
    }

    fn end_suspicion(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.liveness.silent.remove(&peer);
        self.timers.cancel(&Timer::Silence(peer));
        self.wants.release(peer, ConnectReason::Check, step.out);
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
    fn of(reason: DownReason) -> Self {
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
