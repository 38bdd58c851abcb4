//! Locks that clients hold.

use std::time::Duration;

use futures::{
    FutureExt,
    future::{Either, join, select, try_join_all},
};
use mosaik::{
    CollectionConfig,
    collections::Store,
    driver::{Error, Network},
    json::{ErrorKind, remote::Lease},
};
use mosaik_sim::{
    Cluster, Fault, HostId, Role,
    level2::{Host, NetworkBuilder, World},
};

use crate::support::{Node, SECOND, parse, run, script, simulate, start};

const MEMBERS: [HostId; 3] = [HostId(2), HostId(3), HostId(4)];

async fn member(host: Host, builder: NetworkBuilder) -> Result<(), Error> {
    let seeds = Vec::from_iter([HostId(0)].iter().chain(&MEMBERS).map(|id| host.endpoint_of(*id)));
    let builder = builder.with_secret_key(host.key()).with_bootstrap(seeds);
    // Members that restart then load a snapshot.
    let network = builder.with_log_bytes(2_048, 512).build().await?;
    let node = Node { host, network: Network::clone(&network) };
    let config = CollectionConfig::default().with_founders(3);
    let store = <Store>::writer_with_config(&node.network, "shop", config);
    let api = node.api().with("lock", store.lock("lock")).with("sum", store.counter("sum"));
    api.serve().unwrap().await;
    Ok(())
}

fn deploy() -> (Cluster, [Node; 2]) {
    let mut cluster = Cluster::with_world(World::new(1));
    let clients = start(&mut cluster);
    for host in MEMBERS.map(|_| cluster.add_host(Role::Server, member)) {
        cluster.start(host);
    }
    cluster.run_for(5 * SECOND).unwrap();
    (cluster, clients)
}

/// Keeps a lease while `work` runs.
async fn keeping<T>(lease: &Lease, work: impl Future<Output = T>) -> T {
    match select(Box::pin(work), Box::pin(lease.keep())).await {
        Either::Left((output, _)) => output,
        Either::Right((error, _)) => panic!("the lease was lost: {error}"),
    }
}

#[test]
fn lock_13_the_waiters_of_a_client_share_their_renewals_and_keep_their_places() {
    const WAITERS: usize = 50;
    simulate(|[service, tool]| async move {
        let own = <Store>::new(&service.network, "shop").lock("lock");
        service.serve(service.api().with("lock", own.clone()));
        own.when().online().await;
        let guard = own.lock().await.unwrap();
        let lock = tool.client().lock("lock").with_ttl(3 * SECOND);
        let waiters = try_join_all((0..WAITERS).map(|_| async {
            let lease = lock.acquire().await?;
            lease.release().await.map(|()| lease.token())
        }));
        let holder = async {
            tool.host.sleep(5 * SECOND).await;
            let before = own.version().0.0;
            tool.host.sleep(20 * SECOND).await;
            let writes = own.version().0.0 - before;
            assert!(writes < WAITERS as u64, "{writes} writes in 20 s");
            assert_eq!(own.waiters(), WAITERS);
            drop(guard);
            (before, tool.now())
        };
        let (tokens, (before, released)) = join(waiters, holder).await;
        assert!(tokens.unwrap().iter().all(|token| *token <= before), "a waiter lost its place");
        assert!(tool.now() - released < SECOND, "a waiter was not woken");
    });
}

#[test]
fn lock_13_a_waiter_that_is_dropped_is_not_renewed_by_the_others() {
    simulate(|[service, tool]| async move {
        let own = <Store>::new(&service.network, "shop").lock("lock");
        service.serve(service.api().with("lock", own.clone()));
        own.when().online().await;
        let _guard = own.lock().await.unwrap();
        let lock = tool.client().lock("lock").with_ttl(3 * SECOND);
        let dropped = async {
            drop(select(Box::pin(lock.acquire()), Box::pin(tool.host.sleep(5 * SECOND))).await);
            assert_eq!(own.waiters(), 2);
            tool.host.sleep(5 * SECOND).await;
            assert_eq!(own.waiters(), 1);
        };
        let ended = select(Box::pin(dropped), Box::pin(lock.acquire())).await;
        assert!(matches!(ended, Either::Left(_)));
    });
}

/// LOCK-06
#[test]
fn json_23_clients_and_members_get_the_lock_in_order_with_rising_tokens() {
    simulate(|[service, tool]| async move {
        let own = <Store>::new(&service.network, "shop").lock("lock");
        service.serve(service.api().with("lock", own.clone()));
        let client = tool.client();
        let lock = client.lock("lock").with_ttl(2 * SECOND);
        let first = lock.acquire().await.unwrap();
        assert_eq!(own.holder(), Some(tool.host.peer_id()));
        assert!(
            lock.try_acquire().await.unwrap().is_none() && own.try_lock().await.unwrap().is_none()
        );
        assert!(lock.acquire_until(tool.host.sleep(SECOND / 2)).await.unwrap().is_none());
        assert_eq!(own.waiters(), 0);
        let holder = async {
            // Renewals must not move a claim behind later ones.
            keeping(&first, tool.host.sleep(10 * SECOND)).await;
            assert_eq!(own.waiters(), 2);
            first.release().await.unwrap();
            tool.now()
        };
        let second = async {
            let lease = lock.acquire().await.unwrap();
            let began = tool.now();
            keeping(&lease, tool.host.sleep(3 * SECOND)).await;
            lease.release().await.unwrap();
            (lease.token(), began)
        };
        let third = async {
            tool.host.sleep(SECOND).await;
            (own.lock().await.unwrap(), tool.now())
        };
        let (released, (token, began), (guard, last_began)) = futures::join!(holder, second, third);
        assert!(first.token() < token && token < guard.token());
        assert!(began.abs_diff(released) < SECOND / 10, "{released:?} {began:?}");
        assert!(last_began >= began + 3 * SECOND);
        assert!(lock.try_acquire().await.unwrap().is_none());
    });
}

/// LOCK-08, GRP-149
#[test]
fn a_deleted_lock_waits_until_its_client_has_released_it_or_its_ttl_is_over() {
    for (deletes_store, releases) in [(false, false), (false, true), (true, false), (true, true)] {
        simulate(move |[service, tool]| async move {
            let store = <Store>::new(&service.network, "shop");
            service.serve(service.api().with("lock", store.lock("lock")));
            let client = tool.client();
            let lock = client.lock("lock").with_ttl(20 * SECOND);
            let old = lock.acquire().await.unwrap();
            let began = tool.now();
            if deletes_store { store.delete() } else { store.lock("lock").delete() }.await.unwrap();
            tool.host.sleep(3 * SECOND).await;
            assert!(lock.try_acquire().await.unwrap().is_none());
            if releases {
                old.release().await.unwrap();
            }
            let new = lock.acquire().await.unwrap();
            assert!(new.token() > old.token() && (releases || old.remaining().is_zero()));
            assert!(tool.now() - began < if releases { 10 * SECOND } else { 22 * SECOND });
        });
    }
}

#[test]
fn json_40_a_renewal_is_executed_whenever_its_key_is_repeated() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        service.serve(service.api().with("lock", store.lock("lock")));
        let lease = tool.client().lock("lock").with_ttl(3 * SECOND).acquire().await.unwrap();
        let client = tool.client().with_idempotency_key("renewal");
        let renew = format!(r#"lock renew {{"token":{}}}"#, lease.token());
        for _ in 0..3 {
            tool.host.sleep(2 * SECOND).await;
            script(&client, &format!(r#"{renew} => {{"version":_}}"#)).await;
        }
        tool.host.sleep(5 * SECOND).await;
        script(&client, &format!("{renew} => Conflict")).await;
    });
}

/// LOCK-07
#[test]
fn json_23_the_lock_of_a_client_that_stops_renewing_is_freed_and_fenced() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let own = store.lock("lock");
        service.serve(service.api().with("lock", own.clone()).with("sum", store.counter("sum")));
        let client = tool.client();
        let lock = client.lock("lock").with_ttl(3 * SECOND);
        let sum = client.counter("sum");
        let add = |lease| client.transact().when_held(lease).add(&sum, 1).commit();
        let old = lock.acquire().await.unwrap();
        let began = tool.now();
        assert!(add(&old).await.unwrap());
        // Only the upkeep can remove the claim for a member that waits.
        drop(own.lock().await.unwrap());
        assert!(old.remaining().is_zero() && tool.now() - began < 3 * SECOND + SECOND / 2);
        let new = lock.acquire().await.unwrap();
        assert!(!add(&old).await.unwrap() && add(&new).await.unwrap());
        assert_eq!(sum.get().await.unwrap(), 2);
        let steps = format!(
            r#"lock renew {{"token":{0}}} => Conflict
            lock unlock {{"token":{0}}} => Conflict
            lock lock => Conflict
            lock lock {{"wait_ms":200}} => Conflict
            lock lock {{"ttl_ms":999}} => Invalid ttl_ms
            lock lock {{"ttl_ms":18446744073709551615}} => Invalid ttl_ms
            lock lock {{"wait_ms":300001}} => Invalid wait_ms
            lock renew {{"token":{1}}} => {{"version":_}}
            lock unlock {{"token":{1}}} => {{"version":_}}"#,
            old.token(),
            new.token()
        );
        script(&client, &steps).await;
        assert_eq!(new.keep().await.kind(), ErrorKind::Conflict);
        let taken = parse(&client.request_one("lock", "lock", "").await.unwrap());
        let state = parse(&client.request_one("lock", "get", "").await.unwrap());
        assert_eq!(state["value"]["token"], taken["token"]);
        assert!(taken["remaining_ms"].as_u64() > Some(9_000), "{taken}");
    });
}

#[test]
fn json_23_a_cancelled_request_leaves_no_claim() {
    let (mut cluster, [first, second]) = deploy();
    run(&mut cluster, async move {
        let (lock, other) = (first.client().lock("lock"), second.client());
        let lease = lock.acquire().await.unwrap();
        let arguments = r#"{"ttl_ms":600000,"wait_ms":60000}"#;
        let waited = other.request_lock("lock", arguments, second.host.sleep(SECOND)).await;
        assert_eq!(waited.unwrap_err().kind(), ErrorKind::Conflict);
        lease.release().await.unwrap();
        // This one is cancelled while it gets the lock.
        let granted = other.request_lock("lock", r#"{"ttl_ms":600000}"#, async {}).await;
        assert_eq!(granted.unwrap_err().kind(), ErrorKind::Conflict);
        assert!(lock.try_acquire().await.unwrap().is_some());
    });
}

#[test]
fn a_lock_with_a_thousand_waiters_refuses_further_clients_at_once() {
    simulate(|[service, tool]| async move {
        let own = <Store>::new(&service.network, "shop").lock("lock");
        service.serve(service.api().with("lock", own.clone()));
        let _guard = own.lock().await.unwrap();
        let claims = own.client_claims().unwrap();
        let waiters = (0..1_000).map(|_| claims.submit(tool.host.peer_id(), 3_600 * SECOND));
        try_join_all(waiters).await.unwrap();
        let error = tool.client().lock("lock").acquire().await.unwrap_err();
        assert_eq!((error.kind(), own.waiters()), (ErrorKind::Full, 1_000));
    });
}

#[test]
fn json_23_a_holder_and_a_waiter_survive_the_death_of_each_member() {
    let (mut cluster, [holder, waiter]) = deploy();
    for (round, victim) in (0..).zip(MEMBERS) {
        let at = cluster.now() + SECOND + 12 * SECOND * round;
        cluster.world().schedule(at, Fault::Crash(victim));
        cluster.world().schedule(at + 7 * SECOND, Fault::Start(victim));
    }
    run(&mut cluster, async move {
        let [lock, wanted] =
            [&holder, &waiter].map(|node| node.client().lock("lock").with_ttl(5 * SECOND));
        let lease = lock.acquire().await.unwrap();
        let mut waiting = Box::pin(wanted.acquire());
        let faults = Box::pin(holder.host.sleep(40 * SECOND));
        let is_excluded =
            matches!(keeping(&lease, select(faults, &mut waiting)).await, Either::Left(_));
        assert!(is_excluded, "two clients hold the lock");
        let (released, next) = join(lease.release(), waiting).await;
        released.unwrap();
        assert!(next.unwrap().token() > lease.token());
    });
}

#[test]
fn json_23_a_holder_that_is_cut_off_gives_up_before_the_lock_is_passed_on() {
    let (mut cluster, [waiter, holder]) = deploy();
    let cut = MEMBERS
        .into_iter()
        .chain([HostId(0)])
        .flat_map(|other| [(HostId(1), other), (other, HostId(1))]);
    let at = cluster.now() + 5 * SECOND;
    cluster.world().schedule(at, Fault::Cut(cut.collect()));
    run(&mut cluster, async move {
        let lease = holder.client().lock("lock").with_ttl(4 * SECOND).acquire().await.unwrap();
        let lost = lease.keep().map(|error| (error.kind(), lease.remaining()));
        let lock = waiter.client().lock("lock");
        let next = lock.acquire().map(|next| (next.unwrap().token(), lease.remaining()));
        let ((kind, warning), (token, overlap)) = join(lost, next).await;
        assert_eq!((kind, overlap), (ErrorKind::Unavailable, Duration::ZERO));
        assert!(warning > SECOND * 4 / 5 && token > lease.token(), "{warning:?}");
    });
}
