//! Seeds behind proxies and load balancers, and members that can only be reached over TCP.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_collections::Map;
use mosaik_driver::{book::Books, groups::Blocked};
use mosaik_proto::{reach::Way, time::Instant};
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Host, Network, NetworkBuilder, Paths, World},
};

use crate::support::{between, secs};

const PORT: u16 = 4_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transport {
    Udp,
    /// UDP is blocked.
    Tcp,
}

/// Durable nodes that each write their own key to one map when they start.
struct Site {
    world: World,
    transport: Transport,
    nodes: Arc<Mutex<BTreeMap<HostId, Node>>>,
}

struct Node {
    network: Network,
    map: Map<usize, ()>,
    /// When the write of this process was acknowledged.
    written: Option<Instant>,
}

impl Site {
    fn new(transport: Transport) -> Self {
        let mut world = World::new(1);
        world.speak_quic(Paths::default());
        Self { world, transport, nodes: Arc::default() }
    }

    fn add(
        &mut self,
        configure: impl Fn(&Host, NetworkBuilder) -> NetworkBuilder + 'static,
    ) -> HostId {
        let nodes = Arc::clone(&self.nodes);
        let is_tcp = self.transport == Transport::Tcp;
        let id = self.world.spawn_node("node", move |host| {
            let addr = SocketAddr::new(host.addr().ip(), PORT);
            let mut builder = NetworkBuilder::new("site").with_books(Books::isolated());
            builder = builder.with_addresses(addr).with_data_dir("/data");
            if is_tcp {
                builder = builder.with_tcp_address(addr);
            }
            run_node(configure(&host, builder), host, Arc::clone(&nodes))
        });
        self.world.volume(id);
        self.world.block_udp(id, is_tcp);
        id
    }

    fn add_with_seed(&mut self, seed: SocketAddr) -> HostId {
        let seed = self.seed(seed);
        self.add(move |_, builder| builder.with_bootstrap(seed.clone()))
    }

    /// Adds a node that has its seed as its external address too.
    fn add_at_external(&mut self, addr: SocketAddr) -> HostId {
        let (seed, transport) = (self.seed(addr), self.transport);
        self.add(move |_, builder| match transport {
            Transport::Udp => builder.with_external_addr(addr).with_bootstrap(seed.clone()),
            Transport::Tcp => builder.with_external_tcp_addr(addr).with_bootstrap(seed.clone()),
        })
    }

    /// Adds a node whose seed is its own local address.
    fn add_own_seed(&mut self) -> HostId {
        let scheme = self.seed("");
        self.add(move |host, builder| {
            builder.with_bootstrap(format!("{scheme}{}", host.addr().ip()))
        })
    }

    fn add_balancer(&mut self) -> SocketAddr {
        match self.transport {
            Transport::Udp => self.world.add_udp_proxy(&[]),
            Transport::Tcp => self.world.add_proxy(&[]),
        }
    }

    fn set_backends(&mut self, balancer: SocketAddr, hosts: &[HostId]) {
        let backends: Vec<_> = hosts.iter().map(|host| self.addr(*host)).collect();
        self.world.set_proxy_backends(balancer, &backends);
    }

    fn seed(&self, host: impl ToString) -> String {
        let scheme = if self.transport == Transport::Tcp { "tcp://" } else { "" };
        format!("{scheme}{}", host.to_string())
    }

    fn addr(&self, host: HostId) -> SocketAddr {
        SocketAddr::new(self.world.host(host).addr().ip(), PORT)
    }

    fn read<T>(&self, host: HostId, read: impl FnOnce(&Node) -> T) -> T {
        read(&self.nodes.lock().unwrap()[&host])
    }

    fn written(&self, host: HostId) -> Option<Instant> {
        self.read(host, |node| node.written)
    }

    fn way(&self, from: HostId, to: HostId) -> Option<Way> {
        let to = self.read(to, |node| node.network.local().id());
        self.read(from, |node| node.network.reachability().links.get(&to).copied())
    }

    fn cut_off(&mut self, host: HostId, proxy: SocketAddr) {
        let proxy = self.world.proxy_host(proxy);
        self.world.inject(Fault::Cut(vec![(host, proxy), (proxy, host)]));
    }

    /// Checks that a node has not bootstrapped, and that its advice names the right transport.
    #[track_caller]
    fn assert_awaits_seeds(&self, host: HostId) {
        let blocked = self.read(host, |node| node.map.admin().status().blocked.clone());
        let Some(blocked @ Blocked::AwaitingSeeds(_)) = blocked else {
            panic!("{blocked:?} over {:?}", self.transport);
        };
        assert_eq!(blocked.to_string().contains("UDP"), self.transport == Transport::Udp);
    }

    #[track_caller]
    fn assert_one_cluster(&self, hosts: &[HostId]) {
        for host in hosts {
            let keys = self.read(*host, |node| node.map.len());
            assert_eq!(keys, hosts.len(), "the keys of {host} over {:?}", self.transport);
        }
    }
}

async fn run_node(builder: NetworkBuilder, host: Host, nodes: Arc<Mutex<BTreeMap<HostId, Node>>>) {
    let network = builder.build().await.unwrap();
    let map = Map::<usize, ()>::new(&network, "keys");
    nodes.lock().unwrap().insert(host.id(), Node { network, map: map.clone(), written: None });
    if map.insert(host.id().0, ()).await.is_ok() {
        nodes.lock().unwrap().get_mut(&host.id()).unwrap().written = Some(host.world_now());
    }
    host.stopping().await;
}

fn on_both_transports(test: impl Fn(Site) -> Result<(), Failure>) -> Result<(), Failure> {
    test(Site::new(Transport::Udp))?;
    test(Site::new(Transport::Tcp))
}

/// Starts four members, whose first probes reach the backends at these positions.
fn join_through_balancer(
    first_backends: [usize; 4],
    add: impl Fn(&mut Site, SocketAddr) -> HostId,
) -> Result<(), Failure> {
    on_both_transports(|mut site| {
        let balancer = site.add_balancer();
        let hosts = [(); 4].map(|()| add(&mut site, balancer));
        site.set_backends(balancer, &first_backends.map(|position| hosts[position]));
        site.world.run_for(secs(15))?;
        site.assert_one_cluster(&hosts);
        Ok(())
    })
}

#[test]
fn disc_64_members_that_first_reach_themselves_form_one_cluster() -> Result<(), Failure> {
    join_through_balancer([0, 1, 2, 3], Site::add_with_seed)
}

#[test]
fn disc_64_members_that_first_meet_in_pairs_form_one_cluster() -> Result<(), Failure> {
    join_through_balancer([1, 0, 3, 2], |site, balancer| {
        site.world.set_dns("service", &[balancer.ip()]);
        let seed = site.seed(format_args!("service:{}", balancer.port()));
        site.add(move |_, builder| builder.with_bootstrap(seed.clone()))
    })
}

#[test]
fn disc_64_members_that_share_their_external_address_form_one_cluster() -> Result<(), Failure> {
    join_through_balancer([0, 1, 2, 3], Site::add_at_external)
}

#[test]
fn disc_64_a_lone_node_starts_as_soon_as_with_its_local_address() -> Result<(), Failure> {
    on_both_transports(|mut site| {
        let local = site.add_own_seed();
        let balancer = site.add_balancer();
        let backend = site.add_with_seed(balancer);
        site.set_backends(balancer, &[backend]);
        site.world.run_for(secs(5))?;
        let limit = site.written(local).unwrap() + Duration::from_millis(100);
        assert!(site.written(backend).unwrap() <= limit, "over {:?}", site.transport);
        Ok(())
    })
}

#[test]
fn disc_64_a_lone_node_without_hairpinning_starts_after_a_wait() -> Result<(), Failure> {
    on_both_transports(|mut site| {
        let gateway = site.add_balancer();
        let host = site.add_at_external(gateway);
        site.cut_off(host, gateway);
        site.world.run_for(secs(14))?;
        site.assert_awaits_seeds(host);
        site.world.run_for(secs(3))?;
        site.assert_one_cluster(&[host]);
        Ok(())
    })
}

/// Starts two members behind a balancer.
fn two_members(
    site: &mut Site,
    add: fn(&mut Site, SocketAddr) -> HostId,
) -> Result<(SocketAddr, [HostId; 2]), Failure> {
    let balancer = site.add_balancer();
    let members = [(); 2].map(|()| add(site, balancer));
    site.set_backends(balancer, &members);
    site.world.run_for(secs(12))?;
    site.assert_one_cluster(&members);
    Ok((balancer, members))
}

#[test]
fn disc_64_a_new_member_waits_for_its_silent_external_address() -> Result<(), Failure> {
    on_both_transports(|mut site| {
        let (balancer, [a, b]) = two_members(&mut site, Site::add_at_external)?;
        let c = site.add_at_external(balancer);
        site.set_backends(balancer, &[a, b, c]);
        site.cut_off(c, balancer);
        site.world.run_for(secs(9))?;
        site.assert_awaits_seeds(c);
        site.world.heal(&[c, site.world.proxy_host(balancer)]);
        site.world.run_for(secs(10))?;
        site.assert_one_cluster(&[a, b, c]);
        Ok(())
    })
}

#[test]
fn disc_64_a_new_member_waits_as_long_as_its_external_address_refuses() -> Result<(), Failure> {
    let mut site = Site::new(Transport::Tcp);
    let (balancer, [a, b]) = two_members(&mut site, Site::add_at_external)?;
    site.set_backends(balancer, &[]);
    let c = site.add_at_external(balancer);
    site.world.run_for(secs(22))?;
    site.assert_awaits_seeds(c);
    site.set_backends(balancer, &[a, b, c]);
    site.world.run_for(secs(10))?;
    site.assert_one_cluster(&[a, b, c]);
    Ok(())
}

#[test]
fn disc_64_a_new_member_waits_for_backends_that_stall() -> Result<(), Failure> {
    on_both_transports(|mut site| {
        let (balancer, [a, b]) = two_members(&mut site, Site::add_with_seed)?;
        for host in [a, b] {
            site.world.inject(Fault::Freeze(host, secs(20)));
        }
        let c = site.add_with_seed(balancer);
        site.set_backends(balancer, &[a, b, c]);
        site.world.run_for(secs(19))?;
        site.assert_awaits_seeds(c);
        site.world.run_for(secs(15))?;
        site.assert_one_cluster(&[a, b, c]);
        Ok(())
    })
}

#[test]
fn tcp_35_links_leave_the_balancer_before_it_fails() -> Result<(), Failure> {
    for add in [Site::add_with_seed, Site::add_at_external] {
        let mut site = Site::new(Transport::Tcp);
        let (balancer, [a, b]) = two_members(&mut site, add)?;
        site.world.inject(Fault::Crash(site.world.proxy_host(balancer)));
        for _ in 0..100 {
            site.world.run_for(Duration::from_millis(100))?;
            assert_eq!([site.way(a, b), site.way(b, a)], [Some(Way::Tcp); 2]);
        }
    }
    Ok(())
}

#[test]
fn disc_64_nodes_that_bootstrapped_separately_meet_and_report_it() -> Result<(), Failure> {
    on_both_transports(|mut site| {
        let balancers = [(); 2].map(|()| site.add_balancer());
        let hosts = balancers.map(|balancer| site.add_with_seed(balancer));
        for (balancer, host) in balancers.into_iter().zip(hosts) {
            site.set_backends(balancer, &[host]);
        }
        site.world.run_for(secs(30))?;
        assert!(hosts.iter().all(|host| site.written(*host).is_some()));
        site.set_backends(balancers[0], &hosts);
        site.world.run_for(secs(30))?;
        let status =
            hosts.map(|host| site.read(host, |node| node.map.admin().status().blocked.clone()));
        let has_stopped = status.iter().any(|side| matches!(side, Some(Blocked::Stopped(_))));
        let continues = status.iter().any(|side| matches!(side, Some(Blocked::Conflict(_))));
        assert!(has_stopped && continues, "{status:?}");
        Ok(())
    })
}

#[test]
fn disc_64_a_client_leaves_the_flow_to_a_backend_that_is_gone() -> Result<(), Failure> {
    let mut site = Site::new(Transport::Udp);
    let balancer = site.add_balancer();
    let [old, new] = [(); 2].map(|()| site.add(|_, builder| builder));
    site.set_backends(balancer, &[old]);
    let client = site.add_with_seed(balancer);
    site.world.run_for(secs(5))?;
    site.world.inject(Fault::Crash(old));
    site.set_backends(balancer, &[new]);
    site.world.run_for(secs(20))?;
    assert_eq!(site.way(client, new), Some(Way::Direct));
    assert!(!site.read(new, |node| node.network.reachability().nat), "the flow has no vote");
    Ok(())
}

#[test]
fn a_tcp_seed_at_the_nodes_udp_address_is_another_node() -> Result<(), Failure> {
    let mut site = Site::new(Transport::Udp);
    let host =
        site.add(|host, builder| builder.with_bootstrap(format!("tcp://{}", host.addr().ip())));
    site.world.run_for(secs(15))?;
    assert_eq!(site.written(host), None);
    Ok(())
}

/// Starts three voters without UDP, of which the first is the seed.
fn three_voters() -> Result<(Site, [HostId; 3]), Failure> {
    let mut site = Site::new(Transport::Tcp);
    let seed = site.add_own_seed();
    let [a, b] = [(); 2].map(|()| site.add_with_seed(site.addr(seed)));
    site.world.run_for(secs(25))?;
    site.assert_one_cluster(&[seed, a, b]);
    Ok((site, [seed, a, b]))
}

#[test]
fn disc_59_a_restarted_majority_finds_itself_over_tcp() -> Result<(), Failure> {
    let (mut site, [seed, a, b]) = three_voters()?;
    for host in [seed, a, b] {
        site.world.kill(host);
    }
    let restarted = site.world.now();
    site.world.inject(Fault::Start(a));
    site.world.inject(Fault::Start(b));
    site.world.run_for(secs(8))?;
    assert!(site.written(a) > Some(restarted) && site.written(b) > Some(restarted));
    Ok(())
}

#[test]
fn members_meet_over_tcp_after_a_long_partition_without_their_seed() -> Result<(), Failure> {
    let (mut site, [seed, a, b]) = three_voters()?;
    site.world.inject(Fault::Crash(seed));
    site.world.inject(Fault::Cut(between(&[a.0], &[b.0])));
    site.world.run_for(secs(120))?;
    assert_eq!(site.way(a, b), None);
    site.world.heal(&[a, b]);
    site.world.run_for(secs(8))?;
    assert_eq!(site.way(a, b), Some(Way::Tcp));
    Ok(())
}
