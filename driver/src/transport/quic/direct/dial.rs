//! Dials peers for the polled transport, following the schedule of [`Race`].

use std::{
    collections::{BTreeSet, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use mosaik_proto::{
    PeerId,
    ids::LinkId,
    internal::{
        Transports,
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
    links::DialError,
    reach::race::{Pace, Race},
    time::{Instant, TimerQueue},
    wire::CloseCode,
};
use quinn::ClientConfig;

use crate::{
    sync::watch::Watched,
    transport::quic::{
        direct::{engine::Engine, flow_id::FlowId},
        tls,
    },
};

/// The purpose of a dial.
#[derive(Debug)]
pub(super) enum DialPurpose {
    /// Connect to this peer. An urgent dial restarts its handshakes (LINK-19).
    Link { peer: PeerId, urgent: bool, transports: Transports },
    /// Try a better path to this peer, which in hole punching dials us at the same time.
    HolePunch(PeerId),
    /// Find out cheaply whether UDP to this peer is still blocked.
    Probe(PeerId),
    /// Connect to this peer through a relay.
    Tunnel(PeerId),
    /// Check that this peer accepts unsolicited connections at this address.
    Check(PeerId, SocketAddr),
    /// Find out which peer listens at an address, and store the result here.
    Identify(Arc<Watched<Option<Result<PeerId, DialError>>>>),
}

impl DialPurpose {
    /// Returns the peer if a successful dial becomes a link.
    pub(super) const fn link(&self) -> Option<PeerId> {
        match self {
            Self::Link { peer, .. }
            | Self::HolePunch(peer)
            | Self::Probe(peer)
            | Self::Tunnel(peer) => Some(*peer),
            Self::Check(..) | Self::Identify(_) => None,
        }
    }

    const fn pace(&self) -> Pace {
        match self {
            Self::Link { urgent: true, .. } => Pace::Urgent,
            Self::HolePunch(_) => Pace::Simultaneous,
            Self::Probe(_) => Pace::Brief,
            _ => Pace::Staggered,
        }
    }

    /// Returns the TLS server name, which tells the verifier which key to expect.
    fn server_name(&self) -> String {
        match self {
            Self::Link { peer, .. }
            | Self::HolePunch(peer)
            | Self::Probe(peer)
            | Self::Tunnel(peer)
            | Self::Check(peer, _) => tls::server_name(peer),
            Self::Identify(_) => tls::ANY_PEER.into(),
        }
    }
}

/// The purpose and the error of a failed dial.
pub(super) type Failed = (DialPurpose, DialError);

/// A remote address, with the local socket and the configuration to dial it with.
#[derive(Clone, Debug)]
pub(super) struct DialTarget {
    pub(super) carrier: Carrier,
    pub(super) addr: SocketAddr,
    pub(super) config: ClientConfig,
    /// The separate flow to dial in, if not the usual one.
    pub(super) flow: Option<FlowId>,
}

/// What carries the packets of a dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Carrier {
    /// The engine's socket with this index.
    Port(usize),
    /// A TCP connection.
    Tcp,
}

/// The dials that a node has in progress.
#[derive(Debug, Default)]
pub(super) struct Dials {
    dials: SortedMap<u64, Dial>,
    /// The dial that each unfinished handshake belongs to.
    running: SortedMap<LinkId, u64>,
    timers: TimerQueue<u64>,
    next_number: u64,
}

/// One dial and its unfinished handshakes.
#[derive(Debug)]
struct Dial {
    purpose: DialPurpose,
    race: Race<DialTarget>,
    running: SortedMap<LinkId, SocketAddr>,
    /// The addresses at which no other peer has answered, over either transport.
    candidates: BTreeSet<SocketAddr>,
    /// True if a host has accepted or refused a TCP connection of this dial.
    has_contact: bool,
}

impl Dials {
    /// Starts a dial. Returns its failure if no attempt could be started.
    pub(super) fn begin(
        &mut self,
        purpose: DialPurpose,
        targets: VecDeque<DialTarget>,
        engine: &mut Engine,
        now: Instant,
    ) -> Option<Failed> {
        let number = self.next_number;
        self.next_number += 1;
        let candidates = targets.iter().map(|target| target.addr).collect();
        let (tcp, others): (Vec<_>, Vec<_>) =
            targets.into_iter().partition(|target| target.carrier == Carrier::Tcp);
        let (first, fallback) = match purpose {
            DialPurpose::Link { transports, .. } => transports.order(others, tcp),
            _ => (others, tcp),
        };
        let race = Race::new(first.into(), purpose.pace(), now).with_fallback(fallback, now);
        let dial =
            Dial { purpose, race, running: SortedMap::new(), candidates, has_contact: false };
        self.dials.insert(number, dial);
        self.advance(number, engine, now)
    }

    /// Completes the dial that this connection belongs to, if any, and abandons its other attempts.
    pub(super) fn won(
        &mut self,
        link: LinkId,
        engine: &mut Engine,
        now: Instant,
    ) -> Option<DialPurpose> {
        let number = self.running.remove(&link)?;
        self.dials.get_mut(&number)?.running.remove(&link);
        self.end(number, engine, now)
    }

    /// Abandons all dials for a link to this peer.
    pub(super) fn abandon(&mut self, peer: PeerId, engine: &mut Engine, now: Instant) {
        let to_peer = self.dials.iter().filter(|(_, dial)| dial.purpose.link() == Some(peer));
        for number in to_peer.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.end(number, engine, now);
        }
    }

    /// Records a failed attempt and tries the next address. Returns the dial's failure if this was
    /// its last attempt.
    pub(super) fn lost(
        &mut self,
        link: LinkId,
        error: DialError,
        engine: &mut Engine,
        now: Instant,
    ) -> Option<Failed> {
        let number = self.running.remove(&link)?;
        let dial = self.dials.get_mut(&number)?;
        if let Some(addr) = dial.running.remove(&link).filter(|_| error == DialError::WrongPeer) {
            dial.candidates.remove(&addr);
        }
        dial.race.on_failed(error);
        self.advance(number, engine, now)
    }

    /// Starts the attempts that are due, and returns the next dial that has failed.
    pub(super) fn next_due(&mut self, engine: &mut Engine, now: Instant) -> Option<Failed> {
        while let Some(number) = self.timers.pop_due(now) {
            if let Some(failed) = self.advance(number, engine, now) {
                return Some(failed);
            }
        }
        None
    }

    /// See [`Race::on_lag`]. Timers that now fire early are set again.
    pub(super) fn on_lag(&mut self, lag: Duration, now: Instant) {
        for dial in self.dials.values_mut() {
            dial.race.on_lag(lag, now);
        }
    }

    /// Returns the time at which [`next_due`](Self::next_due) must be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Iterates over the connections whose handshake is in progress.
    pub(super) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.running.keys().copied()
    }

    /// Records that a host has accepted or refused the TCP connection of a handshake.
    pub(super) fn note_contact(&mut self, link: LinkId) {
        if let Some(dial) = self.running.get(&link).and_then(|number| self.dials.get_mut(number)) {
            dial.has_contact = true;
        }
    }

    /// Starts one dial's due attempts, or ends the dial if it has failed.
    fn advance(&mut self, number: u64, engine: &mut Engine, now: Instant) -> Option<Failed> {
        let dial = self.dials.get_mut(&number)?;
        loop {
            let DialTarget { carrier, addr, config, .. } = match dial.race.poll(now) {
                Ok(Some(target)) => target,
                Ok(None) => break,
                Err(error) => {
                    let error = dial.refine(error);
                    return self.end(number, engine, now).map(|purpose| (purpose, error));
                }
            };
            let port = match carrier {
                Carrier::Port(port) => Some(port),
                Carrier::Tcp => engine.dial_tcp(),
            };
            let name = dial.purpose.server_name();
            if let Some(Ok(link)) = port.map(|port| engine.connect(port, now, config, addr, &name))
            {
                dial.running.insert(link, addr);
                self.running.insert(link, number);
            } else {
                dial.race.on_failed(DialError::Transport);
            }
        }
        self.timers.set(number, Some(dial.race.deadline()));
        None
    }

    fn end(&mut self, number: u64, engine: &mut Engine, now: Instant) -> Option<DialPurpose> {
        self.timers.cancel(&number);
        let dial = self.dials.remove(&number)?;
        for link in dial.running.keys() {
            self.running.remove(link);
            engine.abandon(*link, now);
        }
        Some(dial.purpose)
    }
}

impl Dial {
    /// Tells a dial that has met silence from one that met a host without a working node (DISC-64),
    /// or another peer at an address whose UDP is blocked (LINK-19).
    fn refine(&self, error: DialError) -> DialError {
        match (&self.purpose, error) {
            (DialPurpose::Identify(_), DialError::Timeout) if self.has_contact => {
                DialError::Closed(CloseCode::UNEXPECTED)
            }
            (DialPurpose::Link { .. }, DialError::Timeout) if self.candidates.is_empty() => {
                DialError::WrongPeer
            }
            _ => error,
        }
    }
}

impl Invariants for Dials {
    fn check_invariants(&self, check: &Check) {
        let mut running = 0;
        for (number, dial) in check.each(&self.dials) {
            assert!(self.timers.at(number).is_some(), "{:?} has no timeout", dial.purpose);
            for link in check.each(dial.running.keys()) {
                assert_eq!(self.running.get(link), Some(number), "the dial of {link:?}");
            }
            running += dial.running.len();
        }
        assert_eq!(self.running.len(), running, "outgoing handshakes");
        assert_eq!(self.timers.len(), self.dials.len(), "the timers of dials");
    }
}
