//! The seeds of a fleet, and their DNS names.

use std::time::Duration;

use mosaik_driver::Network;
use mosaik_proto::internal::sorted::SortedMap;

use super::{Fleet, TICK};
use crate::{
    cluster::unattended::{
        ledger::Order,
        program::{Program, Spec},
        setup::{Discovery, secs},
    },
    net::HostId,
    world::Fault,
};

/// The time in which a seed learns of a holder that it can reach, and saves that.
const LEARNING: Duration = secs(4);

#[derive(Default)]
pub(super) struct Seeds {
    /// The host behind each name.
    named: Vec<HostId>,
    dedicated: Vec<HostId>,
    /// How long each seed has been connected to a writer that has the map on its disk.
    beside_disk: SortedMap<HostId, Duration>,
    /// The same for any writer with data. Only a connection tells of that, so a partition ends it.
    beside_memory: SortedMap<HostId, Duration>,
    /// How long each running process has had an open path to a writer with data.
    in_reach: SortedMap<HostId, Duration>,
}

impl Fleet {
    pub(crate) fn seeds(&self) -> Vec<HostId> {
        self.seeds.named.clone()
    }

    /// Starts dedicated seeds on new hosts, in place of any earlier ones.
    pub(crate) fn start_dedicated_seeds(&mut self) {
        for host in std::mem::take(&mut self.seeds.dedicated) {
            self.note(format_args!("* Kill of the seed {host}"));
            self.world().kill(host);
        }
        for zone in 0..self.setup.seeds {
            let spec = Spec { is_writer: false, is_durable: self.setup.has_secret, zone };
            let host = self.install(Program { opens_map: false, ..self.program(spec) });
            self.world().inject(Fault::Start(host));
            self.seeds.dedicated.push(host);
        }
        self.publish_seeds();
    }

    /// Replaces a stopped writer with an empty host, which takes over its seed name.
    pub(crate) fn replace_seed(&mut self, old: HostId) -> HostId {
        let new = self.add(self.spec(old));
        if let Some(position) = self.writers.iter().position(|host| *host == old) {
            self.writers.swap_remove(position);
        }
        self.publish_seeds();
        new
    }

    /// Tells the ledger whether most seeds must know of the map, so that no second cluster may form.
    pub(super) fn inform_seeds(&mut self) {
        // `recover` voids the claims.
        if self.ledger.orders.iter().any(|order| matches!(order, Order::Recover(_))) {
            self.seeds.beside_disk.clear();
        }
        let mut known = 0;
        let mut seen = 0;
        for seed in self.seeds.named.clone() {
            let holders = self.holders_beside(seed);
            let is_stored = |host: &HostId| {
                self.spec(*host).is_durable && self.processes[host].status.durable.0 > 0
            };
            let beside_memory = !holders.is_empty();
            let beside_disk = holders.iter().any(is_stored);
            let has_disk =
                self.programs.get(&seed).map_or(self.setup.has_secret, |it| it.spec.is_durable);
            let has_forgotten = !has_disk && self.network(seed).is_none();
            let on_disk = self.seeds.beside_disk.entry(seed).or_default();
            if beside_disk {
                *on_disk += TICK;
            } else if has_forgotten || *on_disk < LEARNING {
                *on_disk = Duration::ZERO;
            }
            let in_memory = self.seeds.beside_memory.entry(seed).or_default();
            *in_memory = if beside_memory { *in_memory + TICK } else { Duration::ZERO };
            known += usize::from(*on_disk >= LEARNING);
            seen += usize::from(*in_memory >= LEARNING);
        }
        // The claim of a store in a zone is coarse, and expires.
        let most = |count| 2 * count > self.seeds.named.len() && !self.setup.has_tickets;
        self.ledger.are_seeds_informed = most(known) || most(seen);
    }

    /// Tells the ledger which hosts can reach a holder, and so must not start a second cluster.
    pub(super) fn note_holders_in_reach(&mut self) {
        let is_open = |from, to| !self.cut.contains(&(from, to)) && !self.cut.contains(&(to, from));
        let reaches_holder = |host: &HostId| {
            let is_near = |other| other != *host && is_open(*host, other) && self.holds(other);
            self.processes.keys().copied().any(is_near)
        };
        let hosts = self.processes.keys().copied().filter(reaches_holder);
        let so_far = |host| self.seeds.in_reach.get(&host).copied().unwrap_or_default();
        self.seeds.in_reach = hosts.map(|host| (host, so_far(host) + TICK)).collect();
        let lasting = self.seeds.in_reach.iter().filter(|(_, time)| **time >= LEARNING);
        self.ledger.beside_holder = lasting.map(|(host, _)| *host).collect();
    }

    fn holds(&self, host: HostId) -> bool {
        self.spec(host).is_writer && self.processes[&host].status.committed.0 > 0
    }

    /// Returns the writers with data that have this seed in their catalogs, and can reach it.
    fn holders_beside(&self, seed: HostId) -> Vec<HostId> {
        let is_whole = self.cut.is_empty() && !self.has_slow_disks();
        let Some(node) = self.network(seed).filter(|_| is_whole) else { return Vec::new() };
        let sees_seed = |it: Network| it.discovery().catalog().get(&node.local().id()).is_some();
        let mut hosts: Vec<_> = self.processes.keys().copied().collect();
        hosts.retain(|host| {
            self.holds(*host) && (*host == seed || self.network(*host).is_some_and(sees_seed))
        });
        hosts
    }

    pub(super) fn publish_seeds(&mut self) {
        let mut named = match self.setup.discovery {
            Discovery::WriterSeeds => self.writers.clone(),
            _ => self.seeds.dedicated.clone(),
        };
        named.truncate(self.setup.seeds);
        for (number, host) in named.iter().enumerate() {
            if self.seeds.named.get(number) != Some(host) {
                self.move_name(&name(number), *host, self.setup.dns_ttl);
            }
        }
        self.seeds.named = named;
    }

    fn move_name(&mut self, name: &str, to: HostId, ttl: Duration) {
        self.note(format_args!("* {name} is {to}"));
        for host in self.running() {
            self.world().cache_dns(host, name, ttl);
        }
        self.set_dns(name, to);
    }
}

pub(super) fn name(number: usize) -> String {
    format!("seed-{number}.example")
}
