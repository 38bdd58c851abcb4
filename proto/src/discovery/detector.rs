//! Failure detection: turns lost connections, failed dials and the reports of other nodes into
//! checks of a peer. No report is trusted: each node checks for itself (DISC-32, DISC-48).

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    PeerEntryVersion,
    alarms::{Level, Reports},
    connect_reasons::ConnectReason,
    context::Cx,
    liveness::{Ending, Evidence, Liveness, Verdict},
    timer::Timer,
    topology::Topology,
};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    support::paths::DownReason,
    time::{Instant, Now},
};

/// The interval at which reports that wait for a check are looked at again.
const BACKLOG_POLL: Duration = Duration::from_millis(100);
/// The suspected peers at which an overloaded node starts no further check.
const OVERLOAD_CHECKS: usize = 4;

/// This node's failure detector. Its state is local and never replicated.
#[derive(Debug)]
pub(super) struct Detector {
    liveness: Liveness,
    reports: Reports,
}

impl Detector {
    pub(super) fn new(now: Instant) -> Self {
        Self { liveness: Liveness::new(now), reports: Reports::default() }
    }

    pub(super) const fn liveness(&self) -> &Liveness {
        &self.liveness
    }

    pub(super) const fn reports(&self) -> &Reports {
        &self.reports
    }

    /// See [`Liveness::observe`].
    pub(super) fn observe(&mut self, now: Now, deadline: Option<Instant>) {
        self.liveness.observe(now, deadline);
    }

    // --- this node's own observations -------------------------------------------------------

    /// Starts suspecting a peer whose connection closed, unless the reason shows that it is alive.
    pub(super) fn on_link_lost(
        &mut self,
        peer: PeerId,
        reason: DownReason,
        topology: &Topology,
        cx: &mut Cx<'_>,
    ) {
        let Some(version) = cx.visible_version(&peer) else { return };
        match Ending::of(reason) {
            Ending::Harmless => {}
            Ending::Leave => self.suspect(peer, Evidence::Failed, topology, cx),
            Ending::Loss => {
                self.liveness.lost(cx.now.mono, cx.connections.peers().len());
                cx.want(peer, ConnectReason::Check, Vec::new());
                // After an alarm, the unanswered pings were this node's own check.
                let checked =
                    reason == DownReason::Timeout && self.reports.alarm(&peer, version).is_some();
                let evidence = if checked { Evidence::Failed } else { Evidence::Lost };
                self.suspect(peer, evidence, topology, cx);
            }
        }
    }

    /// Starts suspecting a peer that could not be dialled.
    pub(super) fn on_dial_failed(&mut self, peer: PeerId, topology: &Topology, cx: &mut Cx<'_>) {
        if cx.catalog.signed(&peer).is_some() && !cx.connections.is_linked(&peer) {
            cx.want(peer, ConnectReason::Check, Vec::new());
            self.suspect(peer, Evidence::Failed, topology, cx);
        }
    }

    /// Handles the start or the end of a connection's silence, which the transport reports.
    pub(super) fn on_silence(
        &mut self,
        link: LinkId,
        silent: bool,
        topology: &Topology,
        cx: &mut Cx<'_>,
    ) {
        let Some(queue) = cx.connections.queue_mut(link) else { return };
        queue.silent = silent;
        let peer = queue.peer;
        // An overloaded node reports the peer only if the connection times out too (DISC-80).
        if silent && !topology.is_small(cx) && !cx.paths.is_overloaded(cx.now.mono) {
            self.report_silence(peer, topology, cx);
        }
    }

    /// Handles a suspected peer's deadline. Returns true if the peer is to be marked down.
    #[must_use]
    pub(super) fn on_deadline(
        &mut self,
        peer: PeerId,
        topology: &Topology,
        cx: &mut Cx<'_>,
    ) -> bool {
        let verdict =
            self.liveness.on_deadline(peer, &self.reports, is_overloaded(topology, cx), cx);
        if verdict == Verdict::Report {
            self.report_silence(peer, topology, cx);
        }
        verdict == Verdict::Down
    }

    /// Stops failure detection for a peer that has connected, left or was purged.
    pub(super) fn stop_watching(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.liveness.end_suspicion(peer, cx);
        self.reports.refute(&peer);
    }

    /// Checks every peer, because this node is isolated and no alarm can reach it.
    pub(super) fn check_all(&mut self, topology: &Topology, cx: &mut Cx<'_>) {
        if self.reports.next_in_backlog().is_none() {
            for entry in cx.catalog.signed_peers() {
                self.reports.add_to_backlog(entry.id());
            }
            self.start_checks(topology, cx);
        }
    }

    // --- the reports of other nodes ---------------------------------------------------------

    /// Returns true if this version of a peer is visible, and nobody has reported it yet.
    pub(super) fn is_unreported(
        &self,
        peer: &PeerId,
        version: PeerEntryVersion,
        cx: &Cx<'_>,
    ) -> bool {
        cx.visible_version(peer) == Some(version) && self.reports.level(peer, version).is_none()
    }

    /// Checks a peer that a neighbour suspects.
    pub(super) fn on_suspect(
        &mut self,
        peer: PeerId,
        version: PeerEntryVersion,
        topology: &Topology,
        cx: &mut Cx<'_>,
    ) {
        if !self.is_unreported(&peer, version, cx) {
            return;
        }
        let link = cx.connections.link(&peer).and_then(|link| cx.connections.queue(link));
        let silent = link.map_or_else(
            || self.liveness.is_reported(&peer),
            |queue| queue.silent && !cx.paths.is_overloaded(cx.now.mono),
        );
        let checking = link.is_some() || self.liveness.is_silent(&peer);
        if checking && topology.is_small(cx) {
            return;
        }
        if silent {
            self.on_alarm(peer, version, None, topology, cx);
        } else if checking || !is_overloaded(topology, cx) && self.reports.take_check(cx.now.mono) {
            self.reports.remember(peer, version, Level::Suspected, cx);
            self.check(peer, topology, cx);
        } else if !topology.is_small(cx) {
            self.reports.remember(peer, version, Level::Suspected, cx);
            self.reports.add_to_backlog(peer);
            self.start_checks(topology, cx);
        }
    }

    /// Forwards a new alarm, and checks the peer. `from` is `None` if this node raises it.
    pub(super) fn on_alarm(
        &mut self,
        peer: PeerId,
        version: PeerEntryVersion,
        from: Option<LinkId>,
        topology: &Topology,
        cx: &mut Cx<'_>,
    ) {
        // The peer's last record may not have reached this node.
        let Some(version) = cx.visible_version(&peer).filter(|ours| *ours <= version) else {
            return;
        };
        if self.reports.level(&peer, version).is_some_and(|level| level != Level::Suspected) {
            return;
        }
        self.reports.remember(peer, version, Level::Alarm(cx.now.mono), cx);
        let large = topology.is_large();
        cx.connections.update_all(|link, queue| {
            let forwards = Some(link) != from && queue.peer != peer && queue.gossips(large);
            if forwards {
                queue.alarm(peer, version);
            }
            forwards
        });
        if cx.connections.is_linked(&peer) || self.liveness.is_silent(&peer) {
            self.check(peer, topology, cx);
        } else {
            self.reports.add_to_backlog(peer);
            self.start_checks(topology, cx);
        }
    }

    /// Starts the checks of waiting reports, as far as the limits allow.
    pub(super) fn start_checks(&mut self, topology: &Topology, cx: &mut Cx<'_>) {
        while let Some(peer) = self.reports.next_in_backlog() {
            let needed = cx.connections.is_isolated() || self.reports.contains(&peer);
            if !needed || self.liveness.is_silent(&peer) {
                self.reports.remove_from_backlog(&peer);
                continue;
            }
            let most =
                if is_overloaded(topology, cx) { OVERLOAD_CHECKS } else { limits::CHECKS_AT_ONCE };
            let room = self.liveness.suspects() < most;
            if !room || !self.reports.take_check(cx.now.mono) {
                if !cx.is_armed(Timer::Backlog) {
                    cx.arm(Timer::Backlog, BACKLOG_POLL);
                }
                return;
            }
            self.reports.remove_from_backlog(&peer);
            self.check(peer, topology, cx);
        }
    }

    /// See [`Reports::expire`].
    pub(super) fn expire_report(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.reports.expire(peer, self.liveness.is_silent(&peer), cx);
    }

    /// Tells other nodes that a peer does not answer this node.
    fn report_silence(&mut self, peer: PeerId, topology: &Topology, cx: &mut Cx<'_>) {
        let Some(version) = cx.visible_version(&peer) else { return };
        match self.reports.level(&peer, version) {
            Some(Level::Alarm(_)) => {}
            Some(Level::Suspected) if !topology.is_small(cx) => {
                self.on_alarm(peer, version, None, topology, cx);
            }
            Some(Level::Suspected | Level::Refuted) | None => {
                let large = topology.is_large();
                cx.connections.update_all(|_, queue| {
                    let gossips = queue.gossips(large);
                    if gossips {
                        queue.suspect(peer, version);
                    }
                    gossips
                });
            }
        }
    }

    /// Checks a peer that other nodes suspect: pings it if it is connected, and otherwise dials it.
    fn check(&mut self, peer: PeerId, topology: &Topology, cx: &mut Cx<'_>) {
        if cx.connections.is_linked(&peer) {
            topology.probe(&peer, cx);
        } else if cx.catalog.signed(&peer).is_some() {
            cx.want(peer, ConnectReason::Check, Vec::new());
            self.suspect(peer, Evidence::Gossip, topology, cx);
        }
    }

    fn suspect(&mut self, peer: PeerId, evidence: Evidence, topology: &Topology, cx: &mut Cx<'_>) {
        let Some(version) = cx.visible_version(&peer) else { return };
        self.liveness.begin_suspicion(peer, version, evidence, &self.reports, cx);
        if topology.is_seed(&peer) {
            topology.review_seeds(&self.liveness, cx);
        }
    }
}

/// Returns true if failure detection has to slow down. The checks of a small network cost little.
fn is_overloaded(topology: &Topology, cx: &Cx<'_>) -> bool {
    cx.paths.is_overloaded(cx.now.mono) && !topology.is_small(cx)
}
