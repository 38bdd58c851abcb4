//! Failure reports from other nodes. A suspicion that a second node confirms becomes an alarm,
//! which reaches every node at once. Neither is trusted: each node checks for itself (DISC-32,
//! DISC-48).

use alloc::collections::BTreeSet;
use core::time::Duration;

use super::{PeerEntryVersion, context::Cx, send_queue::Gossip, timer::Timer};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    support::{sorted::SortedMap, token_bucket::Bucket},
    time::Instant,
};

/// The recent failure reports.
#[derive(Debug, Default)]
pub(super) struct Reports {
    by_peer: SortedMap<PeerId, Report>,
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

/// How far a report has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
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
        match self.level(peer, version)? {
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

    pub(super) fn level(&self, peer: &PeerId, version: PeerEntryVersion) -> Option<Level> {
        self.by_peer.get(peer).filter(|it| it.version == version).map(|it| it.level)
    }

    /// Returns true if the rate limit allows another check, and counts it.
    pub(super) fn take_check(&mut self, now: Instant) -> bool {
        let second = Duration::from_secs(1);
        self.checks.take(second / limits::CHECKS_PER_SECOND, second, now)
    }

    /// Returns true if any version of the peer is reported.
    pub(super) fn contains(&self, peer: &PeerId) -> bool {
        self.by_peer.contains_key(peer)
    }

    pub(super) fn remember(
        &mut self,
        peer: PeerId,
        version: PeerEntryVersion,
        level: Level,
        cx: &mut Cx<'_>,
    ) {
        self.by_peer.insert(peer, Report { version, level });
        cx.arm(Timer::Checked(peer), limits::CHECK_MEMORY);
    }

    /// Drops a report once its check has ended, so that the peer can be checked again.
    pub(super) fn expire(&mut self, peer: PeerId, is_suspected: bool, cx: &mut Cx<'_>) {
        let report = self.by_peer.get(&peer);
        let alarmed = report.is_some_and(|report| report.level != Level::Suspected);
        if self.backlog.contains(&peer) || alarmed && is_suspected {
            cx.arm(Timer::Checked(peer), limits::SILENCE_MAX);
        } else {
            self.by_peer.remove(&peer);
        }
    }

    /// Sends the current alarms to a new neighbour, which may learn of these peers from this node.
    pub(super) fn repeat_alarms(&self, link: LinkId, cx: &mut Cx<'_>) {
        let Some(queue) = cx.connections.queue_mut(link) else { return };
        debug_assert_eq!(queue.gossip, Gossip::Active);
        for (peer, report) in &self.by_peer {
            if matches!(report.level, Level::Alarm(_)) && cx.catalog.signed(peer).is_some() {
                queue.alarm(*peer, report.version);
            }
        }
    }

    pub(super) fn next_in_backlog(&self) -> Option<PeerId> {
        self.backlog.first().copied()
    }

    pub(super) fn add_to_backlog(&mut self, peer: PeerId) {
        self.backlog.insert(peer);
    }

    pub(super) fn remove_from_backlog(&mut self, peer: &PeerId) {
        self.backlog.remove(peer);
    }
}
