//! The other cores' view of the established connections, and the reasons for disconnects and failed
//! dials.

use alloc::collections::BTreeSet;
use core::time::Duration;

use crate::{
    ids::{LinkId, PeerId, Side},
    limits,
    support::sorted::SortedMap,
    time::Instant,
    wire::CloseCode,
};

/// The reason why a connection or channel closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownReason {
    /// The peer closed it with this code.
    Closed(CloseCode),
    /// This node closed it with this code.
    Local(CloseCode),
    /// The connection timed out.
    Timeout,
    /// The peer lost its connection state, or the transport failed.
    Lost,
    /// The peer finished sending on the channel. Not used for connections.
    Finished,
}

impl DownReason {
    /// Returns true if the connection is migrating to another path between the same two processes
    /// (REACH-16).
    pub(crate) const fn is_move(self) -> bool {
        matches!(self, Self::Closed(CloseCode::MOVED) | Self::Local(CloseCode::MOVED))
    }
}

/// Why a dial failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// No address is known for the peer.
    #[error("no address is known for the peer")]
    NoAddress,
    /// The connection attempt timed out.
    #[error("the connection attempt timed out")]
    Timeout,
    /// A different peer answered at that address.
    #[error("a different peer answered at that address")]
    WrongPeer,
    /// The other end closed the connection with this code.
    #[error("the peer closed the connection: {0}")]
    Closed(CloseCode),
    /// The local transport could not dial.
    #[error("the local transport could not start the connection")]
    Transport,
}

/// A read-only view of the established connections, at most one per peer.
#[derive(Clone, Debug, Default)]
pub struct Paths {
    by_peer: SortedMap<PeerId, Path>,
    min_rtts: SortedMap<PeerId, MinRtt>,
    /// The latest round-trip time that a probe has measured on each connection (PREF-07).
    probed_rtts: SortedMap<PeerId, Duration>,
    /// When the process at the other end of each connection started, in Unix milliseconds.
    process_starts: SortedMap<PeerId, i64>,
    /// The connected peers that have redirected this node's join, and want the connection back.
    redirected: BTreeSet<PeerId>,
    /// When each dial that has not been answered yet began.
    dials: SortedMap<PeerId, Instant>,
    /// Until when this node counts as overloaded.
    overloaded_until: Instant,
    /// All the time that late timers have taken from handshakes (LINK-48).
    pub(crate) lost_time: Duration,
    pub(crate) refused: RefusedPeers,
}

/// LINK-27: the peers that this node needs, and cannot connect to because of a refusal.
#[derive(Clone, Debug, Default)]
pub(crate) struct RefusedPeers {
    /// How the last connection to each peer was closed, for up to [`limits::REFUSALS`] peers.
    pub(crate) by_peer: SortedMap<PeerId, DownReason>,
    /// The peer whose refusal keeps this node out of its network.
    pub(crate) lockout: Option<PeerId>,
    /// True until the change has been reported.
    pub(crate) changed: bool,
    /// The latest refusal that concerns discovery. An event of the transport causes at most one.
    pub(crate) last_failure: Option<(PeerId, HandshakeFailure)>,
    /// The number of such refusals so far.
    pub(crate) failures: u64,
}

/// Why a peer that has answered is not connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeFailure {
    /// The peer has another network or secret.
    Foreign,
    /// The peer has proved the secret, and refuses this node's ticket.
    Ticket { code: CloseCode, fails_own_check: bool },
    /// The peer has proved the secret, and one of the two nodes refuses the other's version.
    Version { by_us: bool, fails_own_check: bool },
    /// The peer's deny list or predicate refuses this node.
    Denied,
    /// The peer accepts this node, which refuses the peer's ticket.
    TheirTicket,
}

impl RefusedPeers {
    pub(crate) const fn record_failure(&mut self, peer: PeerId, failure: HandshakeFailure) {
        self.last_failure = Some((peer, failure));
        self.failures += 1;
        self.changed = true;
    }

    pub(crate) fn insert(&mut self, peer: PeerId, reason: DownReason) {
        if self.by_peer.len() >= limits::REFUSALS && !self.by_peer.contains_key(&peer) {
            self.by_peer.pop_first();
        }
        self.changed |= self.by_peer.insert(peer, reason) != Some(reason);
    }

    pub(crate) fn remove(&mut self, peer: &PeerId) {
        self.changed |= self.by_peer.remove(peer).is_some();
    }
}

/// What discovery needs a connection for, which decides how closely it is monitored (DISC-43).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkRole {
    /// The network is small, so all connections are monitored alike.
    #[default]
    Default,
    /// Failure detection depends on the connection.
    Watched,
    /// Other nodes monitor the peer.
    Quiet,
    /// Like `Quiet`, and the connection belongs to a redirected join.
    Redirected,
}

/// The minimum of a connection's recent round-trip times, which excludes queueing delay.
#[derive(Clone, Copy, Debug)]
struct MinRtt {
    /// The minimum of the current run of samples, and of the previous one.
    runs: [Duration; 2],
    samples: u32,
}

impl MinRtt {
    fn get(&self) -> Duration {
        self.runs[0].min(self.runs[1])
    }

    fn sample(&mut self, rtt: Duration) {
        self.samples = (self.samples + 1) % limits::RTT_SAMPLES;
        // A short path keeps its minimum: there, lasting delay comes from busy processors.
        if self.samples == 0 && self.get() >= limits::LONG_PATH_RTT {
            self.runs = [rtt, self.runs[0]];
        }
        self.runs[0] = self.runs[0].min(rtt);
    }
}

/// An established and admitted connection to a peer.
#[derive(Clone, Copy, Debug)]
pub struct Path {
    /// The id of the connection.
    pub link: LinkId,
    /// The smoothed round-trip time.
    pub rtt: Duration,
    /// Whether this node dialled or accepted the connection.
    pub side: Side,
}

impl Paths {
    /// Returns the connection to a peer, if there is one.
    #[must_use]
    pub fn get(&self, peer: &PeerId) -> Option<&Path> {
        self.by_peer.get(peer)
    }

    /// Returns the round-trip time to a peer, if it is connected.
    #[must_use]
    pub fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.by_peer.get(peer).map(|path| path.rtt)
    }

    /// Returns the round-trip time of the latest probe to a connected peer, or else the transport's.
    pub(crate) fn latest_rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.probed_rtts.get(peer).copied().or_else(|| self.rtt(peer))
    }

    /// Records the result of a probe, unless `link` is not the peer's admitted link.
    pub(crate) fn set_probed_rtt(&mut self, peer: PeerId, link: LinkId, rtt: Duration) {
        if self.get(&peer).is_some_and(|path| path.link == link) {
            self.probed_rtts.insert(peer, rtt);
        }
    }

    /// Returns the minimum of the recent round-trip times to a peer, if it is connected.
    pub(crate) fn min_rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.min_rtts.get(peer).map(MinRtt::get)
    }

    /// Replaces the minimum, unless `link` is not the peer's admitted link.
    pub(crate) fn set_min_rtt(&mut self, peer: PeerId, link: LinkId, rtt: Duration) {
        if self.get(&peer).is_some_and(|path| path.link == link) {
            self.min_rtts.insert(peer, MinRtt { runs: [rtt; 2], samples: 0 });
        }
    }

    /// Returns the minimum round-trip time to a peer, if it is long enough for windows to grow.
    pub(crate) fn long_rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.min_rtt(peer).filter(|rtt| *rtt >= limits::LONG_PATH_RTT)
    }

    /// Records a round-trip time. Returns false if `link` is not the peer's admitted link.
    pub(crate) fn sample_rtt(&mut self, peer: &PeerId, link: LinkId, rtt: Duration) -> bool {
        let Some(path) = self.by_peer.get_mut(peer).filter(|path| path.link == link) else {
            return false;
        };
        path.rtt = rtt;
        if let Some(min) = self.min_rtts.get_mut(peer) {
            min.sample(rtt);
        }
        true
    }

    /// Returns when the connected process of a peer started. The catalog may still hold the record
    /// of an earlier one, if the peer's clock was set back.
    pub(crate) fn process_start(&self, peer: &PeerId) -> Option<i64> {
        self.process_starts.get(peer).copied()
    }

    pub(crate) fn set_process_start(&mut self, peer: PeerId, unix_ms: i64) {
        self.process_starts.insert(peer, unix_ms);
    }

    /// Returns when the running dial to a peer began, unless it has been answered.
    pub(crate) fn dialling_since(&self, peer: &PeerId) -> Option<Instant> {
        self.dials.get(peer).copied()
    }

    /// Returns true if silence may be due to overload (DISC-80).
    pub(crate) fn is_overloaded(&self, now: Instant) -> bool {
        now < self.overloaded_until
    }

    /// Records a sign of overload. Only repeated ones have a lasting effect.
    pub(crate) fn on_overload(&mut self, now: Instant) {
        let until = self.overloaded_until.max(now) + limits::OVERLOAD_STEP;
        self.overloaded_until = until.min(now + limits::OVERLOAD_MAX);
    }

    /// Takes the time that this node has `lost` off the age of its dials (LINK-48).
    pub(crate) fn on_lag(&mut self, lost: Duration, now: Instant) {
        self.lost_time += lost;
        for since in self.dials.values_mut() {
            *since = now.min(*since + lost);
        }
    }

    pub(crate) fn set_dialling(&mut self, peer: PeerId, since: Option<Instant>) {
        match since {
            Some(since) => self.dials.insert(peer, since),
            None => self.dials.remove(&peer),
        };
    }

    pub(crate) fn is_redirected(&self, peer: &PeerId) -> bool {
        self.redirected.contains(peer)
    }

    pub(crate) fn set_redirected(&mut self, peer: PeerId, redirected: bool) {
        if redirected {
            self.redirected.insert(peer);
        } else {
            self.redirected.remove(&peer);
        }
    }

    /// Returns all connections, ordered by peer id.
    pub fn iter(&self) -> impl Iterator<Item = (&PeerId, &Path)> {
        self.by_peer.iter()
    }

    /// Returns the number of connections.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_peer.len()
    }

    /// Returns true if there are no connections.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_peer.is_empty()
    }

    /// Adds, replaces or removes the path to a peer.
    pub fn set(&mut self, peer: PeerId, path: Option<Path>) {
        self.probed_rtts.remove(&peer);
        match path {
            Some(path) => {
                self.by_peer.insert(peer, path);
                self.min_rtts.insert(peer, MinRtt { runs: [path.rtt; 2], samples: 0 });
            }
            None => {
                self.by_peer.remove(&peer);
                self.min_rtts.remove(&peer);
                self.process_starts.remove(&peer);
                self.redirected.remove(&peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `long_rtt` in milliseconds after a link came up with `first` and `count` samples of `later`.
    fn long_rtt(first: u64, later: u64, count: u32) -> Option<u128> {
        let (mut paths, peer, link) = (Paths::default(), PeerId::from_bytes([1; 32]), LinkId(1));
        paths.set(peer, Some(Path { link, rtt: Duration::from_millis(first), side: Side::Dialer }));
        (0..count)
            .for_each(|_| assert!(paths.sample_rtt(&peer, link, Duration::from_millis(later))));
        paths.long_rtt(&peer).map(|rtt| rtt.as_millis())
    }

    #[test]
    fn win_01_the_minimum_rtt_ignores_queueing_and_follows_route_changes() {
        assert_eq!(long_rtt(20, 90, limits::RTT_SAMPLES), Some(20));
        assert_eq!(long_rtt(20, 90, 2 * limits::RTT_SAMPLES), Some(90));
        assert_eq!(long_rtt(20, 1, 1), None);
        assert_eq!(long_rtt(1, 20, 1_000), None);
    }
}
