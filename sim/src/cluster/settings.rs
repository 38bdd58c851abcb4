//! The configuration that the operator gives to each process at its start.

use std::net::SocketAddr;

use mosaik_driver::book::Books;
use mosaik_proto::{crypto::SecretKey, internal::sorted::SortedMap};

use super::{
    environment::{Factor, Factors},
    role::Role,
};
use crate::{
    executor::{Host, NetworkBuilder, World},
    net::HostId,
};

/// The data directory of every server.
pub(crate) const DATA_DIR: &str = "/data";
/// The name of [`Factor::SeedByName`].
pub(super) const SEED_NAME: &str = "seeds.example";
const NETWORK: &str = "cluster";
const LEAST_MEMORY_LIMIT: u64 = 64 << 20;

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) seeds: Vec<String>,
    /// The external addresses of hosts, for the transport of the seeds.
    pub(super) external: SortedMap<HostId, SocketAddr>,
    founders: Option<usize>,
    listens_on_tcp: bool,
    is_tcp_only: bool,
    /// The numbers of the secrets of members. Number 0 was never one of them.
    pub(super) secrets: Vec<u32>,
    pub(super) has_zone: bool,
    /// True if the clients can administer the servers.
    pub(super) has_administrators: bool,
    /// True if each start of a process draws a memory limit.
    pub(super) has_memory_limits: bool,
}

impl Settings {
    pub(super) fn new(factors: &Factors, servers: usize) -> Self {
        Self {
            seeds: Vec::new(),
            external: SortedMap::new(),
            founders: (servers > 1 && !factors.has(Factor::NoFounders)).then_some(servers / 2 + 1),
            listens_on_tcp: factors.iter().any(Factor::needs_tcp) || factors.has(Factor::Balancer),
            is_tcp_only: factors.has(Factor::TcpOnly),
            secrets: if factors.has(Factor::Secret) { vec![1] } else { Vec::new() },
            has_zone: factors.has(Factor::Zone),
            has_administrators: false,
            has_memory_limits: false,
        }
    }

    pub(super) fn builder(&self, host: &Host, role: Role) -> NetworkBuilder {
        let mut builder = NetworkBuilder::new(NETWORK).with_addresses(host.addr());
        if !self.seeds.is_empty() {
            builder = builder.with_books(Books::isolated()).with_bootstrap(self.seeds.clone());
        }
        if self.listens_on_tcp {
            builder = builder.with_tcp_address(host.addr()).with_tcp_only(self.is_tcp_only);
        }
        builder = match self.external.get(&host.id()) {
            Some(addr) if self.listens_on_tcp => builder.with_external_tcp_addr(*addr),
            Some(addr) => builder.with_external_addr(*addr),
            None => builder,
        };
        if let Some(founders) = self.founders {
            builder = builder.with_founders(founders);
        }
        for number in self.secrets_of(role) {
            builder = builder.with_secret(secret(number));
        }
        if self.has_memory_limits {
            let mut rng = host.rng(&format!("memory limit at {:?}", host.world_now()));
            if rng.chance(500_000) {
                builder = builder.with_memory_limit(LEAST_MEMORY_LIMIT << rng.below(4));
            }
        }
        if role == Role::Server {
            return builder.with_data_dir(DATA_DIR);
        }
        let mut rng = host.rng(&format!("key at {:?}", host.world_now()));
        builder.with_secret_key(SecretKey::from(rng.bytes()))
    }

    /// An outsider has the last secret that was removed.
    pub(super) fn secrets_of(&self, role: Role) -> Vec<u32> {
        match self.secrets.first() {
            Some(oldest) if role == Role::Outsider => vec![oldest - 1],
            _ => self.secrets.clone(),
        }
    }

    /// Formats an address as a seed, with the transport that works here.
    pub(super) fn seed(&self, host: impl ToString) -> String {
        let scheme = if self.listens_on_tcp { "tcp://" } else { "" };
        format!("{scheme}{}", host.to_string())
    }

    /// Adds a proxy for the transport of the seeds.
    pub(super) fn add_proxy(&self, world: &mut World, backends: &[SocketAddr]) -> SocketAddr {
        if self.listens_on_tcp { world.add_proxy(backends) } else { world.add_udp_proxy(backends) }
    }

    pub(super) fn seed_by_name(&self, server: SocketAddr) -> String {
        self.seed(format_args!("{SEED_NAME}:{}", server.port()))
    }
}

pub(super) fn secret(number: u32) -> String {
    blake3::hash(&number.to_be_bytes()).to_hex().to_string()
}
