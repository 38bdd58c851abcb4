//! Statuses expire while the event loop does not run, and only then.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use futures::FutureExt as _;
use mosaik::{
    collections::{Map, eventual},
    groups::Blocked,
};

use crate::common::{
    is_ready,
    simulated_nodes::{Nodes as _, modelled},
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn an_idle_node_is_never_stalled() {
    let mut cluster = modelled(1);
    let [node] = cluster.isolated();
    for _ in 0..600 {
        cluster.pass(SECOND / 10);
        assert_eq!(node.readiness(), Ok(()));
    }
}

#[test]
fn a_member_is_offline_from_a_stall_until_it_has_caught_up() {
    for leader_stalls in [false, true] {
        let mut cluster = modelled(2);
        let mut voters = cluster.voters(|builder| builder);
        let leader = voters[0].1.admin().status().leader;
        voters
            .sort_by_key(|(node, _)| (Some(node.network.local().id()) == leader) != leader_stalls);
        let [(node, map), (_, other), _] = &voters;
        let when = map.admin().when();
        cluster.world().stall_node(node.host, 20 * SECOND);
        cluster.pass(SECOND);
        assert!(map.is_online(), "a short pause is no stall");

        cluster.pass(2 * SECOND);
        let status = map.admin().status();
        assert!(!map.is_online() && !status.online && node.network.readiness().is_err());
        assert_eq!((status.leader, &status.blocked), (None, &Some(Blocked::LoopStalled)));
        assert!(is_ready(when.offline()) && is_ready(when.is_follower()));
        assert!(!is_ready(when.is_leader()) && !is_ready(when.leader_elected()));

        cluster.wait(other.insert(1, 1)).expect("committed");
        cluster.wait(when.online());
        assert_eq!(map.get(&1), Some(1), "the member was online before it had caught up");
        assert_eq!(node.network.readiness(), Ok(()));
    }
}

/// The runtime has one thread, so the loop runs only while the test awaits.
#[tokio::test]
async fn a_node_is_not_ready_from_a_suspend_of_its_host_until_its_loop_has_run() {
    let suspends = mosaik_fixtures::suspend::Suspends::default();
    let builder = mosaik::driver::NetworkBuilder::new(mosaik::NetworkId::random());
    let node = builder.with_runtime(suspends.clone()).build().await.expect("a node");
    let map = Map::<u32, u32>::new(&node, "map");
    mosaik_testkit::soon(map.when().online()).await;

    suspends.add(24);
    assert!(node.readiness().is_err() && !map.is_online());
    mosaik_testkit::eventually(|| node.readiness().is_ok()).await;
}

#[test]
fn a_sole_voter_is_online_again_at_once_and_keeps_its_singleton() {
    let mut cluster = modelled(3);
    let node = cluster.start_node(|builder| builder);
    let map = Map::<u32, u32>::new(&node.network, "map");
    let starts = Arc::new(AtomicU32::new(0));
    let (groups, counter) = (node.network.groups().clone(), Arc::clone(&starts));
    let task = move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        std::future::pending::<()>()
    };
    let mut singleton =
        Box::pin(async move { groups.singleton(mosaik::GroupKey::from_secret("job"), task).await });
    cluster.assert_pending(20 * SECOND, &mut singleton);
    assert!(map.is_online());

    cluster.world().stall_node(node.host, 5 * SECOND);
    cluster.pass(4 * SECOND);
    assert!(!map.is_online() && (&mut singleton).now_or_never().is_none());
    assert_eq!(cluster.within(SECOND + SECOND / 100, map.when().online()), Some(()));
    cluster.assert_pending(5 * SECOND, &mut singleton);
    assert_eq!(starts.load(Ordering::Relaxed), 1);
}

#[test]
fn streams_callers_and_eventual_collections_expire() {
    let mut cluster = modelled(4);
    let [a, b] = [(); 2].map(|()| cluster.start_node(|builder| builder));
    cluster.wait(a.network.discovery().sync_with(b.addr())).expect("connected");
    let producer = a.network.streams().produce::<u32>();
    let _consumer = b.network.streams().consume::<u32>();
    let caller = a.network.functions().caller::<(), (), ()>().with_function_id("ping").build();
    let _handler = b
        .network
        .functions()
        .handler::<(), (), ()>()
        .with_function_id("ping")
        .serve(async |(), _| Ok(()));
    let maps = [&a, &b].map(|node| eventual::Map::<u32, u32>::new(&node.network, "map"));
    let statuses = || [producer.is_online(), caller.when().is_online(), maps[0].status().synced];
    cluster.wait_until(|| statuses() == [true; 3]);

    cluster.world().stall_node(a.host, 4 * SECOND);
    cluster.pass(3 * SECOND);
    assert_eq!(statuses(), [false; 3]);
    assert!(is_ready(producer.when().offline()) && !is_ready(caller.when().online()));
    assert!(!is_ready(maps[0].when().synced()));
    assert!(!is_ready(producer.when().subscribed()) && !is_ready(producer.when().unsubscribed()));
    assert!(!caller.when().available().is_condition_met());
    cluster.wait(producer.when().subscribed());
    cluster.wait(producer.when().online());
    cluster.wait(maps[0].when().synced());
    cluster.wait_until(|| statuses() == [true; 3]);
}

#[test]
fn a_node_that_has_shut_down_is_not_stalled() {
    let mut cluster = modelled(5);
    let [node] = cluster.isolated();
    let map = Map::<u32, u32>::new(&node, "map");
    cluster.wait(map.when().online());
    cluster.wait(node.shutdown());
    cluster.pass(10 * SECOND);
    assert_ne!(map.admin().status().blocked, Some(Blocked::LoopStalled));
}

/// The program uses its runtime only when it needs the node, and other threads go on.
#[cfg(feature = "prometheus")]
#[test]
fn probes_gauges_and_lock_guards_expire_without_the_runtime() {
    use mosaik::{Network, collections::Lock};
    use mosaik_testkit::{alone::in_own_process, eventually, reserved_addr, soon};

    use crate::{
        common::{log, no_auto_bootstrap},
        telemetry::prometheus::{request, scrape},
    };

    if !in_own_process(module_path!(), "probes_gauges_and_lock_guards_expire_without_the_runtime") {
        return;
    }
    log::record_info();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (own, other) = (runtime().expect("starts"), runtime().expect("starts"));
    let addr = reserved_addr();
    let builder = Network::builder("app").with_discovery(no_auto_bootstrap());
    let node = own.block_on(builder.with_prometheus_addr(addr).build()).expect("starts");
    let lock = Lock::new(&node, "lock");
    let guard = own.block_on(lock.lock()).expect("locked");
    // The first write can return before the core has learned that it was applied.
    own.block_on(async { soon(lock.when().online()).await });
    let metric = |name: &str| {
        let page = scrape(addr, "/metrics");
        let line = page.lines().find(|line| line.starts_with(&format!("mosaik_{name}{{")));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<u32>().ok())
    };
    let probes = || ["/health", "/ready"].map(|path| request(addr, "GET", path).0);
    let gauges = || ["groups_online", "groups_is_leader", "groups_has_leader"].map(metric);
    assert_eq!((probes(), gauges()), ([200; 2], [Some(1); 3]));

    other.block_on(async {
        // In a task of its own, so that the timeout does not poll it.
        let lost = tokio::spawn(async move { guard.lost().await });
        soon(lost).await.expect("no panic");
        eventually(|| probes() == [503; 2]).await;
    });
    assert_eq!((gauges(), metric("loop_stalls_total")), ([Some(0); 3], Some(1)));
    assert_eq!(log::lines("Keep the node's runtime running"), 1);

    own.block_on(async { soon(lock.when().online()).await });
    assert_eq!((probes(), gauges()), ([200; 2], [Some(1); 3]));
    assert_eq!((log::lines("runs again after"), metric("loop_stalls_total")), (1, Some(1)));
}
