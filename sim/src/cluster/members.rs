//! The operator's inventory of hosts, and the seeds that follow from it.

use std::net::SocketAddr;

use mosaik_proto::internal::sorted::SortedMap;

use super::{
    environment::{Factor, Factors},
    settings::{SEED_NAME, Settings},
};
use crate::{executor::World, net::HostId};

#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) servers: Vec<HostId>,
    pub(super) clients: Vec<HostId>,
    pub(super) outsider: Option<HostId>,
    /// The position of the server that is the seed of [`Factor::OneSeed`].
    pub(super) seed: usize,
    balancer: Option<SocketAddr>,
    /// The address that is forwarded to each server.
    forwarded: SortedMap<HostId, SocketAddr>,
}

impl Members {
    /// Returns the servers, and then the clients.
    pub(super) fn all(&self) -> Vec<HostId> {
        [&self.servers[..], &self.clients].concat()
    }

    /// Returns the members, and the outsider.
    pub(super) fn with_outsider(&self) -> Vec<HostId> {
        self.all().into_iter().chain(self.outsider).collect()
    }

    /// Updates DNS and the balancer at once, and the seeds for later starts.
    pub(super) fn publish(
        &mut self,
        world: &mut World,
        factors: &Factors,
        settings: &mut Settings,
    ) {
        let addrs: Vec<_> = self.servers.iter().map(|host| world.host(*host).addr()).collect();
        settings.seeds = if addrs.is_empty() || factors.has(Factor::NoSeeds) {
            Vec::new()
        } else if factors.has(Factor::Balancer) || factors.has(Factor::UdpBalancer) {
            let balancer = *self.balancer.get_or_insert_with(|| settings.add_proxy(world, &addrs));
            world.set_proxy_backends(balancer, &addrs);
            vec![settings.seed(balancer)]
        } else if factors.has(Factor::ForwardedPorts) {
            self.forward_ports(world, settings)
        } else if factors.has(Factor::SeedByName) {
            let ips: Vec<_> = addrs.iter().map(SocketAddr::ip).collect();
            world.set_dns(SEED_NAME, &ips);
            vec![settings.seed_by_name(addrs[0])]
        } else if factors.has(Factor::OneSeed) {
            vec![settings.seed(addrs[self.seed])]
        } else {
            addrs.iter().map(|addr| settings.seed(addr)).collect()
        };
    }

    /// Forwards a port to each new server, and returns the ports of all as seeds.
    fn forward_ports(&mut self, world: &mut World, settings: &mut Settings) -> Vec<String> {
        let mut seeds = Vec::new();
        for (position, server) in self.servers.iter().enumerate() {
            let backend = world.host(*server).addr();
            let add = || settings.add_proxy(world, &[backend]);
            let port = *self.forwarded.entry(*server).or_insert_with(add);
            if position % 2 == 1 {
                settings.external.insert(*server, port);
            }
            seeds.push(settings.seed(port));
        }
        seeds
    }
}
