//! Bootstrap and recovery with late, missing and replaced seeds, over QUIC in virtual time.

use std::{
    collections::BTreeMap,
    future::pending,
    iter::repeat,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik::{
    SecretKey,
    collections::{Map, eventual},
    discovery,
    driver::book::Books,
};
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Carrier, Host, NetworkBuilder, Paths, World},
};
use mosaik_testkit::size::pick;

type Configure = fn(&Host, NetworkBuilder) -> NetworkBuilder;

/// Hosts that each keep writing their own key to one map.
struct Cluster {
    world: World,
    /// For each host, the size of the map after its first acknowledged write since the last reset.
    wrote: Arc<Mutex<BTreeMap<usize, usize>>>,
}

impl Cluster {
    fn new(hosts: usize, configure: Configure) -> Self {
        Self::over(Carrier::Udp, hosts, configure)
    }

    /// Returns such a cluster for each carrier.
    fn each(hosts: usize, configure: Configure) -> impl Iterator<Item = Self> {
        Carrier::ALL.into_iter().map(move |carrier| Self::over(carrier, hosts, configure))
    }

    fn over(carrier: Carrier, hosts: usize, configure: Configure) -> Self {
        println!("{carrier:?}");
        let (mut world, wrote) = (World::new(1), Arc::<Mutex<BTreeMap<_, _>>>::default());
        world.speak_quic(Paths::default());
        world.use_carrier(carrier);
        for n in 0..hosts {
            let wrote = Arc::clone(&wrote);
            world.spawn_node(&n.to_string(), move |host| {
                let wrote = Arc::clone(&wrote);
                async move {
                    let network = configure(&host, host.network("seeds")).build().await;
                    let network = network.expect("a node");
                    let map = Map::<usize, ()>::new(&network, "hosts");
                    loop {
                        if map.insert(n, ()).await.is_ok() {
                            wrote.lock().expect("no panic").entry(n).or_insert(map.len());
                        }
                        host.sleep(Duration::from_millis(500)).await;
                    }
                }
            });
        }
        Self { world, wrote }
    }

    /// Runs the world, and returns the hosts that had a write acknowledged meanwhile.
    fn writers(&mut self, millis: u64) -> Result<Vec<usize>, Failure> {
        self.wrote.lock().expect("no panic").clear();
        self.world.run_for(Duration::from_millis(millis))?;
        Ok(self.wrote.lock().expect("no panic").keys().copied().collect())
    }

    fn keys_at(&self, host: usize) -> usize {
        self.wrote.lock().expect("no panic")[&host]
    }

    /// Cuts the hosts below `at` off from the others, and returns the cut paths.
    fn split(&mut self, at: usize) -> Vec<(HostId, HostId)> {
        let (left, right): (Vec<_>, Vec<_>) = self.world.hosts().partition(|host| host.0 < at);
        let paths = left.iter().flat_map(|a| right.iter().flat_map(|b| [(*a, *b), (*b, *a)]));
        let paths: Vec<_> = paths.collect();
        self.world.inject(Fault::Cut(paths.clone()));
        paths
    }
}

/// Makes the first `N` hosts the only address source.
fn by_address<const N: usize>(host: &Host, builder: NetworkBuilder) -> NetworkBuilder {
    let addrs = (0..N).flat_map(|n| host.endpoint_of(HostId(n)).addrs);
    builder.with_books(Books::isolated()).with_bootstrap(addrs.map(|addr| addr.to_string()))
}

fn by_id<const N: usize>(host: &Host, builder: NetworkBuilder) -> NetworkBuilder {
    let seeds: Vec<_> = (0..N).map(|n| host.endpoint_of(HostId(n))).collect();
    builder.with_books(Books::isolated()).with_bootstrap(seeds)
}

#[test]
fn disc_51_a_program_that_waits_starts_the_search() -> Result<(), Failure> {
    for wait in ["call", "available", "recv", "job", "subscribed", "online", "nothing"] {
        let mut world = World::new(1);
        world.spawn_node("server", move |host| async move {
            let network = host.network("search").build().await.expect("a node");
            let echo = |n: u8, _| async move { Ok::<_, ()>(n) };
            if matches!(wait, "call" | "available") {
                let _handler = network.functions().handler().with_function_id("echo").serve(echo);
                pending::<()>().await;
            }
            let producer = network.streams().produce::<u8>();
            producer.send(1).await.expect("the node runs");
            pending::<()>().await;
        });
        let client = world.spawn_node("client", move |host| async move {
            let network = host.network("search").build().await.expect("a node");
            let caller =
                network.functions().caller::<u8, u8, ()>().with_function_id("echo").build();
            let consumer = || network.streams().consume::<u8>();
            match wait {
                "call" => assert!(caller.call(1).await.is_ok()),
                "available" => caller.when().available().await,
                "recv" => assert_eq!(consumer().recv().await, Some(1)),
                "job" => assert!(
                    network
                        .streams()
                        .consumer::<u8>()
                        .with_stream_id("u8")
                        .shared("all")
                        .build()
                        .next()
                        .await
                        .is_some()
                ),
                "subscribed" => consumer().when().subscribed().await,
                "online" => consumer().when().online().await,
                _ => drop(network.discovery().events().recv().await),
            }
        });
        world.run_for(Duration::from_secs(1))?;
        assert_eq!(world.is_running(client), wait == "nothing", "{wait}");
    }
    Ok(())
}

#[test]
fn disc_55_the_search_waits_for_peers_that_it_found_but_not_forever() -> Result<(), Failure> {
    assert_eq!(Cluster::new(1, |_, builder| builder).writers(1_000)?, [0]);
    let mut cluster = Cluster::new(2, |_, builder| builder);
    cluster.split(1);
    assert!(cluster.writers(4_000)?.is_empty());
    assert_eq!(cluster.writers(3_000)?, [0, 1]);
    Ok(())
}

#[test]
fn disc_56_nodes_wait_for_a_late_seed_and_seeds_for_each_other() -> Result<(), Failure> {
    let seed_lists: [(Configure, &[usize]); 4] = [
        (by_address::<1>, &[0, 1, 2]),
        (by_id::<5>, &[]),
        (by_id::<1>, &[0, 1, 2]),
        (by_address::<5>, &[]),
    ];
    for (seeds, first_writers) in seed_lists.into_iter().take(pick(2, 4)) {
        for mut cluster in Cluster::each(5, seeds) {
            cluster.split(3);
            assert_eq!(cluster.writers(15_000)?, first_writers);
            cluster.world.inject(Fault::Calm);
            assert_eq!(cluster.writers(4_000)?, [0, 1, 2, 3, 4]);
            for late in [3, 4] {
                assert!(cluster.keys_at(late) > first_writers.len());
            }
            cluster.writers(1_000)?;
            assert!((0..5).all(|host| cluster.keys_at(host) == 5), "one cluster");
        }
    }
    Ok(())
}

#[test]
fn disc_56_a_refused_node_bootstraps_only_if_it_may_start_alone() -> Result<(), Failure> {
    let clusters = Cluster::each(3, |host, builder| {
        let n = host.id().0;
        by_address::<1>(host, builder).with_admission(move |_| n != 0).with_solo_bootstrap(n == 2)
    });
    for mut cluster in clusters {
        assert_eq!(cluster.writers(20_000)?, [0, 2]);
    }
    Ok(())
}

#[test]
fn disc_56_the_first_founding_waits_for_a_zone_that_has_one_seed_of_three() -> Result<(), Failure> {
    let mut cluster = Cluster::new(4, by_address::<3>);
    cluster.split(2);
    assert!(cluster.writers(40_000)?.is_empty());
    cluster.world.inject(Fault::Calm);
    assert_eq!(cluster.writers(20_000)?, [0, 1, 2, 3]);
    Ok(())
}

/// DISC-57, DISC-58: the survivors find a seed that restarts at the same address with a new key and
/// no data.
#[test]
fn disc_57_a_seed_that_restarts_empty_rejoins() -> Result<(), Failure> {
    for down in pick(vec![0, 3_500, 8_000], vec![0, 1_800, 3_500, 8_000, 90_000]) {
        let clusters = Cluster::each(3, |host, builder| {
            let key = host.rng(&format!("key at {:?}", host.world_now())).bytes();
            by_address::<1>(host, builder).with_secret_key(SecretKey::from(key))
        });
        for mut cluster in clusters {
            assert_eq!(cluster.writers(5_000)?, [0, 1, 2]);
            cluster.world.inject(Fault::Crash(HostId(0)));
            cluster.writers(down)?;
            cluster.world.inject(Fault::Start(HostId(0)));
            assert_eq!(cluster.writers(10_000)?, [0, 1, 2], "down for {down} ms");
            assert_eq!(cluster.keys_at(0), 3, "down for {down} ms");
        }
    }
    Ok(())
}

#[test]
fn link_19_a_member_whose_address_has_another_key_is_dialled_rarely() -> Result<(), Failure> {
    for is_udp_blocked in [false, true] {
        let mut world = World::new(1);
        world.speak_quic(Paths::default());
        let hosts = ["seed", "client"].map(|name| {
            world.spawn_node(name, |host| async move {
                let key = SecretKey::from(host.rng(&format!("{:?}", host.world_now())).bytes());
                let seed = host.endpoint_of(HostId(0)).addrs.into_iter();
                let builder = host.network("seeds").with_secret_key(key);
                let builder = builder.with_addresses(host.addr()).with_tcp_address(host.addr());
                let builder = builder.with_bootstrap(seed.map(|addr| format!("tcp://{addr}")));
                let network = builder.with_books(Books::isolated()).build().await.expect("a node");
                let _map = eventual::Map::<u8, u8>::new(&network, "notes");
                pending::<()>().await;
            })
        });
        world.block_udp(hosts[1], is_udp_blocked);
        world.run_for(Duration::from_secs(20))?;
        world.inject(Fault::Crash(hosts[1]));
        world.inject(Fault::Start(hosts[1]));
        world.run_for(Duration::from_secs(120))?;
        let sent = |world: &World| world.wire_bytes(hosts[0]) + world.tcp_bytes_of(hosts[0]);
        let before = sent(&world);
        world.run_for(Duration::from_secs(120))?;
        let bytes = sent(&world) - before;
        println!("UDP blocked: {is_udp_blocked}, {bytes} bytes");
        assert!(bytes < 150_000, "{bytes} bytes in two minutes");
    }
    Ok(())
}

/// The seed is gone, so only the dials between the four remaining voters can reconnect them.
#[test]
fn link_19_writes_resume_soon_after_a_long_partition() -> Result<(), Failure> {
    let purging = |host: &Host, builder: NetworkBuilder| {
        let config = discovery::Config::builder().with_announce_interval(Duration::from_secs(10));
        by_id::<1>(host, builder.with_discovery(config.with_purge_after(Duration::from_secs(30))))
    };
    let kept =
        Cluster::each(5, by_address::<1>).zip(repeat([pick(70_000, 240_000), 21_000, 22_000]));
    let purged = Cluster::each(5, purging).zip(repeat([63_000, 24_000, 25_000]));
    for (mut cluster, partitions) in kept.chain(purged) {
        assert_eq!(cluster.writers(10_000)?.len(), 5);
        cluster.world.inject(Fault::Crash(HostId(0)));
        for millis in partitions.into_iter().take(pick(1, 3)) {
            let paths = cluster.split(3);
            cluster.writers(millis)?;
            cluster.world.inject(Fault::Mend(paths));
            assert_eq!(cluster.writers(3_000)?, [1, 2, 3, 4], "after {millis} ms");
        }
    }
    Ok(())
}
