//! Chooses the addresses and relays that the node advertises in its entry (REACH-04).

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use super::{
    ReachCore,
    addresses::Addresses,
    context::{Cx, Timer},
    events::{Advert, Config, Output, Report},
    neighbours::Neighbour,
    status::{Reachability, RelayMode, Way},
};
use crate::{
    discovery::{Abilities, Access},
    ids::PeerId,
    limits,
    links::Steer,
    support::{
        sorted::{sort, sort_by_key},
        token_bucket::Bucket,
    },
    time::Instant,
};

/// The minimum time between two recomputations of the node's addresses and relays, per connected
/// peer. Each visits all of them, so this keeps its share of CPU time constant.
const REVIEW_SPACING: Duration = Duration::from_millis(1);

/// The addresses, relays and reachability status that the node last published, and the timing of
/// the next update.
#[derive(Debug, Default)]
pub(super) struct Publisher {
    /// The neighbours through which other peers can reach this node.
    pub(super) via: Vec<PeerId>,
    /// The rate limit for entry updates, each of which is gossiped to every member.
    pub(super) changes: Bucket,
    pub(super) told: Advert,
    status: Reachability,
    reviewed: Instant,
    next_search: Instant,
}

impl Config {
    /// Returns the effective relay mode. A node with a relay rate of zero does not relay.
    pub(super) const fn mode(&self) -> RelayMode {
        match (self.mode, self.relay_rate) {
            (RelayMode::Auto, 0) => RelayMode::Client,
            (mode, _) => mode,
        }
    }

    /// Returns the advert for a node's initial entry, given the addresses of its sockets.
    #[must_use]
    pub fn first_advert(&self, interfaces: &BTreeSet<SocketAddr>) -> Advert {
        let hidden = self.mode == RelayMode::Only;
        let addresses = Addresses::new(self, interfaces);
        Advert {
            addrs: if hidden || self.tcp_only {
                BTreeSet::new()
            } else {
                addresses.dialable([].into_iter())
            },
            access: Access {
                closed: hidden,
                no_relay: self.mode() != RelayMode::Auto,
                tcp: if hidden { Vec::new() } else { addresses.dialable_over_tcp() },
                ..Access::default()
            },
        }
    }

    /// Returns true if the node advertises no UDP address, but is to be found over UDP on its own
    /// host (TCP-26).
    #[doc(hidden)]
    #[must_use]
    pub fn is_host_only_on_udp(&self) -> bool {
        self.tcp_only && self.mode != RelayMode::Only
    }

    /// Returns the status of a node that has not started yet.
    #[doc(hidden)]
    #[must_use]
    pub fn first_status(&self, interfaces: &BTreeSet<SocketAddr>) -> Reachability {
        Reachability { mode: self.mode, ..Addresses::new(self, interfaces).status(self.tcp_only) }
    }
}

impl Addresses {
    /// Returns a status that has only the node's addresses.
    fn status(&self, is_tcp_only: bool) -> Reachability {
        Reachability {
            is_tcp_only,
            has_external_tcp: self.configured.iter().any(|addr| addr.is_tcp()),
            nat: self.is_translated(),
            varies: self.seen.varies,
            interfaces: self.interfaces().filter(|_| !is_tcp_only).collect(),
            stated: self.stated().filter(|_| !is_tcp_only).collect(),
            tcp: self.dialable_over_tcp().into_iter().collect(),
            local: self.local(),
            external: self.external(),
            mapped: self.mapped,
            public: self.seen.public.iter().copied().collect(),
            ..Reachability::default()
        }
    }
}

impl ReachCore {
    pub(super) fn review_soon(&mut self, cx: &Cx<'_>) {
        let spacing = REVIEW_SPACING * self.neighbours.iter().len() as u32;
        self.review_by(cx.now.max(self.publisher.reviewed + spacing));
    }

    fn review_by(&mut self, at: Instant) {
        let planned = self.timers.at(&Timer::Review);
        self.timers.set(Timer::Review, Some(planned.map_or(at, |planned| planned.min(at))));
    }

    /// Recomputes the node's addresses, relays and status, and reports those that changed.
    pub(super) fn review(&mut self, cx: &mut Cx<'_>) {
        self.publisher.reviewed = cx.now;
        self.addresses.count(&self.neighbours);
        self.ask_for_check(cx);
        let ranked = self.ranked(cx);
        self.choose_via(&ranked, cx);
        // A neighbour on this host cannot reach any peer that we cannot.
        let external_remote = |peer: &PeerId| {
            self.neighbours.get(peer).is_some_and(|it| it.external_remote().is_some())
        };
        self.neighbours.nearest =
            ranked.into_iter().filter(external_remote).take(limits::INTRODUCERS).collect();
        let advert = self.advert();
        if advert != self.publisher.told {
            let each = limits::ADVERT_SPACING;
            if self.publisher.changes.take(each, each * limits::ADVERTS_AT_ONCE, cx.now) {
                self.publisher.told = advert.clone();
                cx.report(Report::Advertise(advert));
            } else {
                self.review_by(cx.now + each);
            }
        }
        let status = self.status();
        if status != self.publisher.status {
            self.publisher.status = status.clone();
            cx.report(Report::Status(Box::new(status)));
        }
    }

    /// Ranks the possible introducers: relays first, then those without a NAT, then by round-trip
    /// time.
    fn ranked(&self, cx: &Cx<'_>) -> Vec<PeerId> {
        let supported = self.neighbours.iter().filter(|(peer, it)| {
            it.supported && it.remote().is_some() && !cx.env.catalog.is_guest(peer)
        });
        let mut ranked: Vec<_> = supported
            .map(|(peer, it)| (!it.access.relays(), it.access.nat, cx.env.paths.rtt(peer), *peer))
            .collect();
        sort(&mut ranked);
        ranked.into_iter().map(|(.., peer)| peer).collect()
    }

    /// Chooses relays and keeps links to them. A node behind a NAT needs them even after a
    /// successful check, because an address-restricted NAT admits only the checking peer.
    fn choose_via(&mut self, ranked: &[PeerId], cx: &mut Cx<'_>) {
        let needed = self.mode != RelayMode::Off
            && (self.is_closed() || self.addresses.is_translated() || self.only_dials_tcp());
        let hidden = self.mode == RelayMode::Only;
        let fits = |peer: &PeerId| {
            // A neighbour behind the same NAT is as unreachable as we are.
            let outside =
                |it: &Neighbour| hidden || it.way == Way::Tcp || self.addresses.is_outside(it);
            needed && self.neighbours.get(peer).is_some_and(|it| it.access.relays() && outside(it))
        };
        let before = core::mem::take(&mut self.publisher.via);
        let kept = before.iter().filter(|peer| ranked.contains(peer));
        let fresh = ranked.iter().filter(|peer| !before.contains(peer));
        let mut via: Vec<_> = kept.chain(fresh).copied().filter(fits).collect();
        // A seed that has redirected this node cannot relay for the whole network (DISC-62).
        sort_by_key(&mut via, |peer| cx.env.paths.is_redirected(peer));
        via.truncate(limits::VIA_PEERS);
        let added = via.iter().filter(|peer| !before.contains(peer));
        cx.out.extend(added.map(|peer| Output::Steer(Steer::Want(*peer))));
        let short = via.len() < if hidden { 1 } else { limits::VIA_PEERS };
        self.publisher.via = via;
        before.into_iter().for_each(|peer| self.end_lease(peer, cx));
        if needed && short {
            self.search_via(cx);
        }
    }

    /// Returns true if this node needed TCP to reach a peer, and accepts no TCP itself (TCP-05).
    fn only_dials_tcp(&self) -> bool {
        !self.addresses.listens_on_tcp() && self.neighbours.has_tcp()
    }

    /// Connects to a random relay from the catalog. In a large network no neighbour may be one.
    fn search_via(&mut self, cx: &mut Cx<'_>) {
        if self.publisher.next_search <= cx.now {
            self.publisher.next_search = cx.now + limits::ATTEMPT;
            let unlinked =
                cx.env.catalog.peers().filter(|entry| cx.env.paths.get(&entry.id()).is_none());
            let relays: Vec<_> = unlinked
                .filter(|entry| entry.abilities().has(Abilities::REACH) && entry.access().relays())
                .map(|entry| entry.id())
                .collect();
            if !relays.is_empty() {
                let peer = relays[self.rng.below(relays.len() as u64) as usize];
                self.lease(peer, cx);
            }
        }
        self.review_by(self.publisher.next_search);
    }

    /// Returns true if a peer is one of our relays, is needed for an introduction, or could become
    /// our first relay.
    pub(super) fn may_be_via(&self, peer: &PeerId, access: &Access) -> bool {
        let via = &self.publisher.via;
        let leased = self.timers.at(&Timer::Lease(*peer)).is_some();
        access.relays() && (via.is_empty() || via.contains(peer) || leased)
    }

    fn advert(&self) -> Advert {
        let mut advert = Advert::default();
        if self.mode != RelayMode::Only {
            if !self.udp.is_off {
                advert.addrs = self.addresses.dialable(self.checks.passed());
            }
            advert.access.tcp = self.addresses.dialable_over_tcp();
            advert.access.nat = self.addresses.is_translated();
            advert.access.public =
                self.addresses.translated().filter(|addr| !advert.addrs.contains(addr)).collect();
        }
        advert.access.closed = self.is_closed();
        advert.access.no_relay = self.mode != RelayMode::Auto;
        advert.access.via.clone_from(&self.publisher.via);
        advert
    }

    fn status(&self) -> Reachability {
        let uncheckable =
            self.mode == RelayMode::Only || self.addresses.seen.varies && self.is_closed();
        let bulk = self.neighbours.iter().filter(|(_, it)| it.bulk_over_tcp);
        Reachability {
            mode: self.mode,
            open: self.checks.open().or_else(|| uncheckable.then_some(false)),
            confirmed: self.checks.passed().collect(),
            via: self.publisher.via.clone(),
            links: self.neighbours.iter().map(|(peer, it)| (*peer, it.way)).collect(),
            bulk_over_tcp: bulk.map(|(peer, _)| *peer).collect(),
            relaying: self.relay.pairs(),
            ..self.addresses.status(self.udp.is_off)
        }
    }
}
