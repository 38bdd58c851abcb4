//! The distributed lock, standalone and in a store.

use std::{array, pin::Pin, time::Duration};

use futures::{FutureExt, future::join};
use mosaik::{
    collections::{Error, Lock, LockGuard, LockReader, Store},
    declare::collection,
    *,
};
use mosaik_fixtures::suspend::Suspends;
use mosaik_sim::{Cluster, Fault, HostId, Role};
use mosaik_testkit::size::pick;

use super::{
    deletion::hosts::{Hosts, start_hosts},
    leases::across_a_restart,
};
use crate::common::{Pass, simulated_nodes::Nodes};

type Request = Pin<Box<dyn Future<Output = Result<LockGuard, Error<()>>> + Send>>;

const SECOND: Duration = Duration::from_secs(1);

fn config() -> CollectionConfig {
    CollectionConfig::default().with_founders(3)
}

/// Three voters, each with a handle to the lock, which is standalone for even seeds.
struct Voters {
    hosts: Cluster,
    locks: [Lock; 3],
    stores: [Store; 3],
}

impl Voters {
    fn new(seed: u64) -> Self {
        let hosts = start_hosts(seed, 3, Role::Server);
        let stores =
            array::from_fn(|at| <Store>::writer_with_config(&hosts.node_at(at), "app", config()));
        let locks = array::from_fn(|at| match seed % 2 {
            0 => Lock::new_with_config(&hosts.node_at(at), "job", config()),
            _ => stores[at].lock("job"),
        });
        let mut voters = Self { hosts, locks, stores };
        voters.hosts.wait(voters.locks[0].when().online());
        let guard = voters.acquire(0);
        voters.hosts.wait(guard.unlock()).expect("a quorum");
        voters.locks.iter().for_each(|lock| voters.hosts.wait(lock.admin().redundant()));
        voters
    }

    /// Returns a call of `lock` that has sent its claim.
    fn request(&self, at: usize) -> Request {
        let lock = self.locks[at].clone();
        let mut request: Request = Box::pin(async move { lock.lock().await });
        assert!((&mut request).now_or_never().is_none());
        request
    }

    fn acquire(&mut self, at: usize) -> LockGuard {
        let request = self.request(at);
        self.hosts.wait(request).expect("a quorum")
    }

    fn try_lock(&mut self, at: usize) -> Option<LockGuard> {
        let lock = self.locks[at].clone();
        self.hosts.wait(async move { lock.try_lock().await }).expect("a quorum")
    }

    fn leader(&self) -> usize {
        let leader = self.locks[0].admin().status().leader;
        (0..3).find(|at| Some(self.hosts.node_at(*at).local().id()) == leader).expect("a leader")
    }

    fn await_loss(&mut self, guard: LockGuard) -> LockGuard {
        self.hosts.wait(async move {
            guard.lost().await;
            guard
        })
    }
}

#[test]
fn lock_01_waiters_get_the_lock_in_order_with_rising_tokens() {
    for seed in [0, 1] {
        let mut voters = Voters::new(seed);
        let mut guard = voters.acquire(0);
        let mut requests = Vec::from([2, 0, 1, 2, 1].map(|at| {
            let request = voters.request(at);
            voters.hosts.pass(SECOND);
            request
        }));
        assert_eq!(voters.locks[1].holder(), Some(voters.hosts.node_at(0).local().id()));
        assert!(voters.try_lock(1).is_none());
        assert_eq!(voters.locks[1].waiters(), 5);
        drop(requests.remove(2));
        while !requests.is_empty() {
            voters.hosts.pass(SECOND);
            assert!(requests.iter_mut().all(|request| request.now_or_never().is_none()));
            assert!(!guard.is_lost());
            let token = guard.token();
            drop(guard);
            guard = voters.hosts.wait(requests.remove(0)).expect("a quorum");
            assert!(guard.token() > token);
        }
        voters.hosts.wait(guard.unlock()).expect("a quorum");
        assert!(voters.try_lock(0).is_some());
    }
}

#[test]
fn lock_02_a_caller_that_gives_up_in_flight_holds_nothing() {
    for seed in [2, 3] {
        let mut voters = Voters::new(seed);
        drop(voters.request(0));
        voters.hosts.wait(voters.locks[0].sync()).expect("a quorum");
        let guard = voters.acquire(1);
        assert_eq!(voters.locks[1].waiters(), 0);
        drop(guard);
        assert!(voters.try_lock(1).is_some());
    }
}

/// Every node is cut off, so no session ends, and the releases time out. In a store the caller's handle
/// is dropped too.
#[test]
fn lock_03_a_release_without_a_quorum_is_repeated() {
    for (seed, holds) in [(4, true), (5, true), (6, false), (7, false)] {
        let mut voters = Voters::new(seed);
        let leader = voters.leader();
        // The first write also opens the client session, without which no claim reaches the log.
        let guard = holds.then_some(voters.acquire(leader));
        voters.hosts.pass(SECOND);
        for at in 0..3 {
            voters.hosts.isolate(HostId(at));
        }
        let request = voters.request(leader);
        voters.hosts.pass(10 * SECOND);
        drop((guard, request));
        if seed % 2 == 1 {
            voters.locks[leader] = voters.stores[leader].lock("another");
        }
        voters.hosts.pass(60 * SECOND);
        // The former leader has the longer log, so it wins and commits the claim.
        let next = (leader + 1) % 3;
        let paths = vec![(HostId(leader), HostId(next)), (HostId(next), HostId(leader))];
        (0..2).for_each(|_| voters.hosts.world().inject(Fault::Mend(paths.clone())));
        voters.hosts.wait(voters.locks[next].when().online());
        assert!(!voters.acquire(next).is_lost());
    }
}

#[test]
fn lock_04_a_partitioned_holder_learns_of_the_loss_before_the_lock_moves() {
    for (seed, offset) in [(8, 0), (11, 1), (9, 0), (10, 1)].into_iter().take(pick(2, 4)) {
        let mut voters = Voters::new(seed);
        let holder = (voters.leader() + offset) % 3;
        let other = (holder + 1) % 3;
        let guard = voters.acquire(holder);
        let request = voters.request(other);
        voters.hosts.pass(20 * SECOND);
        assert!(!guard.is_lost());
        voters.hosts.isolate(HostId(holder));
        let guard = voters.await_loss(guard);
        assert_eq!(voters.locks[other].holder(), Some(voters.hosts.node_at(holder).local().id()));
        let next = voters.hosts.wait(request).expect("a quorum");
        voters.hosts.world().inject(Fault::Calm);
        voters.hosts.pass(10 * SECOND);
        assert!(next.token() > guard.token() && guard.is_lost() && !next.is_lost());
    }
}

#[test]
fn lock_04_a_holder_survives_a_short_pause_and_a_leader_change_but_not_a_long_pause() {
    for seed in [12, 13] {
        let mut voters = Voters::new(seed);
        let leader = voters.leader();
        let holder = (leader + 1) % 3;
        let guard = voters.acquire(holder);
        let watch = |voters: &mut Voters, fault| {
            voters.hosts.world().inject(fault);
            (0..100).any(|_| {
                voters.hosts.pass(SECOND / 20);
                guard.is_lost()
            })
        };
        assert!(!watch(&mut voters, Fault::Freeze(HostId(holder), 2 * SECOND)));
        assert!(!watch(&mut voters, Fault::Crash(HostId(leader))));
        assert!(watch(&mut voters, Fault::Freeze(HostId(holder), 10 * SECOND)));
    }
}

#[test]
fn a_non_voter_with_a_ticket_holds_the_lock_until_it_is_cut_off() {
    let mut hosts = start_hosts(18, 3, Role::Client);
    let pass = Pass::new("locks");
    let config = || CollectionConfig::default().require_ticket(pass);
    let voter = Lock::new_with_config(&hosts.node_at(0), "job", config());
    let [tool, stranger] =
        [1, 2].map(|at| Lock::new_with_config(&hosts.node_at(at), "job", config().non_voting()));
    for at in 0..2 {
        hosts.node_at(at).discovery().add_ticket(pass.ticket()).expect("room for a ticket");
    }
    assert!(hosts.wait(async move { stranger.lock().await }).is_err());
    let guard = hosts.wait(async move { tool.lock().await }).expect("a quorum");
    hosts.pass(10 * SECOND);
    assert!(!guard.is_lost());
    hosts.isolate(HostId(1));
    hosts.wait_until(|| guard.is_lost());
    assert!(voter.is_locked());
    hosts.wait_until(|| !voter.is_locked());
}

#[test]
fn grp_176_only_members_of_the_zone_learn_the_lease_of_a_deleted_lock() {
    for restarts in [false, true] {
        let mut hosts = start_hosts(22, 4, Role::Server);
        let pass = Pass::new("locks");
        let config = || config().in_zone(&tickets::Zone::new("members", pass));
        let nodes = [0, 1, 2].map(|at| hosts.node_at(at));
        pass.grant(&nodes);
        let locks = nodes.map(|node| Lock::new_with_config(&node, "job", config()));
        let holder = locks[0].clone().with_session_timeout(3_600 * SECOND);
        let guard = hosts.wait(holder.lock()).expect("a quorum");
        hosts.wait(holder.admin().redundant());
        hosts.isolate(HostId(0));
        hosts.wait(locks[2].delete()).expect("deleted");
        drop(locks);
        hosts.pass(SECOND);
        if restarts {
            for host in [HostId(1), HostId(2)] {
                hosts.crash(host);
                pass.grant([&hosts.start(host)]);
            }
        } else {
            Pass::new("other").grant([&hosts.node_at(3)]);
        }

        let reader = <Lock>::reader_with_config(&hosts.node_at(3), "job", config());
        hosts.pass(10 * SECOND);
        assert!(reader.try_is_locked().is_err(), "restarts: {restarts}");
        pass.grant([&hosts.node_at(3)]);
        hosts.wait_until(|| reader.try_is_locked() == Ok(true));
        assert!(!guard.is_lost());
    }
}

/// GRP-176
#[test]
fn a_node_with_a_late_ticket_gets_no_deleted_lock_beside_its_holder() {
    for is_zoned in [false, true] {
        let mut hosts = start_hosts(23, 4, Role::Server);
        let pass = Pass::new("locks");
        let config = |founders| match CollectionConfig::default().with_founders(founders) {
            config if is_zoned => config.in_zone(&tickets::Zone::new("members", pass)),
            config => config.require_ticket(pass),
        };
        let nodes = [0, 1, 2].map(|at| hosts.node_at(at));
        pass.grant(&nodes);
        let locks = nodes.map(|node| Lock::new_with_config(&node, "job", config(3)));
        let holder = locks[0].clone().with_session_timeout(3_600 * SECOND);
        let guard = hosts.wait(holder.lock()).expect("a quorum");
        hosts.wait(holder.admin().redundant());
        hosts.isolate(HostId(0));
        hosts.wait(locks[2].delete()).expect("deleted");

        let late = Lock::new_with_config(&hosts.node_at(3), "job", config(1));
        for has_ticket in [false, true] {
            pass.grant(has_ticket.then_some(&hosts.node_at(3)));
            let granted = hosts.within(900 * SECOND, late.lock());
            assert!(!matches!(granted, Some(Ok(_))), "zone: {is_zoned}, ticket: {has_ticket}");
        }
        assert!(late.is_locked() && !guard.is_lost());
    }
}

#[test]
fn a_waiter_that_was_cut_off_queues_again() {
    let mut voters = Voters::new(14);
    let guard = voters.acquire(voters.leader());
    let waiter = (voters.leader() + 1) % 3;
    let request = voters.request(waiter);
    voters.hosts.pass(SECOND);
    drop(guard);
    // The waiter's replica shows its turn, which has passed when it looks.
    voters.hosts.pass(SECOND);
    voters.hosts.isolate(HostId(waiter));
    let other = voters.acquire((waiter + 1) % 3);
    let mut request = request;
    assert!((&mut request).now_or_never().is_none());
    voters.hosts.world().inject(Fault::Calm);
    let token = other.token();
    drop(other);
    assert!(voters.hosts.wait(request).expect("a quorum").token() > token);
}

#[test]
fn lock_05_a_former_holder_cannot_commit_a_fenced_transaction() {
    let mut voters = Voters::new(15);
    let holder = (voters.leader() + 1) % 3;
    let store = voters.stores[holder].clone();
    let runs = store.counter("runs");
    let guard = voters.acquire(holder);
    let [first, late] = [(); 2].map(|()| store.transact().when_held(&guard).then(&runs, 1));
    assert!(voters.hosts.wait(first.commit()).expect("a quorum").matched());
    voters.hosts.isolate(HostId(holder));
    let _next = voters.acquire((holder + 1) % 3);
    voters.hosts.world().inject(Fault::Calm);
    voters.hosts.wait(store.when().online());
    assert!(!voters.hosts.wait(late.commit()).expect("a quorum").matched());
    assert_eq!(runs.get(), 1);
}

#[test]
fn deleting_a_lock_ends_its_holder_and_its_waiters() {
    for seed in [16, 17] {
        let mut voters = Voters::new(seed);
        let guard = voters.acquire(0);
        let request = voters.request(1);
        voters.hosts.pass(SECOND);
        voters.hosts.wait(voters.locks[2].delete()).expect("deleted");
        assert!(voters.await_loss(guard).is_lost());
        assert!(matches!(voters.hosts.wait(request), Err(Error::Deleted(()))));
    }
}

#[test]
fn lock_08_a_connected_holder_frees_a_deleted_lock_at_once() {
    let mut voters = Voters::new(17);
    voters.locks[0] = voters.locks[0].clone().with_session_timeout(3_600 * SECOND);
    let old = voters.acquire(0);
    voters.hosts.wait(voters.locks[2].delete()).expect("deleted");
    assert!(old.is_lost());
    voters.locks[2] = voters.stores[2].lock("job");
    assert!(voters.try_lock(2).expect("it is free").token() > old.token());
}

#[test]
fn grp_151_the_holder_in_a_deleted_store_delays_only_its_own_lock() {
    let mut voters = Voters::new(21);
    voters.locks[0] = voters.locks[0].clone().with_session_timeout(3_600 * SECOND);
    let old = voters.acquire(0);
    let Voters { mut hosts, stores, .. } = voters;
    let mend = hosts.isolate(HostId(0));
    hosts.wait(stores[2].delete()).expect("deleted");
    hosts.pass(SECOND);
    let [store, _other] = [1, 2].map(|at| <Store>::new(&hosts.node_at(at), "app"));
    assert!(hosts.wait(store.lock("another").try_lock()).expect("a quorum").is_some());
    let lock = store.lock("job");
    assert!(hosts.wait(lock.try_lock()).expect("a quorum").is_none());
    assert!(lock.is_locked() && !old.is_lost());

    hosts.world().inject(mend);
    let _new = hosts.wait(lock.lock()).expect("a quorum");
    assert!(old.is_lost());
}

/// GRP-136
#[test]
fn a_deletion_waits_until_a_holder_that_is_cut_off_has_lost_the_lock() {
    for (seed, is_whole_store) in [(18, false), (19, false), (21, true)] {
        let mut voters = Voters::new(seed);
        voters.locks[0] = voters.locks[0].clone().with_session_timeout(8 * SECOND);
        let guard = voters.acquire(0);
        voters.hosts.pass(SECOND);
        voters.hosts.isolate(HostId(0));
        let deletion = match is_whole_store {
            true => voters.stores[2].delete(),
            false => voters.locks[2].delete(),
        };
        voters.hosts.wait(deletion).expect("deleted");
        assert!(guard.is_lost(), "seed {seed}");
    }
}

/// GRP-136
#[test]
fn a_deletion_does_not_wait_for_the_long_session_of_a_holder_that_is_down() {
    for seed in [18, 19] {
        let mut voters = Voters::new(seed);
        voters.locks[0] = voters.locks[0].clone().with_session_timeout(3_600 * SECOND);
        let _guard = voters.acquire(0);
        voters.hosts.pass(SECOND);
        voters.hosts.isolate(HostId(0));
        let began = voters.hosts.world().now();
        voters.hosts.wait(voters.locks[2].delete()).expect("deleted");
        let waited = voters.hosts.world().now().since(began);
        assert!((10 * SECOND..13 * SECOND).contains(&waited), "seed {seed}: {waited:?}");
    }
}

/// GRP-136
#[test]
fn a_deletion_that_waits_outlives_its_future_and_the_handles() {
    for keeps_reader in [false, true] {
        let mut voters = Voters::new(18);
        let _guard = voters.acquire(0);
        voters.hosts.pass(SECOND);
        voters.hosts.isolate(HostId(0));
        let Voters { mut hosts, locks: [_holder, other, deleter], .. } = voters;
        let _reader = keeps_reader
            .then(|| LockReader::reader_with_config(&hosts.node_at(2), "job", config()));
        drop(deleter.admin().delete_group());
        drop(deleter);
        hosts.pass(15 * SECOND);
        assert!(other.admin().when().is_deleted(), "keeps_reader: {keeps_reader}");
    }
}

/// GRP-136
#[test]
fn a_deletion_succeeds_if_it_learns_of_an_earlier_one_while_it_waits() {
    let mut voters = Voters::new(18);
    let _guard = voters.acquire(0);
    voters.hosts.pass(SECOND);
    let Voters { mut hosts, locks: [_holder, deleter, _], .. } = voters;
    hosts.stop(HostId(2));
    hosts.wait(deleter.delete()).expect("deleted");
    let heal = hosts.isolate(HostId(2));
    let stale = <Lock>::new_with_config(&hosts.start(HostId(2)), "job", config());
    hosts.pass(SECOND);
    let deletion = stale.admin().delete_group();
    hosts.world().inject(heal);
    assert_eq!(hosts.wait(deletion), Ok(()));
}

/// GRP-136
#[test]
fn a_reader_is_refused_the_deletion_without_a_wait() {
    let mut voters = Voters::new(18);
    voters.locks[0] = voters.locks[0].clone().with_session_timeout(3_600 * SECOND);
    let _guard = voters.acquire(0);
    let admin = voters.locks[2].admin();
    let reader = LockReader::reader_with_config(&voters.hosts.node_at(2), "job", config());
    let Voters { mut hosts, locks: [_holder, _other, writer], .. } = voters;
    drop(writer);
    hosts.pass(5 * SECOND);
    assert!(reader.holder().is_some());
    hosts.isolate(HostId(0));
    let began = hosts.world().now();
    assert_eq!(hosts.wait(admin.delete_group()), Err(groups::OperatorError::ReadOnly));
    assert!(hosts.world().now().since(began) < SECOND);
}

/// GRP-136
#[test]
fn a_deletion_that_has_waited_spares_the_recreated_lock() {
    let mut voters = Voters::new(19);
    voters.locks[0] = voters.locks[0].clone().with_session_timeout(20 * SECOND);
    let old = voters.acquire(0);
    voters.hosts.pass(SECOND);
    voters.hosts.isolate(HostId(0));
    let [first, second] = [1, 2].map(|at| voters.stores[at].delete_collection("job"));
    let store = voters.stores[1].clone();
    let delay = voters.hosts.world().host(HostId(2)).sleep(SECOND / 2);
    let recreate = async move {
        first.await.expect("deleted");
        store.lock("job").lock().await.expect("a quorum")
    };
    let (guard, deleted) = voters.hosts.wait(join(recreate, delay.then(|()| second)));
    assert!(deleted.expect("deleted") && old.is_lost());
    voters.hosts.pass(SECOND);
    assert!(!guard.is_lost());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_frees_the_lock_and_tokens_keep_rising() {
    collection!(Reindex = Lock, "reindex");
    let open =
        |node: &driver::Network| [Reindex::writer(node), <Store>::new(node, "app").lock("a")];
    // The runtimes run at the same time, each with its own node.
    let tokens = std::sync::Mutex::new(std::collections::BTreeMap::new());
    let before = async |node: &driver::Network| {
        let mut guards = Vec::new();
        for lock in open(node) {
            guards.push(lock.lock().await?);
        }
        let reader: LockReader = Reindex::reader(node);
        assert!(reader.is_locked());
        node.shutdown().await;
        for (at, guard) in guards.into_iter().enumerate() {
            guard.lost().await;
            tokens.lock().unwrap().insert((node.local().id(), at), guard.token());
        }
        Ok(())
    };
    let after = async |node: &driver::Network| {
        for (at, lock) in open(node).into_iter().enumerate() {
            let earlier = tokens.lock().unwrap()[&(node.local().id(), at)];
            assert!(lock.lock().await?.token() > earlier);
        }
        Ok(())
    };
    across_a_restart(before, after).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_lost_as_soon_as_its_host_resumes_from_a_long_suspend() {
    let suspends = Suspends::default();
    let builder = driver::NetworkBuilder::new(NetworkId::random()).with_runtime(suspends.clone());
    let node = builder.build().await.expect("a node");
    let guard = Lock::new(&node, "reindex").lock().await.expect("the lock");
    assert!(!guard.is_lost());

    suspends.add(10);
    assert!(guard.is_lost());
}
