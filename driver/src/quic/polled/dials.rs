//! Dials: the addresses of a peer race, each with a head start over the next.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    sync::Arc,
};

use mosaik_proto::{
    PeerId,
    ids::LinkId,
    limits,
    links::DialError,
    time::{Instant, TimerQueue},
};
use quinn::ClientConfig;

use crate::{
    quic::{
        config::{DIAL_RESTART, DIAL_RESTART_ADDRS, DIAL_STAGGER, DIAL_TIMEOUT},
        dial::more_telling,
        engine::Engine,
        tls,
    },
    sync::cell::Watched,
};

/// The reason for a dial.
#[derive(Debug)]
pub(super) enum Goal {
    /// A link with this peer. An urgent dial restarts its handshakes (LINK-19).
    Link { peer: PeerId, urgent: bool },
    /// A link with this peer, which dials us at the same moment: all addresses are tried at once.
    Round(PeerId),
    /// A link with this peer through a relay.
    Tunnel(PeerId),
    /// The proof that this peer answers a stranger at this address.
    Check(PeerId, SocketAddr),
    /// The name of whoever answers.
    Name(Arc<Watched<Option<Result<PeerId, DialError>>>>),
}

impl Goal {
    /// The peer, if a link is to come of the dial.
    pub(super) const fn link(&self) -> Option<PeerId> {
        match self {
            Self::Link { peer, .. } | Self::Round(peer) | Self::Tunnel(peer) => Some(*peer),
            Self::Check(..) | Self::Name(_) => None,
        }
    }
}

/// A dial that came to nothing.
pub(super) type Failed = (Goal, DialError);

/// A way to an address: the socket, and how to speak to who is there.
#[derive(Clone, Debug)]
pub(super) struct Way {
    pub(super) port: usize,
    pub(super) addr: SocketAddr,
    pub(super) config: ClientConfig,
}

/// All dials of a node.
#[derive(Debug, Default)]
pub(super) struct Dials {
    races: BTreeMap<u64, Race>,
    /// Connections without a handshake yet, and the races that they are in.
    running: BTreeMap<LinkId, u64>,
    timers: TimerQueue<u64>,
    begun: u64,
}

/// The dial of one peer.
#[derive(Debug)]
struct Race {
    goal: Goal,
    waiting: VecDeque<Way>,
    running: BTreeSet<LinkId>,
    /// What is known about the peer from attempts that failed.
    failure: DialError,
    by: Instant,
    /// The ways that an urgent dial tries again, and when.
    restart: Option<(Instant, Vec<Way>)>,
}

impl Dials {
    /// Begins a dial. What is returned has failed at once.
    pub(super) fn begin(
        &mut self,
        goal: Goal,
        waiting: VecDeque<Way>,
        engine: &mut Engine,
        now: Instant,
    ) -> Option<Failed> {
        let number = self.begun;
        self.begun += 1;
        let time = if matches!(goal, Goal::Round(_)) { limits::ROUND } else { DIAL_TIMEOUT };
        let (running, failure, by) = (BTreeSet::new(), DialError::Transport, now + time);
        let restart = matches!(goal, Goal::Link { urgent: true, .. }).then(|| {
            (now + DIAL_RESTART, waiting.iter().take(DIAL_RESTART_ADDRS).cloned().collect())
        });
        self.races.insert(number, Race { goal, waiting, running, failure, by, restart });
        self.start_next(number, engine, now)
    }

    /// Ends the race that a connection has won; the others are given up. `None` if it was in none.
    pub(super) fn won(&mut self, link: LinkId, engine: &mut Engine, now: Instant) -> Option<Goal> {
        let number = self.running.remove(&link)?;
        self.races.get_mut(&number)?.running.remove(&link);
        self.end(number, engine, now).map(|race| race.goal)
    }

    /// Gives up all dials for a link with this peer.
    pub(super) fn abandon(&mut self, peer: PeerId, engine: &mut Engine, now: Instant) {
        let theirs = self.races.iter().filter(|(_, race)| race.goal.link() == Some(peer));
        for number in theirs.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.end(number, engine, now);
        }
    }

    /// Goes on with the next address after an attempt has failed.
    pub(super) fn lost(
        &mut self,
        link: LinkId,
        error: DialError,
        engine: &mut Engine,
        now: Instant,
    ) -> Option<Failed> {
        let number = self.running.remove(&link)?;
        let race = self.races.get_mut(&number)?;
        race.running.remove(&link);
        race.failure = more_telling(error, race.failure);
        self.start_next(number, engine, now)
    }

    /// Tries further addresses whose time has come, and returns the next dial whose time is over.
    pub(super) fn next_due(&mut self, engine: &mut Engine, now: Instant) -> Option<Failed> {
        while let Some(number) = self.timers.pop_due(now) {
            let late = self.races.get(&number).is_some_and(|race| race.by <= now);
            let failed = match late {
                true => self
                    .end(number, engine, now)
                    .map(|race| (race.goal, more_telling(DialError::Timeout, race.failure))),
                false => self.start_next(number, engine, now),
            };
            if failed.is_some() {
                return failed;
            }
        }
        None
    }

    /// The moment at which [`next_due`](Self::next_due) has something to do.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Tries the next address. The race is over if there is none and nothing runs.
    fn start_next(&mut self, number: u64, engine: &mut Engine, now: Instant) -> Option<Failed> {
        let race = self.races.get_mut(&number)?;
        let name = match &race.goal {
            Goal::Link { peer, .. }
            | Goal::Round(peer)
            | Goal::Tunnel(peer)
            | Goal::Check(peer, _) => tls::server_name(peer),
            Goal::Name(_) => tls::ANYBODY.into(),
        };
        if let Some((at, ways)) = race.restart.as_mut().filter(|(at, _)| *at <= now) {
            *at = now + DIAL_RESTART;
            race.waiting.extend(ways.iter().cloned());
        }
        while let Some(Way { port, addr, config }) = race.waiting.pop_front() {
            if let Ok(link) = engine.connect(port, now, config, addr, &name) {
                race.running.insert(link);
                self.running.insert(link, number);
                if !matches!(race.goal, Goal::Round(_)) {
                    break;
                }
            }
        }
        if race.running.is_empty() {
            return self.end(number, engine, now).map(|race| (race.goal, race.failure));
        }
        let next = if race.waiting.is_empty() { race.by } else { race.by.min(now + DIAL_STAGGER) };
        self.timers.set(number, Some(race.restart.as_ref().map_or(next, |(at, _)| next.min(*at))));
        None
    }

    fn end(&mut self, number: u64, engine: &mut Engine, now: Instant) -> Option<Race> {
        self.timers.cancel(&number);
        let race = self.races.remove(&number)?;
        for link in &race.running {
            self.running.remove(link);
            engine.abandon(*link, now);
        }
        Some(race)
    }
}
