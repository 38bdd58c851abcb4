//! Failure detection. A connected peer is alive, an unreachable one is marked down, and another
//! node's suspicion only triggers a local check.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use super::{Discovery, News, PeerEntryVersion, Step, Timer, connect_reasons::ConnectReason};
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

/// This node's failure detector. Its state is local and never replicated.
#[derive(Debug)]
pub(super) struct Liveness {
    /// Suspected peers, which are marked down unless they connect in time.
    silent: BTreeMap<PeerId, Suspect>,
    /// Peers that are marked down.
    down: BTreeMap<PeerId, Down>,
    /// The number of peers in `down` that are being redialled, at most [`limits::REVIVALS`].
    trying: usize,
    /// The record versions recently checked because another node suspected the peer.
    checked: BTreeMap<PeerId, PeerEntryVersion>,
    /// A token bucket for such checks: the tokens available at `checks_at`, in millionths.
    checks: u64,
    checks_at: Instant,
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
    /// How many times [`limits::SILENCE_MAX`] has passed without a dial result.
    rounds: u8,
}

/// The local evidence that a suspected peer has failed, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// There is no local evidence; only other nodes suspect the peer.
    Gossip,
    /// The connection was lost. The redial may be delayed by backoff, so this gets extra time.
    Lost,
    /// A dial failed, or the peer closed the connection to shut down.
    Failed,
}

#[derive(Debug)]
struct Down {
    /// The backoff before the next redial.
    wait: Duration,
    trying: bool,
    tried: Instant,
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
            down: BTreeMap::new(),
            trying: 0,
            checked: BTreeMap::new(),
            checks: limits::CHECKS_PER_SECOND as u64 * 1_000_000,
            checks_at: now,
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

    pub(super) fn is_down(&self, peer: &PeerId) -> bool {
        self.down.contains_key(peer)
    }

    pub(super) fn is_silent(&self, peer: &PeerId) -> bool {
        self.silent.contains_key(peer)
    }

    pub(super) fn forget_check(&mut self, peer: &PeerId) {
        self.checked.remove(peer);
    }

    /// Takes a token for one check. Returns false if [`limits::CHECKS_PER_SECOND`] is exceeded.
    fn take_check(&mut self, now: Instant) -> bool {
        let rate = u64::from(limits::CHECKS_PER_SECOND);
        let micros = u64::try_from(now.since(self.checks_at).as_micros()).unwrap_or(u64::MAX);
        self.checks = self.checks.saturating_add(micros.saturating_mul(rate)).min(rate * 1_000_000);
        self.checks_at = now;
        let allowed = self.checks >= 1_000_000;
        if allowed {
            self.checks -= 1_000_000;
        }
        allowed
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

impl Discovery {
    /// Clears any suspicion or down state of a peer that has connected.
    pub(super) fn alive(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.end_suspicion(peer, step);
        self.end_down(peer, step);
        if self.catalog.revive(&peer) {
            self.overlay_changed(peer, true, step);
            self.show(peer, Some(News::Discovered), step);
            self.relay(peer, None);
        }
    }

    /// Starts suspecting a peer whose connection closed, unless the reason shows that it is alive.
    pub(super) fn link_lost(&mut self, peer: PeerId, reason: DownReason, step: &mut Step<'_>) {
        if self.catalog.signed(&peer).is_none() {
            return;
        }
        match Ending::of(reason) {
            Ending::Harmless => {}
            Ending::Leave => self.begin_suspicion(peer, Evidence::Failed, step),
            Ending::Loss => {
                self.liveness.lost(step.now.mono, self.links.len());
                self.wants.add(peer, ConnectReason::Check, Vec::new(), step.out);
                self.begin_suspicion(peer, Evidence::Lost, step);
            }
        }
    }

    /// Starts suspecting a peer that could not be dialled.
    pub(super) fn dial_failed(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if self.catalog.signed(&peer).is_some() && !self.is_linked(&peer) {
            self.wants.add(peer, ConnectReason::Check, Vec::new(), step.out);
            self.begin_suspicion(peer, Evidence::Failed, step);
        }
    }

    /// Dials a peer that another node suspects, instead of trusting the report (DISC-32).
    pub(super) fn suspected(
        &mut self,
        peer: PeerId,
        version: PeerEntryVersion,
        step: &mut Step<'_>,
    ) {
        let visible = self.catalog.signed(&peer).is_some_and(|e| e.update_version() == version);
        let known = self.liveness.silent.contains_key(&peer)
            || self.liveness.checked.get(&peer) == Some(&version);
        if !visible || known || self.is_linked(&peer) {
            return;
        }
        if !self.liveness.take_check(step.now.mono) {
            return;
        }
        self.liveness.checked.insert(peer, version);
        self.timers.set(Timer::Checked(peer), Some(step.now.mono + limits::CHECK_MEMORY));
        self.wants.add(peer, ConnectReason::Check, Vec::new(), step.out);
        self.begin_suspicion(peer, Evidence::Gossip, step);
    }

    /// Redials a peer early that is marked down here but that another node considers alive
    /// (DISC-33).
    pub(super) fn reported_alive(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(down) = self.liveness.down.get(&peer) else { return };
        // The report brings the next attempt forward, but attempts stay rate-limited.
        let soon = step.now.mono.max(down.tried + limits::CHECK_MEMORY);
        let planned = self.timers.at(&Timer::Redial(peer));
        let sooner = planned.is_some_and(|at| soon < at);
        if !down.trying && sooner && self.liveness.take_check(step.now.mono) {
            self.timers.set(Timer::Redial(peer), Some(soon));
        }
    }

    /// REACH-14: schedules early redials of all peers marked down, because this node's network
    /// changed.
    pub(crate) fn retry(&mut self, now: Instant) {
        for (peer, down) in self.liveness.down.iter().filter(|(_, down)| !down.trying) {
            self.timers.set(Timer::Redial(*peer), Some(now.max(down.tried + limits::REVIVE_MIN)));
        }
    }

    /// Clears the down state of a peer whose record has a new version.
    pub(super) fn version_advanced(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.end_down(peer, step);
    }

    /// Stops failure detection for a peer that left or was purged.
    pub(super) fn stop_watching(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.end_suspicion(peer, step);
        self.end_down(peer, step);
    }

    /// Handles a suspected peer's deadline: extends it, gossips the suspicion, or marks the peer
    /// down.
    pub(super) fn on_suspect_timeout(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let late = self.liveness.late;
        let version = self.catalog.signed(&peer).map(|entry| entry.update_version());
        let Some(silent) = self.liveness.silent.get_mut(&peer) else { return };
        let evidence = silent.evidence;
        let wait = if late > silent.late {
            let wait = late - silent.late;
            silent.late = late;
            Some(wait.min(limits::SILENCE_MAX))
        } else if let Some(version) = version.filter(|version| *version != silent.version) {
            (silent.version, silent.since, silent.told) = (version, step.now.mono, false);
            Some(SUSPECT_DELAY)
        } else if !silent.told {
            silent.told = true;
            let left = (silent.since + limits::SILENCE_MAX).since(step.now.mono);
            self.gossip_suspicion(peer);
            Some(left)
        } else if silent.rounds < evidence.rounds() {
            silent.rounds += 1;
            Some(limits::SILENCE_MAX)
        } else {
            None
        };
        if let Some(wait) = wait {
            self.timers.set(Timer::Silence(peer), Some(step.now.mono + wait));
            return;
        }
        self.end_suspicion(peer, step);
        if evidence > Evidence::Gossip {
            self.mark_down(peer, step);
        }
    }

    /// Redials a peer that is marked down, unless too many redials are in progress.
    pub(super) fn redial(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(down) = self.liveness.down.get_mut(&peer) else { return };
        if self.liveness.trying >= limits::REVIVALS {
            // Dials to live peers finish quickly, so the slots are mostly held by dead ones.
            let wait = self.rng.jittered(limits::REVIVE_MIN, 2);
            self.timers.set(Timer::Redial(peer), Some(step.now.mono + wait));
            return;
        }
        self.liveness.trying += 1;
        down.trying = true;
        down.tried = step.now.mono;
        self.timers.cancel(&Timer::Redial(peer));
        self.timers.set(Timer::Redialled(peer), Some(step.now.mono + limits::ATTEMPT));
        // The record is hidden, so the links core cannot look up its addresses.
        self.wants.add(peer, ConnectReason::Revive, self.catalog.last_addrs(&peer), step.out);
    }

    /// Ends a failed redial and schedules the next one with backoff.
    pub(super) fn redialled(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.wants.release(peer, ConnectReason::Revive, step.out);
        let Some(down) = self.liveness.down.get_mut(&peer) else { return };
        if core::mem::replace(&mut down.trying, false) {
            self.liveness.trying -= 1;
        }
        // The peer has been evicted from the catalog in the meantime.
        if self.catalog.given_up(&peer).is_none() {
            self.liveness.down.remove(&peer);
            return;
        }
        down.wait = (down.wait * 2).min(limits::REVIVE_MAX);
        let wait = self.rng.jittered(down.wait, 8);
        self.timers.set(Timer::Redial(peer), Some(step.now.mono + wait));
    }

    fn mark_down(&mut self, peer: PeerId, step: &mut Step<'_>) {
        debug_assert!(!self.is_linked(&peer));
        if !self.catalog.mark_down(step.now.mono, peer) {
            return;
        }
        let now = step.now.mono;
        let storm = now < self.liveness.storm_until;
        let known = Duration::from_secs(self.catalog.signed_count() as u64);
        let calm = known.clamp(limits::REVIVE_MIN, limits::REVIVE_MANY);
        let wait = if storm { calm.min(limits::REVIVE_STORM) } else { calm };
        self.liveness.down.insert(peer, Down { wait, trying: false, tried: now });
        let wait = self.rng.jittered(wait, 8);
        self.timers.set(Timer::Redial(peer), Some(now + wait));
        self.overlay_changed(peer, false, step);
        self.hide(peer, step);
    }

    /// Gossips that a peer is suspected, so that other nodes check it themselves.
    fn gossip_suspicion(&mut self, peer: PeerId) {
        let Some(entry) = self.catalog.signed(&peer) else { return };
        let version = entry.update_version();
        for (link, queue) in &mut self.queues {
            queue.suspect(peer, version);
            self.ready.insert(*link);
        }
    }

    fn begin_suspicion(&mut self, peer: PeerId, evidence: Evidence, step: &mut Step<'_>) {
        let Some(entry) = self.catalog.signed(&peer) else { return };
        let version = entry.update_version();
        let late = self.liveness.late;
        let now = step.now.mono;
        let new = Suspect { version, since: now, told: false, late, evidence, rounds: 0 };
        let silent = self.liveness.silent.entry(peer).or_insert(new);
        // The deadline has already passed once and the dial has now failed, so decide immediately.
        let failed = evidence == Evidence::Failed && silent.evidence < evidence;
        let verdict = failed && silent.rounds > 0;
        silent.evidence = silent.evidence.max(evidence);
        if verdict {
            self.timers.set(Timer::Silence(peer), Some(now));
        } else if self.timers.at(&Timer::Silence(peer)).is_none() {
            self.timers.set(Timer::Silence(peer), Some(now + SUSPECT_DELAY));
        }
    }

    fn end_suspicion(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.liveness.silent.remove(&peer);
        self.timers.cancel(&Timer::Silence(peer));
        self.wants.release(peer, ConnectReason::Check, step.out);
    }

    fn end_down(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if let Some(down) = self.liveness.down.remove(&peer) {
            self.liveness.trying -= usize::from(down.trying);
            self.timers.cancel(&Timer::Redial(peer));
            self.timers.cancel(&Timer::Redialled(peer));
            self.wants.release(peer, ConnectReason::Revive, step.out);
        }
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
