//! Port mapping: asking the default gateway to forward a port to this node (REACH-24).
//!
//! ```text
//!   wanted ─► find the route ─► PCP ─► NAT-PMP ─► UPnP ─► none: again later
//!                  ▲             └────────┴────────┴─► a lease
//!                  └────────────── half of its time ──────┘
//! ```
//!
//! This core stands beside the [`Node`](crate::node::Node), which believes a mapped address only when a peer has checked it.

mod packets;
#[cfg(test)]
mod tests;
mod vocabulary;

use alloc::collections::BTreeSet;
use core::{
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    time::Duration,
};

pub use self::vocabulary::{Config, Env, Event, Failure, Mapping, Operation, Route};
use crate::{
    core::{Core, Outbox},
    limits,
    reach::{RelayMode, is_private},
    rng::Rng,
    time::Instant,
};

/// The port of PCP and NAT-PMP at a gateway.
pub const PORT: u16 = 5351;
/// Time for the first answer; it doubles with each try.
const PATIENCE: Duration = Duration::from_millis(250);
const TRIES: u32 = 3;
/// Pause after the first round without a mapping; it doubles up to half a lease.
const PAUSE: Duration = Duration::from_secs(15);
/// Least time before a renewal, however short a lease is.
const RENEW_MIN: Duration = Duration::from_secs(4);
const LEASE_SECONDS: u32 = limits::MAPPING_LEASE.as_secs() as u32;
const NOWHERE: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
const UPNP_PORT_TAKEN: u16 = 718;
const UPNP_PERMANENT_ONLY: u16 = 725;

/// The port mapping of one node. See the module's documentation.
#[derive(Debug)]
pub struct Mapper {
    config: Config,
    rng: Rng,
    nonce: packets::Nonce,
    round: Option<Round>,
    lease: Option<Lease>,
    /// The start of the next round; `None` for as soon as a mapping is wanted.
    next: Option<Instant>,
    pause: Duration,
    /// The node's interfaces and whether it was open, as of the last step.
    before: (BTreeSet<SocketAddr>, bool),
}

/// One pass through the protocols.
#[derive(Clone, Copy, Debug)]
struct Round {
    route: Route,
    asked: Mapping,
    question: Question,
    tries: u32,
    /// The most telling failure so far.
    failure: Failure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
    Pcp,
    PmpAddress,
    PmpMap,
    Upnp,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    route: Route,
    mapping: Mapping,
    by: Question,
    until: Instant,
}

impl Mapper {
    /// A node without a mapping.
    #[must_use]
    pub fn new(config: Config, mut rng: Rng) -> Self {
        let random = rng.bytes();
        let nonce = core::array::from_fn(|at| random[at]);
        Self {
            config,
            rng,
            nonce,
            round: None,
            lease: None,
            next: None,
            pause: PAUSE,
            before: Default::default(),
        }
    }

    fn on_changed(&mut self, Env { now, reach }: Env<'_>, out: &mut Outbox<Operation>) {
        let closed = reach.open == Some(false);
        // A node that was open and is not any more may have a gateway that restarted.
        if self.before.0 != reach.interfaces || self.before.1 && closed {
            (self.next, self.pause, self.before.0) = (None, PAUSE, reach.interfaces.clone());
        }
        self.before.1 = reach.open.unwrap_or(self.before.1);
        self.forget_if(|lease| lease.until <= now, out);
        self.next.take_if(|next| *next <= now);
        let needed = closed && reach.nat && reach.stated.is_empty();
        let wanted = self.lease.is_some() || self.config.eager || needed;
        if wanted && self.next.is_none() && reach.mode != RelayMode::Only {
            out.push(Operation::FindRoute);
        }
    }

    fn forget_if(&mut self, is_over: impl FnOnce(&mut Lease) -> bool, out: &mut Outbox<Operation>) {
        if let Some(lease) = self.lease.take_if(is_over) {
            tracing::info!(addr = %lease.mapping.outer, "the gateway's port mapping has ended");
            out.push(Operation::Mapped(None));
        }
    }

    fn on_route(&mut self, route: Option<Route>, env: Env<'_>, out: &mut Outbox<Operation>) {
        self.forget_if(|lease| Some(lease.route) != route, out);
        let socket = |route: Route| {
            env.reach
                .interfaces
                .iter()
                .find(|addr| addr.ip() == route.local && is_private(addr.ip()))
        };
        let Some((route, socket)) = route.zip(route.and_then(socket)) else {
            return self.give_up(Failure::NoGateway, env.now);
        };
        let [inner, same_port] =
            [route.local, Ipv4Addr::UNSPECIFIED].map(|ip| SocketAddrV4::new(ip, socket.port()));
        let (question, outer) = match self.lease {
            None => (Question::Pcp, same_port),
            Some(Lease { by: Question::PmpMap, mapping, .. }) => {
                (Question::PmpAddress, mapping.outer)
            }
            Some(Lease { by, mapping, .. }) => (by, mapping.outer),
        };
        let asked = Mapping { inner, outer, seconds: LEASE_SECONDS };
        self.ask(Round { route, asked, question, tries: 0, failure: Failure::Silent }, out);
    }

    fn ask(&mut self, round: Round, out: &mut Outbox<Operation>) {
        let exchange =
            |packet| Operation::Exchange(round.route, packet, PATIENCE * (1 << round.tries));
        out.push(match round.question {
            Question::Pcp => exchange(packets::pcp_map(round.asked, &self.nonce)),
            Question::PmpAddress => exchange(packets::PMP_ADDRESS.into()),
            Question::PmpMap => exchange(packets::pmp_map(round.asked)),
            Question::Upnp => Operation::UpnpAdd(round.route, round.asked),
        });
        self.round = Some(Round { tries: round.tries + 1, ..round });
    }

    fn on_packet(&mut self, packet: Option<&[u8]>, now: Instant, out: &mut Outbox<Operation>) {
        let Some(mut round) = self.round.take() else { return };
        let Mapping { inner, outer, .. } = round.asked;
        let answer = match (packet, round.question) {
            (None, _) if round.tries < TRIES => return self.ask(round, out),
            (None, _) | (_, Question::Upnp) => Err(Failure::Silent),
            (Some(packet), Question::Pcp) => packets::read_pcp_map(packet, inner, &self.nonce),
            (Some(packet), Question::PmpMap) => packets::read_pmp_map(packet, inner, *outer.ip()),
            (Some(packet), Question::PmpAddress) => match packets::read_pmp_address(packet) {
                Ok(ip) => {
                    round.asked.outer.set_ip(ip);
                    return self.ask(Round { question: Question::PmpMap, tries: 0, ..round }, out);
                }
                Err(failure) => Err(failure),
            },
        };
        self.conclude(round, answer, now, out);
    }

    fn on_upnp(
        &mut self,
        answer: Result<Ipv4Addr, Failure>,
        now: Instant,
        out: &mut Outbox<Operation>,
    ) {
        let Some(mut round) = self.round.take() else { return };
        match answer {
            Err(Failure::Refused(UPNP_PORT_TAKEN)) if round.tries < TRIES => {
                round.asked.outer.set_port(49_152 + self.rng.below(16_384) as u16)
            }
            Err(Failure::Refused(UPNP_PERMANENT_ONLY)) if round.tries < TRIES => {
                round.asked.seconds = 0
            }
            answer => {
                let outer = answer.map(|ip| SocketAddrV4::new(ip, round.asked.outer.port()));
                let granted =
                    outer.map(|outer| Mapping { outer, seconds: LEASE_SECONDS, ..round.asked });
                return self.conclude(round, granted, now, out);
            }
        }
        self.ask(round, out);
    }

    /// Takes the last word of one protocol: a lease, or the turn of the next one.
    fn conclude(
        &mut self,
        round: Round,
        answer: Result<Mapping, Failure>,
        now: Instant,
        out: &mut Outbox<Operation>,
    ) {
        let failure = match answer {
            Ok(it) if it.seconds > 0 && it.outer.port() != 0 && !it.outer.ip().is_unspecified() => {
                return self.hold(round, it, now, out);
            }
            Ok(_) => Failure::Unreadable,
            Err(failure) => failure,
        };
        let failure = failure.max(round.failure);
        let question = match round.question {
            Question::Pcp => Question::PmpAddress,
            Question::PmpAddress | Question::PmpMap if self.config.upnp => Question::Upnp,
            _ => return self.give_up(failure, now),
        };
        self.ask(Round { question, tries: 0, failure, ..round }, out);
    }

    fn hold(&mut self, round: Round, mapping: Mapping, now: Instant, out: &mut Outbox<Operation>) {
        let time = Duration::from_secs(mapping.seconds.min(LEASE_SECONDS).into());
        let lease = Lease { route: round.route, mapping, by: round.question, until: now + time };
        (self.next, self.pause) = (Some(now + RENEW_MIN.max(time / 2)), PAUSE);
        if self.lease.replace(lease).is_none_or(|before| before.mapping.outer != mapping.outer) {
            tracing::info!(addr = %mapping.outer, gateway = %round.route.gateway, "the gateway forwards a port to this node");
            out.push(Operation::Mapped(Some(mapping.outer)));
        }
    }

    fn give_up(&mut self, failure: Failure, now: Instant) {
        if self.pause == PAUSE {
            tracing::info!(
                "no port is mapped or renewed: {failure}; it is tried again later. To be dialled directly, forward a UDP port to this node and state it as its external address"
            );
        }
        self.next = Some(now + self.pause);
        self.pause = (self.pause * 2).min(limits::MAPPING_LEASE / 2);
    }

    fn on_shutdown(&mut self, out: &mut Outbox<Operation>) {
        (self.round, self.next) = (None, None);
        let Some(Lease { route, mapping, by, .. }) = self.lease.take() else { return };
        let none = Mapping { outer: NOWHERE, seconds: 0, ..mapping };
        out.push(match by {
            Question::Pcp => {
                Operation::Exchange(route, packets::pcp_map(none, &self.nonce), PATIENCE)
            }
            Question::PmpAddress | Question::PmpMap => {
                Operation::Exchange(route, packets::pmp_map(none), PATIENCE)
            }
            Question::Upnp => Operation::UpnpDelete(route, mapping.outer.port()),
        });
    }
}

impl Core for Mapper {
    type Env<'a> = Env<'a>;
    type Event = Event;
    type Action = Operation;

    fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Operation>) {
        match event {
            Event::Changed => self.on_changed(env, out),
            Event::Route(route) => self.on_route(route, env, out),
            Event::Packet(packet) => self.on_packet(packet.as_deref(), env.now, out),
            Event::Upnp(answer) => self.on_upnp(answer, env.now, out),
            Event::Shutdown => self.on_shutdown(out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.next.into_iter().chain(self.lease.map(|lease| lease.until)).min()
    }
}
