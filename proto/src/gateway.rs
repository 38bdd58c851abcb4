//! Port mapping: asks the default gateway to forward a UDP port to this node (REACH-24).
//!
//! ```text
//!   needed ─► find the route ─► PCP ─► NAT-PMP ─► UPnP ─► all failed: retry later
//!                  ▲             └────────┴────────┴─► lease
//!                  └──────────────── renewal ────────────┘
//! ```
//!
//! This core runs separately from the [`NodeCore`](crate::node::NodeCore), which advertises a mapped
//! address only after a peer has verified it.

mod events;
mod packets;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeSet;
use core::{
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    time::Duration,
};

pub use self::events::{Config, Env, Event, Failure, Mapping, Operation, Route};
use crate::{
    core::{Core, Outbox},
    limits,
    reach::{RelayMode, is_private},
    rng::Rng,
    time::Backoff,
    time::Instant,
};

/// The UDP port on which gateways serve PCP and NAT-PMP.
pub const PORT: u16 = 5351;
/// The timeout of the first request. It doubles with each retry.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(250);
const TRIES: u32 = 3;
/// The backoff after the first failed attempt. It doubles up to half the lease time.
const INITIAL_BACKOFF: Duration = Duration::from_secs(15);
/// The minimum delay before a renewal, however short the lease is.
const RENEW_MIN: Duration = Duration::from_secs(4);
/// The longest delay before a PCP or NAT-PMP mapping is renewed. A gateway that restarts forgets its
/// mappings, and a renewal restores them.
const RENEW_MAX: Duration = Duration::from_secs(60);
/// The longest delay before a UPnP mapping is renewed, which takes several HTTP requests.
const RENEW_MAX_UPNP: Duration = Duration::from_secs(120);
const LEASE_SECONDS: u32 = limits::MAPPING_LEASE.as_secs() as u32;
const UNSPECIFIED: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
const UPNP_PORT_TAKEN: u16 = 718;
const UPNP_PERMANENT_ONLY: u16 = 725;

/// The state machine that obtains, renews and deletes one node's port mapping.
#[derive(Debug)]
pub struct Mapper {
    config: Config,
    rng: Rng,
    nonce: packets::Nonce,
    attempt: Option<Attempt>,
    lease: Option<Lease>,
    /// When the next attempt starts. `None` means as soon as a mapping is needed.
    next: Option<Instant>,
    backoff: Duration,
    /// The gateway's uptime in seconds, from its last successful PCP or NAT-PMP response.
    epoch: u32,
    /// The node's interface addresses and public reachability at the previous event.
    before: (BTreeSet<SocketAddr>, bool),
    /// False if the node admits any peer and did not ask for a mapping explicitly.
    permitted: bool,
    /// True once the log has said why no mapping is requested.
    explained: bool,
}

/// One attempt to obtain a mapping, which tries each protocol in turn.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    route: Route,
    asked: Mapping,
    request: Request,
    tries: u32,
    /// The most informative failure so far.
    failure: Failure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Pcp,
    PmpAddress,
    PmpMap,
    Upnp,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    route: Route,
    mapping: Mapping,
    by: Request,
    until: Instant,
}

impl Lease {
    fn renew_max(&self) -> Duration {
        if self.by == Request::Upnp { RENEW_MAX_UPNP } else { RENEW_MAX }
    }
}

impl Mapper {
    /// Creates a mapper that has no mapping yet.
    #[must_use]
    pub fn new(config: Config, mut rng: Rng) -> Self {
        let random = rng.bytes();
        let nonce = core::array::from_fn(|at| random[at]);
        Self {
            config,
            rng,
            nonce,
            attempt: None,
            lease: None,
            next: None,
            backoff: INITIAL_BACKOFF,
            epoch: 0,
            before: Default::default(),
            permitted: true,
            explained: false,
        }
    }

    fn on_changed(&mut self, Env { now, reach }: Env<'_>, out: &mut Outbox<Operation>) {
        let closed = reach.open == Some(false);
        // If the node has stopped being reachable, its gateway may have restarted.
        if self.before.0 != reach.interfaces || self.before.1 && closed {
            (self.next, self.backoff, self.before.0) =
                (None, INITIAL_BACKOFF, reach.interfaces.clone());
        }
        self.before.1 = reach.open.unwrap_or(self.before.1);
        self.forget_if(|lease| lease.until <= now, out);
        self.next.take_if(|next| *next <= now);
        let needed = closed && reach.nat && reach.stated.is_empty();
        let wanted = self.lease.is_some() || self.config.eager || needed;
        if !wanted || self.next.is_some() || reach.mode == RelayMode::Only {
            return;
        }
        if self.permitted {
            out.push(Operation::FindRoute);
        } else if !core::mem::replace(&mut self.explained, true) {
            tracing::info!(
                "not asking the router to forward a port, because the network is open to any peer; set a secret, require tickets, or enable it with `with_port_mapping(true)` or MOSAIK_PORT_MAPPING=on"
            );
        }
    }

    fn on_admission(&mut self, open: bool, env: Env<'_>, out: &mut Outbox<Operation>) {
        self.permitted = self.config.eager || !open;
        if !self.permitted && self.lease.is_some() {
            out.push(Operation::Mapped(None));
            self.delete(out);
        }
        self.on_changed(env, out);
    }

    fn forget_if(&mut self, is_over: impl FnOnce(&mut Lease) -> bool, out: &mut Outbox<Operation>) {
        if let Some(lease) = self.lease.take_if(is_over) {
            tracing::info!(addr = %lease.mapping.outer, "port mapping lost: the lease expired or the default route changed");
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
        let (request, outer) = match self.lease {
            None => (Request::Pcp, same_port),
            Some(Lease { by: Request::PmpMap, mapping, .. }) => {
                (Request::PmpAddress, mapping.outer)
            }
            Some(Lease { by, mapping, .. }) => (by, mapping.outer),
        };
        let asked = Mapping { inner, outer, seconds: LEASE_SECONDS };
        self.ask(Attempt { route, asked, request, tries: 0, failure: Failure::Silent }, out);
    }

    fn ask(&mut self, attempt: Attempt, out: &mut Outbox<Operation>) {
        let exchange = |packet| {
            Operation::Exchange(attempt.route, packet, REQUEST_TIMEOUT * (1 << attempt.tries))
        };
        out.push(match attempt.request {
            Request::Pcp => exchange(packets::pcp_map(attempt.asked, &self.nonce)),
            Request::PmpAddress => exchange(packets::PMP_ADDRESS.into()),
            Request::PmpMap => exchange(packets::pmp_map(attempt.asked)),
            Request::Upnp => Operation::UpnpAdd(attempt.route, attempt.asked),
        });
        self.attempt = Some(Attempt { tries: attempt.tries + 1, ..attempt });
    }

    fn on_packet(&mut self, packet: Option<&[u8]>, now: Instant, out: &mut Outbox<Operation>) {
        let Some(mut attempt) = self.attempt.take() else { return };
        let Mapping { inner, outer, .. } = attempt.asked;
        let answer = match (packet, attempt.request) {
            (None, _) if attempt.tries < TRIES => return self.ask(attempt, out),
            (None, _) | (_, Request::Upnp) => Err(Failure::Silent),
            (Some(packet), Request::Pcp) => packets::read_pcp_map(packet, inner, &self.nonce),
            (Some(packet), Request::PmpMap) => packets::read_pmp_map(packet, inner, *outer.ip()),
            (Some(packet), Request::PmpAddress) => match packets::read_pmp_address(packet) {
                Ok(ip) => {
                    attempt.asked.outer.set_ip(ip);
                    return self
                        .ask(Attempt { request: Request::PmpMap, tries: 0, ..attempt }, out);
                }
                Err(failure) => Err(failure),
            },
        };
        if let Some(epoch) = packet.filter(|_| answer.is_ok()).and_then(packets::epoch)
            && epoch < core::mem::replace(&mut self.epoch, epoch)
            && self.lease.is_some()
        {
            tracing::info!(gateway = %attempt.route.gateway, "the gateway has restarted; port mapping restored");
        }
        self.conclude(attempt, answer, now, out);
    }

    fn on_upnp(
        &mut self,
        answer: Result<Ipv4Addr, Failure>,
        now: Instant,
        out: &mut Outbox<Operation>,
    ) {
        let Some(mut attempt) = self.attempt.take() else { return };
        match answer {
            Err(Failure::Refused(UPNP_PORT_TAKEN)) if attempt.tries < TRIES => {
                attempt.asked.outer.set_port(49_152 + self.rng.below(16_384) as u16)
            }
            Err(Failure::Refused(UPNP_PERMANENT_ONLY)) if attempt.tries < TRIES => {
                attempt.asked.seconds = 0
            }
            answer => {
                let outer = answer.map(|ip| SocketAddrV4::new(ip, attempt.asked.outer.port()));
                let granted =
                    outer.map(|outer| Mapping { outer, seconds: LEASE_SECONDS, ..attempt.asked });
                return self.conclude(attempt, granted, now, out);
            }
        }
        self.ask(attempt, out);
    }

    /// Handles the final result of one protocol: stores the lease, or tries the next protocol.
    fn conclude(
        &mut self,
        attempt: Attempt,
        answer: Result<Mapping, Failure>,
        now: Instant,
        out: &mut Outbox<Operation>,
    ) {
        let failure = match answer {
            Ok(it) if it.seconds > 0 && it.outer.port() != 0 && !it.outer.ip().is_unspecified() => {
                return self.hold(attempt, it, now, out);
            }
            Ok(_) => Failure::Unreadable,
            Err(failure) => failure,
        };
        let failure = failure.max(attempt.failure);
        let request = match attempt.request {
            Request::Pcp => Request::PmpAddress,
            Request::PmpAddress | Request::PmpMap if self.config.upnp => Request::Upnp,
            _ => return self.give_up(failure, now),
        };
        self.ask(Attempt { request, tries: 0, failure, ..attempt }, out);
    }

    fn hold(
        &mut self,
        attempt: Attempt,
        mapping: Mapping,
        now: Instant,
        out: &mut Outbox<Operation>,
    ) {
        let time = Duration::from_secs(mapping.seconds.min(LEASE_SECONDS).into());
        let lease = Lease { route: attempt.route, mapping, by: attempt.request, until: now + time };
        (self.next, self.backoff) =
            (Some(now + (time / 2).clamp(RENEW_MIN, lease.renew_max())), INITIAL_BACKOFF);
        if self.lease.replace(lease).is_none_or(|before| before.mapping.outer != mapping.outer) {
            tracing::info!(addr = %mapping.outer, gateway = %attempt.route.gateway, "port mapping created: the gateway forwards a port to this node");
            out.push(Operation::Mapped(Some(mapping.outer)));
        }
    }

    fn give_up(&mut self, failure: Failure, now: Instant) {
        if self.backoff == INITIAL_BACKOFF {
            tracing::info!(
                "port mapping failed: {failure}; retrying later. For direct connections, forward a UDP port to this node and configure it as the external address"
            );
        }
        self.next =
            Some(now + self.lease.map_or(self.backoff, |it| self.backoff.min(it.renew_max())));
        self.backoff = Backoff::double(self.backoff, limits::MAPPING_LEASE / 2);
    }

    /// Abandons the current attempt and deletes the mapping.
    fn delete(&mut self, out: &mut Outbox<Operation>) {
        (self.attempt, self.next) = (None, None);
        let Some(Lease { route, mapping, by, .. }) = self.lease.take() else { return };
        let none = Mapping { outer: UNSPECIFIED, seconds: 0, ..mapping };
        out.push(match by {
            Request::Pcp => {
                Operation::Exchange(route, packets::pcp_map(none, &self.nonce), REQUEST_TIMEOUT)
            }
            Request::PmpAddress | Request::PmpMap => {
                Operation::Exchange(route, packets::pmp_map(none), REQUEST_TIMEOUT)
            }
            Request::Upnp => Operation::UpnpDelete(route, mapping.outer.port()),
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
            Event::Admission { open } => self.on_admission(open, env, out),
            Event::Route(route) => self.on_route(route, env, out),
            Event::Packet(packet) => self.on_packet(packet.as_deref(), env.now, out),
            Event::Upnp(answer) => self.on_upnp(answer, env.now, out),
            Event::Shutdown => self.delete(out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.next.into_iter().chain(self.lease.map(|lease| lease.until)).min()
    }
}
