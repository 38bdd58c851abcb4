//! The surroundings of nodes that use real QUIC: their settings, DNS, proxies, stalls and healing.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik_driver::{Error, book::Books, quic::CongestionControl};
use mosaik_proto::reach::Way;
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Host, Network, NetworkBuilder, Paths, World},
};

use crate::support::{SECOND, between, run_twice, secs};

/// A world whose nodes find each other only through their seeds.
struct Site {
    world: World,
    networks: Arc<Mutex<BTreeMap<HostId, Network>>>,
}

impl Site {
    fn new() -> Self {
        let mut world = World::new(1);
        world.speak_quic(Paths::default());
        Self { world, networks: Arc::default() }
    }

    fn add(&mut self, configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static) -> HostId {
        let networks = Arc::clone(&self.networks);
        self.world.spawn_node("node", move |host| {
            let builder = configure(builder(&host));
            let networks = Arc::clone(&networks);
            async move {
                let network = builder.build().await.unwrap();
                networks.lock().unwrap().insert(host.id(), network.clone());
                host.stopping().await;
                network.shutdown().await;
            }
        })
    }

    fn add_with_seed(&mut self, seed: impl ToString) -> HostId {
        let seed = seed.to_string();
        self.add(move |builder| builder.with_bootstrap(seed.clone()))
    }

    /// Adds a node that has TCP only, and returns it with the address at which it listens.
    fn add_backend(&mut self) -> (HostId, SocketAddr) {
        let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 7_000));
        let host = self.add(move |builder| builder.with_tcp_address(any));
        self.world.block_udp(host, true);
        (host, SocketAddr::new(self.addr(host).ip(), any.port()))
    }

    /// Adds two nodes, and runs until they are connected and idle.
    fn add_pair(&mut self) -> Result<[HostId; 2], Failure> {
        let a = self.add(|builder| builder);
        let b = self.add_with_seed(self.addr(a));
        self.world.run_for(secs(5))?;
        assert_eq!(self.way(b, a), Some(Way::Direct));
        Ok([a, b])
    }

    fn addr(&self, host: HostId) -> SocketAddr {
        self.world.host(host).addr()
    }

    fn way(&self, from: HostId, to: HostId) -> Option<Way> {
        let links = self.networks.lock().unwrap()[&from].reachability().links;
        links.get(&self.world.host(to).peer_id()).copied()
    }
}

fn builder(host: &Host) -> NetworkBuilder {
    host.network("environment").with_books(Books::isolated())
}

#[test]
fn a_node_listens_at_its_configured_address() -> Result<(), Failure> {
    let mut site = Site::new();
    let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 9_000));
    let seed = site.add(move |builder| builder.with_addresses(any));
    let default_addr = site.addr(seed);
    let right = site.add_with_seed(SocketAddr::new(default_addr.ip(), any.port()));
    let wrong = site.add_with_seed(default_addr);
    site.world.run_for(secs(5))?;
    assert_eq!(site.addr(seed).port(), any.port());
    assert_eq!(site.way(right, seed), Some(Way::Direct));
    assert_eq!(site.way(wrong, seed), None);
    Ok(())
}

#[test]
fn a_node_cannot_bind_the_address_of_another_host() -> Result<(), Failure> {
    let mut site = Site::new();
    let other = site.add(|builder| builder);
    let foreign = site.addr(other);
    let host = site.world.spawn_node("node", move |host| async move {
        let error = builder(&host).with_addresses(foreign).build().await.unwrap_err();
        assert!(matches!(error, Error::Bind(why) if why.kind() == ErrorKind::AddrNotAvailable));
        builder(&host).build().await.unwrap().shutdown().await;
    });
    site.world.run_for(secs(5))?;
    assert!(!site.world.is_running(host));
    Ok(())
}

#[test]
fn a_node_uses_its_configured_congestion_control() -> Result<(), Failure> {
    let transfer_time = |algorithm| {
        let mut site = Site::new();
        let source = site.add(move |builder| builder.with_congestion_control(algorithm));
        let sink = site.add_with_seed(site.addr(source));
        site.world.run_for(secs(5))?;
        let networks = site.networks.lock().unwrap().clone();
        let producer = networks[&source].streams().produce::<bytes::Bytes>();
        let mut consumer = networks[&sink].streams().consume::<bytes::Bytes>();
        site.world.run_for(SECOND)?;
        site.world.inject(Fault::Loss(50_000));
        let start = site.world.now();
        site.world.block_on(start + secs(60), async move {
            // The time of one transfer depends on which of its packets are lost.
            for _ in 0..20 {
                producer.send(vec![0; 500_000].into()).await.unwrap();
                consumer.recv().await.unwrap();
            }
        })?;
        Ok(site.world.now().since(start))
    };
    let adaptive = transfer_time(CongestionControl::Adaptive)?;
    let cubic = transfer_time(CongestionControl::Cubic)?;
    assert!(adaptive < cubic, "{adaptive:?} against {cubic:?} with CUBIC");
    Ok(())
}

#[test]
fn a_seed_name_follows_the_records_of_the_world() -> Result<(), Failure> {
    run_twice(1, || {
        let mut site = Site::new();
        let old = site.add(|builder| builder);
        let new = site.add(|builder| builder);
        let node = site.add_with_seed(format!("seeds.example:{}", site.addr(old).port()));
        site.world.run_for(secs(5))?;
        assert_eq!(site.way(node, old), None, "the name does not exist yet");

        site.world.set_dns("Seeds.Example.", &[site.addr(old).ip()]);
        site.world.run_for(secs(30))?;
        assert_eq!([site.way(node, old), site.way(node, new)], [Some(Way::Direct), None]);

        site.world.set_dns("seeds.example", &[site.addr(new).ip()]);
        site.world.inject(Fault::Crash(old));
        site.world.run_for(secs(60))?;
        assert_eq!(site.way(node, new), Some(Way::Direct));
        Ok(site.world.trace_hash())
    })?;
    Ok(())
}

#[test]
fn a_proxy_forwards_to_its_backends_in_turn_and_skips_dead_ones() -> Result<(), Failure> {
    run_twice(1, || {
        let mut site = Site::new();
        let [(a, at_a), (dead, at_dead), (b, at_b)] = [(); 3].map(|()| site.add_backend());
        let proxy = site.world.add_proxy(&[at_a, at_dead, at_b]);
        site.world.inject(Fault::Crash(dead));
        let clients = [(); 3].map(|()| site.add_with_seed(format!("tcp://{proxy}")));
        // Only the proxy can connect the clients with the backends.
        site.world.inject(Fault::Cut(between(&clients.map(|host| host.0), &[a.0, b.0])));
        site.world.run_for(secs(20))?;
        let has_link = |client, backend| site.way(client, backend) == Some(Way::Tcp);
        assert!(clients.iter().all(|client| has_link(*client, a) || has_link(*client, b)));
        for backend in [a, b] {
            assert!(site.world.tcp_bytes_of(backend) > 0, "{backend} had its turn");
        }
        assert_eq!(site.world.tcp_bytes_of(dead), 0);
        Ok(site.world.trace_hash())
    })?;
    Ok(())
}

#[test]
fn new_backends_of_a_proxy_get_only_new_connections() -> Result<(), Failure> {
    let mut site = Site::new();
    let (old, at_old) = site.add_backend();
    let (new, at_new) = site.add_backend();
    let proxy = site.world.add_proxy(&[at_old]);
    let client = site.add_with_seed(format!("tcp://{proxy}"));
    site.world.inject(Fault::Cut(between(&[client.0], &[old.0, new.0])));
    site.world.run_for(secs(10))?;
    site.world.set_proxy_backends(proxy, &[at_new]);
    site.world.run_for(secs(10))?;
    // The client's link stays with its backend, and its later probes find the new one (DISC-64).
    assert_eq!([site.way(client, old), site.way(client, new)], [Some(Way::Tcp); 2]);

    let balancer = site.world.proxy_host(proxy);
    site.world.inject(Fault::Crash(balancer));
    site.world.inject(Fault::Start(balancer));
    site.world.run_for(secs(60))?;
    assert_eq!(site.way(client, new), Some(Way::Tcp));
    assert_ne!(site.way(client, old), Some(Way::Tcp));
    Ok(())
}

#[test]
fn a_stall_stops_the_node_but_not_its_program() -> Result<(), Failure> {
    let mut site = Site::new();
    let [a, b] = site.add_pair()?;
    let ticks = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&ticks);
    let host = site.world.host(a);
    site.world.host(a).spawn(async move {
        loop {
            host.sleep(SECOND).await;
            counter.fetch_add(1, Relaxed);
        }
    });
    let cost = |world: &World| (world.polls_of(a), world.wire_bytes(a));
    let before = cost(&site.world);
    site.world.stall_node(a, secs(30));
    site.world.run_for(Duration::from_millis(29_500))?;
    assert_eq!(cost(&site.world), before);
    assert_eq!(ticks.load(Relaxed), 29);
    assert_eq!(site.way(b, a), None);

    site.world.run_for(secs(30))?;
    assert!(site.world.polls_of(a) > before.0 && site.world.wire_bytes(a) > before.1);
    assert_eq!(site.way(b, a), Some(Way::Direct));
    Ok(())
}

#[test]
fn healing_some_hosts_leaves_the_others_faulty() -> Result<(), Failure> {
    let mut site = Site::new();
    let [a, b] = site.add_pair()?;
    let [isolated, stalled, crashed] = [(); 3].map(|()| site.add_with_seed(site.addr(a)));
    site.world.run_for(secs(5))?;
    site.world.inject(Fault::Cut(between(&[isolated.0], &[a.0, b.0])));
    for _ in 0..2 {
        site.world.inject(Fault::Cut(between(&[a.0], &[b.0])));
    }
    site.world.inject(Fault::Freeze(a, secs(1_000)));
    site.world.inject(Fault::Crash(crashed));
    site.world.inject(Fault::Loss(1_000_000));
    site.world.stall_node(b, secs(1_000));
    site.world.stall_node(stalled, secs(1_000));
    site.world.run_for(secs(20))?;

    site.world.heal(&[a, b, crashed]);
    site.world.run_for(secs(60))?;
    let ways = [b, isolated, stalled].map(|host| site.way(a, host));
    assert_eq!(ways, [Some(Way::Direct), None, None]);
    assert!(!site.world.is_running(crashed));

    site.world.inject(Fault::Calm);
    site.world.run_for(secs(60))?;
    assert!([isolated, stalled, crashed].iter().all(|host| site.way(a, *host).is_some()));
    Ok(())
}

#[test]
fn a_reset_breaks_a_link_at_both_ends_and_failing_dials_keep_it_down() -> Result<(), Failure> {
    let mut site = Site::new();
    let [a, b] = site.add_pair()?;
    site.world.inject(Fault::DialFailures(1_000_000));
    site.world.inject(Fault::Reset(a, b));
    for time in [Duration::from_millis(100), secs(5)] {
        site.world.run_for(time)?;
        assert_eq!([site.way(a, b), site.way(b, a)], [None; 2]);
    }
    site.world.inject(Fault::DialFailures(0));
    site.world.run_for(secs(30))?;
    assert_eq!(site.way(a, b), Some(Way::Direct));
    Ok(())
}

#[test]
fn the_loss_of_all_packets_ends_a_link() -> Result<(), Failure> {
    let mut site = Site::new();
    let [a, b] = site.add_pair()?;
    site.world.inject(Fault::Loss(1_000_000));
    site.world.run_for(secs(20))?;
    assert_eq!([site.way(a, b), site.way(b, a)], [None; 2]);
    Ok(())
}

#[test]
fn tcp_bytes_are_counted_at_their_sender() -> Result<(), Failure> {
    let mut site = Site::new();
    let (backend, addr) = site.add_backend();
    let client = site.add_with_seed(format!("tcp://{addr}"));
    let bystander = site.add(|builder| builder);
    site.world.run_for(secs(10))?;
    let world = &mut site.world;
    let limit = world.now() + SECOND;
    world.run_until_holds(limit, |world| {
        let sent = world.tcp_bytes_of(backend) + world.tcp_bytes_of(client);
        (sent == world.tcp_bytes()).then_some(()).ok_or_else(|| "bytes are in flight".into())
    })?;
    assert!(world.tcp_bytes_of(backend) > 0 && world.tcp_bytes_of(client) > 0);
    assert_eq!(world.tcp_bytes_of(bystander), 0);
    Ok(())
}
