//! Failure detection for leaders, faster than the election timeout (GRP-61).
//!
//! One probe per peer serves all groups that the peer leads. Probes are counted rather than timed, so a
//! stall of this node never makes it suspect another.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use crate::{
    ids::{GroupId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::Instant,
};

/// The probes of this node, by peer.
#[derive(Debug, Default)]
pub(super) struct Probes(SortedMap<PeerId, Probe>);

#[derive(Debug, Default)]
struct Probe {
    /// The groups in which this node follows the peer.
    groups: BTreeSet<GroupId>,
    /// When data last arrived or, while probes are unanswered, when the first of them was sent.
    since: Instant,
    unanswered: u32,
    /// Extra time between probes after a slow response, and when it ends.
    slack: (Duration, Instant),
}

/// The action to take when a leader's probe timer fires.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ProbeAction {
    /// Check again at this time.
    Wait(Instant),
    /// Send a probe on the bond of this group, and check again at this time.
    Ping(GroupId, Instant),
    /// These groups have lost their leader.
    Suspect(Vec<GroupId>),
}

impl Probes {
    /// Watches the leader of a group. True if the peer's timer has to be started.
    pub(super) fn watch(&mut self, peer: PeerId, group: GroupId, now: Instant) -> bool {
        let probe = self.0.entry(peer).or_default();
        let first = probe.groups.insert(group) && probe.groups.len() == 1;
        if first {
            (probe.since, probe.unanswered) = (now, 0);
        }
        first
    }

    pub(super) fn unwatch(&mut self, peer: &PeerId, group: &GroupId) {
        if let Some(probe) = self.0.get_mut(peer) {
            probe.groups.remove(group);
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    /// Notes data from a peer, in any group.
    #[inline]
    pub(super) fn on_data(&mut self, peer: &PeerId, now: Instant) {
        let Some(probe) = self.0.get_mut(peer) else { return };
        if probe.unanswered > 0 {
            let slack = (now.since(probe.since) / 2).min(limits::LEADER_PROBE_SLACK);
            if slack >= probe.slack.0 || now >= probe.slack.1 {
                probe.slack = (slack, now + limits::LEADER_PROBE_MEMORY);
            }
        }
        (probe.since, probe.unanswered) = (now, 0);
    }

    /// Handles a peer's probe timer. Returns `None` if the peer leads none of this node's groups.
    pub(super) fn on_timeout(
        &mut self,
        peer: &PeerId,
        rtt: Duration,
        now: Instant,
    ) -> Option<ProbeAction> {
        let probe = self.0.get_mut(peer)?;
        let group = *probe.groups.first()?;
        // Three round trips cover one retransmission.
        let interval = (limits::LEADER_PROBE + probe.slack.0).saturating_add(rtt.saturating_mul(3));
        match probe.unanswered {
            0 if now < probe.since + interval => {
                return Some(ProbeAction::Wait(probe.since + interval));
            }
            0 => probe.since = now,
            limits::LEADER_PROBES.. => {
                return Some(ProbeAction::Suspect(probe.groups.iter().copied().collect()));
            }
            _ => {}
        }
        probe.unanswered += 1;
        Some(ProbeAction::Ping(group, now + interval))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerId = PeerId::from_bytes([1; 32]);

    fn watching() -> Probes {
        let mut probes = Probes::default();
        assert!(probes.watch(PEER, "one".into(), Instant::ZERO));
        assert!(!probes.watch(PEER, "two".into(), Instant::ZERO), "groups share the timer");
        probes
    }

    /// Milliseconds from `start` until a silent peer is suspected.
    fn detection(probes: &mut Probes, rtt_ms: u64, start: u64) -> u64 {
        let mut now = Instant::from_millis(start);
        while let Some(ProbeAction::Wait(next) | ProbeAction::Ping(_, next)) =
            probes.on_timeout(&PEER, Duration::from_millis(rtt_ms), now)
        {
            now = next;
        }
        now.as_millis() - start
    }

    #[test]
    fn grp_61_detection_follows_the_round_trip_time() {
        assert_eq!(detection(&mut watching(), 0, 0), 460);
        assert_eq!(detection(&mut watching(), 200, 0), 2_860);
    }

    #[test]
    fn grp_61_a_local_stall_does_not_count_as_silence() {
        assert_eq!(detection(&mut watching(), 0, 60_000), 345);
    }

    #[test]
    fn grp_61_a_slow_response_buys_time() {
        let mut probes = watching();
        probes.on_timeout(&PEER, Duration::ZERO, Instant::from_millis(200));
        probes.on_data(&PEER, Instant::from_millis(400));
        assert_eq!(detection(&mut probes, 0, 400), 860);
    }
}
