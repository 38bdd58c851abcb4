//! Chooses between UDP, TCP and a relay by how each has worked (TCP-03, TCP-04, TCP-24, TCP-25,
//! TCP-35 and REACH-33).

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::{
    ReachCore,
    context::{Cx, Timer},
    events::{Config, Output, Report},
    frames,
    status::{RelayMode, Way},
    transports::Transports,
};
use crate::{
    ids::{LinkId, PeerId, Side},
    limits,
    support::{address::Address, sorted::SortedMap},
    time::Instant,
};

/// What a node knows about how well UDP works.
#[derive(Debug, Default)]
pub(super) struct UdpHistory {
    /// True if the node is configured to use no UDP beyond its host.
    pub(super) is_off: bool,
    has_tcp_seed: bool,
    /// True once a link over UDP has passed a trial.
    has_passed: bool,
    /// The failures with up to [`limits::LOST_PEERS`] peers.
    failures: SortedMap<PeerId, Failures>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    count: u32,
    /// True from the timeout of a link until the next attempt ends, which shows whether the path or
    /// the peer has failed.
    is_unconfirmed: bool,
}

/// The packet loss of a link over UDP, and the attempts to leave that path.
#[derive(Debug, Default)]
pub(super) struct Loss {
    /// The link's totals at the start of the current sample.
    sent: u64,
    lost: u64,
    was_high: bool,
    /// True while a dial over TCP may replace the link.
    pub(super) is_leaving: bool,
    /// The earliest time for the next reaction to loss.
    next: Instant,
}

impl UdpHistory {
    pub(super) fn new(config: &Config) -> Self {
        Self { is_off: config.tcp_only, has_tcp_seed: config.has_tcp_seed, ..Self::default() }
    }

    /// Records that UDP to a peer has failed a trial, or was left for its losses.
    pub(super) fn on_failure(&mut self, peer: PeerId) {
        if self.failures.len() >= limits::LOST_PEERS && !self.failures.contains_key(&peer) {
            self.failures.pop_first();
        }
        let failures = self.failures.entry(peer).or_default();
        failures.count = failures.count.saturating_add(1);
    }

    pub(super) const fn on_trial_passed(&mut self) {
        self.has_passed = true;
    }

    /// Records the end of a connection over UDP.
    pub(super) fn on_ended(&mut self, peer: PeerId, lifetime: Duration, has_timed_out: bool) {
        if lifetime >= limits::UDP_RETRY.max {
            self.failures.remove(&peer);
        }
        if has_timed_out {
            self.on_failure(peer);
            self.failures.entry(peer).or_default().is_unconfirmed = true;
        }
    }

    /// Records the end of a connection attempt. If no path works, UDP is not to blame.
    pub(super) fn on_attempt_ended(&mut self, peer: PeerId, is_connected: bool) {
        let Some(failures) = self.failures.get_mut(&peer) else { return };
        if core::mem::take(&mut failures.is_unconfirmed) && !is_connected {
            failures.count -= 1;
        }
        if failures.count == 0 {
            self.failures.remove(&peer);
        }
    }

    /// Returns how long a link stays on TCP after its start or a failed trial.
    pub(super) fn pause(&self, peer: &PeerId) -> Duration {
        if self.is_doubted(peer) {
            limits::UDP_RETRY.delay(self.of(peer).count.saturating_mul(2))
        } else {
            limits::ROUND_QUIET
        }
    }

    fn is_doubted(&self, peer: &PeerId) -> bool {
        self.of(peer).count > 0 || self.has_tcp_seed && !self.has_passed
    }

    fn of(&self, peer: &PeerId) -> Failures {
        self.failures.get(peer).copied().unwrap_or_default()
    }
}

impl ReachCore {
    /// Returns the transports over which a dial of this peer is made now (TCP-03).
    pub(crate) fn transports(&self, peer: &PeerId) -> Transports {
        let is_tcp_needed = self.neighbours.get(peer).is_some_and(|linked| match linked.way {
            // The rounds try UDP, and back off further.
            Way::Relayed { .. } => self.udp.of(peer).count > 0 && self.neighbours.has_tcp(),
            _ => linked.loss.is_leaving && linked.stale.is_none(),
        });
        if self.udp.is_off {
            Transports::TcpOrHost
        } else if is_tcp_needed || self.avoids_udp(peer) {
            Transports::TcpOnly
        } else if self.udp.is_doubted(peer) {
            Transports::TcpFirst
        } else {
            Transports::UdpFirst
        }
    }

    /// Returns true if the current attempt must not use UDP. Where a firewall cuts each flow, a
    /// handshake over UDP would win against a relay again and again.
    pub(super) fn avoids_udp(&self, peer: &PeerId) -> bool {
        let failures = self.udp.of(peer);
        self.udp.is_off
            || failures.is_unconfirmed && failures.count > 1 && self.neighbours.has_tcp()
    }

    /// Dials a peer whose link runs through a relay or a proxy, and plans the next dial (REACH-33,
    /// TCP-35). For any other link, it ends the attempt to leave UDP.
    pub(super) fn on_direct_timer(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let bypass = self.proxy_bypass(&peer);
        let Some(linked) = self.neighbours.get_mut(&peer) else { return };
        if linked.way.is_direct() && bypass.is_none() {
            linked.loss.is_leaving = false;
            return;
        }
        linked.redials = linked.redials.saturating_add(1);
        let next = cx.now + limits::DIRECT_RETRY.delay(linked.redials);
        self.timers.set(Timer::Direct(peer), Some(next));
        if let Some(addrs) = bypass {
            return cx.report(Report::DialTcp { peer, addrs });
        }
        let Some(entry) = cx.env.catalog.get(&peer) else { return };
        let has_udp = !linked.access.closed && !entry.address().addrs.is_empty();
        if self.mode != RelayMode::Only && (has_udp || !linked.access.tcp.is_empty()) {
            cx.out.push(Output::Dial(peer, entry.address().addrs.iter().copied().collect()));
        }
    }

    /// Returns the peer's other TCP addresses if this node has dialled its link through a proxy.
    pub(super) fn proxy_bypass(&self, peer: &PeerId) -> Option<Vec<SocketAddr>> {
        let linked = self.neighbours.get(peer)?;
        if linked.way != Way::Tcp || linked.side != Side::Dialer || self.mode == RelayMode::Only {
            return None;
        }
        let remote = linked.remote()?;
        let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
        // An external address that both nodes have is a load balancer.
        let ours = self.addresses.external();
        let mut addrs = linked.access.tcp.clone();
        addrs.retain(|addr| !ours.contains(&Address::Tcp(*addr)));
        if addrs.contains(&remote) {
            return None;
        }
        addrs.retain(|addr| !addr.ip().is_loopback());
        Some(addrs)
    }

    /// Handles the totals of a link's sent and lost bytes (TCP-24).
    pub(super) fn on_loss(&mut self, link: LinkId, sent: u64, lost: u64, cx: &mut Cx<'_>) {
        let Some((peer, linked)) = self.neighbours.of_link(link) else { return };
        let loss = &mut linked.loss;
        let sample = sent.saturating_sub(loss.sent);
        if sample < limits::LOSS_SAMPLE {
            return;
        }
        let is_high =
            lost.saturating_sub(loss.lost).saturating_mul(limits::BYTES_PER_LOSS) >= sample;
        loss.sent = sent;
        loss.lost = lost;
        // One sample may contain a short outage, or the end of a slow start.
        if core::mem::replace(&mut loss.was_high, is_high) && is_high {
            self.leave_udp(peer, true, cx);
        }
    }

    /// Tries TCP in place of a link over UDP that loses many packets. Only their sender notices
    /// that, so the end that has `measured` it tells the other, which may be the one that can dial.
    pub(super) fn leave_udp(&mut self, peer: PeerId, measured: bool, cx: &mut Cx<'_>) {
        let Some(entry) = cx.env.catalog.get(&peer) else { return };
        let Some(linked) = self.neighbours.get_mut(&peer) else { return };
        if !linked.supported || !linked.way.is_udp() || cx.now < linked.loss.next {
            return;
        }
        let pause = limits::UDP_RETRY.delay(linked.redials.saturating_add(1));
        linked.loss.next = cx.now + pause;
        linked.redials = linked.redials.saturating_add(1);
        let listens = self.addresses.listens_on_tcp();
        if measured && listens {
            cx.send(linked.link, frames::LOSSY, &());
        }
        let can_dial = !linked.access.tcp.is_empty() || self.udp.has_tcp_seed;
        // If both ends could dial, they take turns, starting with the one that dialled the link.
        let has_turn = !listens || (linked.side == Side::Dialer) == (linked.redials % 2 == 1);
        if can_dial && has_turn {
            linked.loss.is_leaving = true;
            self.timers.set(Timer::Direct(peer), Some(cx.now + super::race::TIMEOUT));
            let addrs: Vec<_> = entry.address().addrs.iter().copied().collect();
            cx.out.push(Output::Dial(peer, addrs));
        }
    }
}
