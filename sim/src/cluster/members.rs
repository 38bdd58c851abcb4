//! The operator's inventory of hosts, and the seeds that follow from it.

use std::net::SocketAddr;

use super::{
    environment::{Factor, Factors},
    settings::{SEED_NAME, Settings},
};
use crate::{level2::World, net::HostId};

#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) servers: Vec<HostId>,
    pub(super) clients: Vec<HostId>,
    pub(super) outsider: Option<HostId>,
    /// The position of the server that is the seed of [`Factor::OneSeed`].
    pub(super) seed: usize,
    balancer: Option<SocketAddr>,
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
        settings.seeds = if addrs.is_empty() {
            Vec::new()
        } else if factors.has(Factor::Balancer) {
            let balancer = *self.balancer.get_or_insert_with(|| world.add_proxy(&addrs));
            world.set_proxy_backends(balancer, &addrs);
            vec![settings.seed(balancer)]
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
}
