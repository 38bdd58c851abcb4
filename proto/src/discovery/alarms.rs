//! Failure reports from other nodes. A suspicion that a second node confirms becomes an alarm,
//! which reaches every node at once. Neither is trusted: each node checks for itself (DISC-32,
//! DISC-48).

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use super::{DiscoveryCore, PeerEntryVersion, Step, Timer, send_queue::Gossip};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    time::Instant,
    token_bucket::Bucket,
};

/// The interval at which reports that wait for a check are looked at again.
const BACKLOG_POLL: Duration = Duration::from_millis(100);

/// The recent failure reports.
#[derive(Debug, Default)]
pub(super) struct Reports {
    by_peer: BTreeMap<PeerId, Report>,
    /// The peers whose check has not started.
    backlog: BTreeSet<PeerId>,
    /// The rate limit of checks; see [`limits::CHECKS_PER_SECOND`].
    checks: Bucket,
}

#[derive(Clone, Copy, Debug)]
struct Report {
    version: PeerEntryVersion,
    level: Level,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Level {
    /// A neighbour suspects the peer.
    Suspected,
    /// An alarm was raised or received at this time.
    Alarm(Instant),
    /// The peer has connected since the alarm.
    Refuted,
}

impl Reports {
    /// Returns the time of the unrefuted alarm about this version of a peer.
    pub(super) fn alarm(&self, peer: &PeerId, version: PeerEntryVersion) -> Option<Instant> {
        match self.get(peer, version)? {
            Level::Alarm(at) => Some(at),
            Level::Suspected | Level::Refuted => None,
        }
    }

    pub(super) fn refute(&mut self, peer: &PeerId) {
        self.backlog.remove(peer);
        if let Some(report) = self.by_peer.get_mut(peer).filter(|it| it.level != Level::Suspected) {
            report.level = Level::Refuted;
        }
    }

    fn get(&self, peer: &PeerId, version: PeerEntryVersion) -> Option<Level> {
        self.by_peer.get(peer).filter(|it| it.version == version).map(|it| it.level)
    }

    fn take_check(&mut self, now: Instant) -> bool {
        let second = Duration::from_secs(1);
        self.checks.take(second / limits::CHECKS_PER_SECOND, second, now)
    }
}

impl DiscoveryCore {
    /// Handles the start or the end of a connection's silence, which the transport reports.
    pub(super) fn on_silence(&mut self, link: LinkId, silent: bool, step: &mut Step<'_>) {
        let Some(queue) = self.queues.get_mut(&link) else { return };
        queue.silent = silent;
        let peer = queue.peer;
        if silent && !self.is_small() {
            self.report_silence(peer, step);
        }
    }

    /// Tells other nodes that a peer does not answer this node.
    pub(super) fn report_silence(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(version) = self.visible_version(&peer) else { return };
        match self.reports.get(&peer, version) {
            Some(Level::Alarm(_)) => {}
            Some(Level::Suspected) if !self.is_small() => self.on_alarm(peer, version, None, step),
            Some(Level::Suspected | Level::Refuted) | None => {
                let large = self.is_large();
                for (link, queue) in self.queues.iter_mut().filter(|(_, it)| it.gossips(large)) {
                    queue.suspect(peer, version);
                    self.ready.insert(*link);
                }
            }
        }
    }

    /// Checks a peer that a neighbour suspects.
    pub(super) fn on_suspect(
        &mut self,
        peer: PeerId,
        version: PeerEntryVersion,
        step: &mut Step<'_>,
    ) {
        if self.visible_version(&peer) != Some(version)
            || self.reports.get(&peer, version).is_some()
        {
            return;
        }
        let link = self.links.get(&peer).and_then(|link| self.queues.get(link));
        let silent = link.map_or_else(|| self.liveness.is_reported(&peer), |queue| queue.silent);
        let checking = link.is_some() || self.liveness.is_silent(&peer);
        if checking && self.is_small() {
            return;
        }
        if silent {
            self.on_alarm(peer, version, None, step);
        } else if checking || self.reports.take_check(step.now.mono) {
            self.remember(peer, Report { version, level: Level::Suspected }, step);
            self.check(peer, step);
        } else if !self.is_small() {
            self.remember(peer, Report { version, level: Level::Suspected }, step);
            self.reports.backlog.insert(peer);
            self.start_checks(step);
        }
    }

    /// Forwards a new alarm, and checks the peer. `from` is `None` if this node raises it.
    pub(super) fn on_alarm(
        &mut self,
        peer: PeerId,
        version: PeerEntryVersion,
        from: Option<LinkId>,
        step: &mut Step<'_>,
    ) {
        // The peer's last record may not have reached this node.
        let Some(version) = self.visible_version(&peer).filter(|ours| *ours <= version) else {
            return;
        };
        if self.reports.get(&peer, version).is_some_and(|level| level != Level::Suspected) {
            return;
        }
        self.remember(peer, Report { version, level: Level::Alarm(step.now.mono) }, step);
        let large = self.is_large();
        for (link, queue) in &mut self.queues {
            if Some(*link) != from && queue.peer != peer && queue.gossips(large) {
                queue.alarm(peer, version);
                self.ready.insert(*link);
            }
        }
        if self.is_linked(&peer) || self.liveness.is_silent(&peer) {
            self.check(peer, step);
        } else {
            self.reports.backlog.insert(peer);
            self.start_checks(step);
        }
    }

    /// Sends the current alarms to a new neighbour, which may learn of these peers from this node.
    pub(super) fn repeat_alarms(&mut self, link: LinkId) {
        let Some(queue) = self.queues.get_mut(&link) else { return };
        debug_assert_eq!(queue.gossip, Gossip::Active);
        for (peer, report) in &self.reports.by_peer {
            if matches!(report.level, Level::Alarm(_)) && self.catalog.signed(peer).is_some() {
                queue.alarm(*peer, report.version);
            }
        }
    }

    /// Checks every peer, because this node is isolated and no alarm can reach it.
    pub(super) fn check_all(&mut self, step: &mut Step<'_>) {
        if self.reports.backlog.is_empty() {
            self.reports.backlog.extend(self.catalog.signed_peers().map(|entry| entry.id()));
            self.start_checks(step);
        }
    }

    /// Starts the checks of waiting reports, as far as the limits allow.
    pub(super) fn start_checks(&mut self, step: &mut Step<'_>) {
        while let Some(peer) = self.reports.backlog.first().copied() {
            let needed = self.links.is_empty() || self.reports.by_peer.contains_key(&peer);
            if !needed || self.liveness.is_silent(&peer) {
                self.reports.backlog.remove(&peer);
                continue;
            }
            let room = self.liveness.suspects() < limits::CHECKS_AT_ONCE;
            if !room || !self.reports.take_check(step.now.mono) {
                if self.timers.at(&Timer::Backlog).is_none() {
                    self.timers.set(Timer::Backlog, Some(step.now.mono + BACKLOG_POLL));
                }
                return;
            }
            self.reports.backlog.remove(&peer);
            self.check(peer, step);
        }
    }

    /// Drops a report once its check has ended, so that the peer can be checked again.
    pub(super) fn expire_report(&mut self, peer: PeerId, step: &Step<'_>) {
        let alarmed =
            self.reports.by_peer.get(&peer).is_some_and(|it| it.level != Level::Suspected);
        if self.reports.backlog.contains(&peer) || alarmed && self.liveness.is_silent(&peer) {
            self.timers.set(Timer::Checked(peer), Some(step.now.mono + limits::SILENCE_MAX));
        } else {
            self.reports.by_peer.remove(&peer);
        }
    }

    pub(super) fn visible_version(&self, peer: &PeerId) -> Option<PeerEntryVersion> {
        self.catalog.signed(peer).map(|entry| entry.update_version())
    }

    fn remember(&mut self, peer: PeerId, report: Report, step: &Step<'_>) {
        self.reports.by_peer.insert(peer, report);
        self.timers.set(Timer::Checked(peer), Some(step.now.mono + limits::CHECK_MEMORY));
    }
}
