//! Liveness of peers: links prove life, silence ends it, and hearsay is only a reason to look.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use super::{Discovery, News, PeerEntryVersion, Step, Timer, wants::Why};
use crate::{
    ids::PeerId,
    limits,
    paths::DownReason,
    time::{Instant, Now},
    wire::CloseCode,
};

/// A loop later than this is ill itself, and trusts its deadlines less.
const LATE: Duration = Duration::from_millis(500);
/// Links lost within this time of each other were perhaps lost for one reason.
const STORM_WINDOW: Duration = Duration::from_secs(5);
/// How long peers given up after many links were lost are redialled faster.
const STORM_LIFE: Duration = Duration::from_secs(30);
/// How long a lost peer may be away before others are told of the suspicion.
const DOUBT: Duration = Duration::from_secs(1);
/// How often a check of hearsay is prolonged while no dial has come to an end.
const CHECK_ROUNDS: u8 = 4;

/// Liveness of peers as this node sees it. Not replicated, and apart from news and state.
#[derive(Debug)]
pub(super) struct Liveness {
    /// Peers without a link that are given up unless one comes up in time.
    silent: BTreeMap<PeerId, Silent>,
    /// Peers that were given up.
    down: BTreeMap<PeerId, Down>,
    /// The number of peers in `down` that are being tried again; at most [`limits::REVIVALS`].
    trying: usize,
    /// Versions that were checked on hearsay a short time ago.
    checked: BTreeMap<PeerId, PeerEntryVersion>,
    /// Checks that could still be started, in millionths, at the time `checks_at`.
    checks: u64,
    checks_at: Instant,
    /// When links were lost, in the last [`STORM_WINDOW`].
    losses: VecDeque<Instant>,
    storm_until: Instant,
    /// The sum of all delays of our loop.
    late: Duration,
    seen: Instant,
}

#[derive(Debug)]
struct Silent {
    version: PeerEntryVersion,
    since: Instant,
    /// True once others were told that we suspect the peer.
    told: bool,
    /// [`Liveness::late`] when the deadline was set.
    late: Duration,
    evidence: Evidence,
    /// Times that [`limits::SILENCE_MAX`] passed without a result.
    rounds: u8,
}

/// Evidence of our own about a silent peer, from weak to strong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// No evidence of our own; others suspect the peer.
    Hearsay,
    /// The peer's link was lost. Links may wait before they dial, so this alone takes longer.
    Lost,
    /// A dial failed, or the peer said that it leaves.
    Failed,
}

#[derive(Debug)]
struct Down {
    /// The wait before the next attempt.
    wait: Duration,
    trying: bool,
    tried: Instant,
}

/// The end of a link, by what it says about the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// No sign of death: the peer lives, or we ended the link.
    Harmless,
    /// The peer leaves; its tombstone will tell.
    Farewell,
    /// The peer may be dead.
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

    /// Notes how late this step is, given the deadline that was armed (DISC-34).
    pub(super) fn observe(&mut self, now: Now, deadline: Option<Instant>) {
        let late = deadline.map_or(Duration::ZERO, |at| now.mono.since(at.max(self.seen)));
        if late > LATE {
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

    /// Takes one of the checks that [`limits::CHECKS_PER_SECOND`] allows.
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

    /// Notes a lost link. If many are lost at once, the cause is probably on our side.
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
    /// Ends all doubts about a peer whose link came up.
    pub(super) fn alive(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.end_silence(peer, step);
        self.end_down(peer, step);
        if self.catalog.revive(&peer) {
            self.standing_changed(peer, true, step);
            self.show(peer, Some(News::Discovered), step);
            self.relay(peer, None);
        }
    }

    /// Begins to doubt a peer whose last link ended, unless that was harmless.
    pub(super) fn link_lost(&mut self, peer: PeerId, reason: DownReason, step: &mut Step<'_>) {
        if self.catalog.signed(&peer).is_none() {
            return;
        }
        match Ending::of(reason) {
            Ending::Harmless => {}
            Ending::Farewell => self.begin_silence(peer, Evidence::Failed, step),
            Ending::Loss => {
                self.liveness.lost(step.now.mono, self.links.len());
                self.wants.add(peer, Why::Check, Vec::new(), step.out);
                self.begin_silence(peer, Evidence::Lost, step);
            }
        }
    }

    /// Begins to doubt a peer that could not be dialled.
    pub(super) fn dial_failed(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if self.catalog.signed(&peer).is_some() && !self.is_linked(&peer) {
            self.wants.add(peer, Why::Check, Vec::new(), step.out);
            self.begin_silence(peer, Evidence::Failed, step);
        }
    }

    /// Checks a peer that others hold for dead: hearsay is never believed (DISC-32).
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
        self.wants.add(peer, Why::Check, Vec::new(), step.out);
        self.begin_silence(peer, Evidence::Hearsay, step);
    }

    /// Tries a peer again that we gave up and others hold for alive (DISC-33).
    pub(super) fn rumoured_alive(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(down) = self.liveness.down.get(&peer) else { return };
        // Rumours bring the next attempt forward, but attempts keep their distance.
        let soon = step.now.mono.max(down.tried + limits::CHECK_MEMORY);
        let planned = self.timers.at(&Timer::Redial(peer));
        let sooner = planned.is_some_and(|at| soon < at);
        if !down.trying && sooner && self.liveness.take_check(step.now.mono) {
            self.timers.set(Timer::Redial(peer), Some(soon));
        }
    }

    /// REACH-14: tries soon the peers that were given up, because this node is somewhere else now.
    pub(crate) fn retry(&mut self, now: Instant) {
        for (peer, down) in self.liveness.down.iter().filter(|(_, down)| !down.trying) {
            self.timers.set(Timer::Redial(*peer), Some(now.max(down.tried + limits::REVIVE_MIN)));
        }
    }

    /// Lifts the verdict on a peer whose version advanced: it was about the old version.
    pub(super) fn version_advanced(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.end_down(peer, step);
    }

    /// Stops watching a peer that left or was purged.
    pub(super) fn stop_watching(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.end_silence(peer, step);
        self.end_down(peer, step);
    }

    /// Decides about a peer whose silence lasted to its deadline: to wait longer, to tell others,
    /// or to give it up.
    pub(super) fn silence_over(&mut self, peer: PeerId, step: &mut Step<'_>) {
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
            Some(DOUBT)
        } else if !silent.told {
            silent.told = true;
            let left = (silent.since + limits::SILENCE_MAX).since(step.now.mono);
            self.suspect_aloud(peer);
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
        self.end_silence(peer, step);
        if evidence > Evidence::Hearsay {
            self.give_up(peer, step);
        }
    }

    /// Tries a peer again that was given up, unless too many are being tried.
    pub(super) fn redial(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(down) = self.liveness.down.get_mut(&peer) else { return };
        if self.liveness.trying >= limits::REVIVALS {
            // Attempts to reach living peers end within round trips, so it is dead ones that keep
            // others waiting.
            let wait = self.rng.jittered(limits::REVIVE_MIN, 2);
            self.timers.set(Timer::Redial(peer), Some(step.now.mono + wait));
            return;
        }
        self.liveness.trying += 1;
        down.trying = true;
        down.tried = step.now.mono;
        self.timers.cancel(&Timer::Redial(peer));
        self.timers.set(Timer::Redialled(peer), Some(step.now.mono + limits::ATTEMPT));
        // The entry is hidden, so links would not find its addresses.
        self.wants.add(peer, Why::Revive, self.catalog.last_addrs(&peer), step.out);
    }

    /// Ends an attempt that did not help, and plans the next.
    pub(super) fn redialled(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.wants.release(peer, Why::Revive, step.out);
        let Some(down) = self.liveness.down.get_mut(&peer) else { return };
        if core::mem::replace(&mut down.trying, false) {
            self.liveness.trying -= 1;
        }
        // The peer was evicted from the catalog meanwhile: nothing is left that could be revived.
        if self.catalog.given_up(&peer).is_none() {
            self.liveness.down.remove(&peer);
            return;
        }
        down.wait = (down.wait * 2).min(limits::REVIVE_MAX);
        let wait = self.rng.jittered(down.wait, 8);
        self.timers.set(Timer::Redial(peer), Some(step.now.mono + wait));
    }

    fn give_up(&mut self, peer: PeerId, step: &mut Step<'_>) {
        debug_assert!(!self.is_linked(&peer));
        if !self.catalog.give_up(step.now.mono, peer) {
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
        self.standing_changed(peer, false, step);
        self.hide(peer, step);
    }

    /// Tells others that we suspect a peer, so that they look for themselves.
    fn suspect_aloud(&mut self, peer: PeerId) {
        let Some(entry) = self.catalog.signed(&peer) else { return };
        let version = entry.update_version();
        for (link, outlet) in &mut self.outlets {
            outlet.suspect(peer, version);
            self.ready.insert(*link);
        }
    }

    fn begin_silence(&mut self, peer: PeerId, evidence: Evidence, step: &mut Step<'_>) {
        let Some(entry) = self.catalog.signed(&peer) else { return };
        let version = entry.update_version();
        let late = self.liveness.late;
        let now = step.now.mono;
        let new = Silent { version, since: now, told: false, late, evidence, rounds: 0 };
        let silent = self.liveness.silent.entry(peer).or_insert(new);
        // The check had its time, and now its dial failed: no need to wait for the next round.
        let failed = evidence == Evidence::Failed && silent.evidence < evidence;
        let verdict = failed && silent.rounds > 0;
        silent.evidence = silent.evidence.max(evidence);
        if verdict {
            self.timers.set(Timer::Silence(peer), Some(now));
        } else if self.timers.at(&Timer::Silence(peer)).is_none() {
            self.timers.set(Timer::Silence(peer), Some(now + DOUBT));
        }
    }

    fn end_silence(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.liveness.silent.remove(&peer);
        self.timers.cancel(&Timer::Silence(peer));
        self.wants.release(peer, Why::Check, step.out);
    }

    fn end_down(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if let Some(down) = self.liveness.down.remove(&peer) {
            self.liveness.trying -= usize::from(down.trying);
            self.timers.cancel(&Timer::Redial(peer));
            self.timers.cancel(&Timer::Redialled(peer));
            self.wants.release(peer, Why::Revive, step.out);
        }
    }
}

impl Evidence {
    /// How often the deadline moves if no dial has come to an end.
    const fn rounds(self) -> u8 {
        match self {
            Self::Hearsay => CHECK_ROUNDS,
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
                    Self::Farewell
                }
                CloseCode::IDLE
                | CloseCode::BUSY
                | CloseCode::NOT_ADMITTED
                | CloseCode::UNKNOWN_PEER
                | CloseCode::PROTOCOL_VIOLATION => Self::Harmless,
                _ => Self::Loss,
            },
            DownReason::Local(_) => Self::Harmless,
        }
    }
}
