//! Members of a group with unequal memory limits. Runs in virtual time, where the use is estimated.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::join_all;
use mosaik::{
    Bytes, PeerId,
    collections::{CollectionConfig, Error, Map, Store},
    driver::Network,
    groups::{Blocked, Rejection},
    proto::rng::Rng,
};
use mosaik_sim::{Cluster, HostId, Role};

use super::{KB, pass, value};
use crate::common::simulated_nodes::modelled;

const SMALL: u64 = 2_000_000;
const NO_LIMIT: u64 = u64::MAX;
const VALUE: usize = 50 * KB;
/// These take more than the small limit.
const KEYS: Range<u32> = 0..60;

struct Member {
    host: HostId,
    limit: Arc<AtomicU64>,
    /// How often each byte is in memory.
    copies: usize,
    config: CollectionConfig,
    node: Network,
    store: Store,
    map: Map<u32, Bytes>,
}

impl Member {
    fn start(nodes: &mut Cluster, role: Role, limit: u64, config: CollectionConfig) -> Self {
        Self::start_with(nodes, role, limit, config, false)
    }

    fn on_autopilot(nodes: &mut Cluster, role: Role, limit: u64) -> Self {
        Self::start_with(nodes, role, limit, voting(), true)
    }

    fn start_with(
        nodes: &mut Cluster,
        role: Role,
        limit: u64,
        config: CollectionConfig,
        autopilot: bool,
    ) -> Self {
        let limit = Arc::new(AtomicU64::new(limit));
        let setting = Arc::clone(&limit);
        let copies = if role == Role::Server { 1 } else { 3 };
        let host = nodes.add_node(role, move |builder| {
            let builder = builder.with_memory_limit(setting.load(Relaxed));
            if autopilot { builder } else { builder.without_autopilot() }
        });
        let node = nodes.start(host);
        let store = <Store>::writer_with_config(&node, "shop", config.clone());
        Self { host, limit, copies, config, node, map: store.map("map"), store }
    }

    /// Starts the member again after a crash.
    fn reopen(&mut self, nodes: &mut Cluster, limit: u64) {
        self.limit.store(limit, Relaxed);
        self.node = nodes.start(self.host);
        self.store = <Store>::writer_with_config(&self.node, "shop", self.config.clone());
        self.map = self.store.map("map");
    }

    fn restart(&mut self, nodes: &mut Cluster, limit: u64) {
        nodes.crash(self.host);
        self.reopen(nodes, limit);
    }

    fn id(&self) -> PeerId {
        self.node.local().id()
    }

    fn is_behind(&self) -> bool {
        self.store.admin().status().blocked == Some(Blocked::MemoryFull)
    }

    /// A member that is behind may never have loaded, so this asks its report.
    fn fits(&self, nodes: &mut Cluster) -> bool {
        let report = nodes.wait(self.node.inspect()).expect("it runs");
        let mut collections = report.topics.iter().flat_map(|topic| &topic.collections);
        let entries = collections.find_map(|it| it.entries).expect("the map is open");
        entries * (VALUE * self.copies) as u64 <= self.limit.load(Relaxed)
    }

    #[track_caller]
    fn insert(&self, nodes: &mut Cluster, keys: Range<u32>) {
        for key in keys {
            nodes.wait(self.map.insert(key, value(VALUE))).expect("the voters have room");
        }
    }

    #[track_caller]
    fn await_content_of(&self, nodes: &mut Cluster, other: &Self) {
        let admin = self.store.admin();
        let caught_up = async {
            self.map.when().reaches(other.map.version()).await;
            admin.when().online().await;
        };
        assert!(nodes.within(Duration::from_secs(90), caught_up).is_some(), "{:?}", admin.status());
        assert!(self.map.keys().eq(other.map.keys()));
    }
}

fn voting() -> CollectionConfig {
    CollectionConfig::default().with_founders(3)
}

fn voters(seed: u64, limits: [u64; 3]) -> (Cluster, [Member; 3]) {
    let mut nodes = modelled(seed);
    let voters = limits.map(|limit| Member::start(&mut nodes, Role::Server, limit, voting()));
    voters[0].insert(&mut nodes, 0..1);
    nodes.wait(voters[0].store.admin().redundant());
    (nodes, voters)
}

#[track_caller]
fn is_refused<T, V>(result: Result<V, Error<T>>) -> bool {
    match result {
        Ok(_) => false,
        Err(Error::Refused(_, Rejection::MemoryFull)) => true,
        Err(error) => panic!("{error}"),
    }
}

/// MEM-04, MEM-19, MEM-24
#[test]
fn mem_20_a_small_worker_falls_behind_alone_until_entries_are_removed() {
    for role in [Role::Server, Role::Client] {
        let (mut nodes, [server, other, _third]) = voters(1, [NO_LIMIT; 3]);
        let worker = Member::start(&mut nodes, role, SMALL, voting().non_voting());
        let _guard = nodes.wait(worker.store.lock("lock").lock()).expect("locked");
        let jobs = nodes.wait(worker.store.queue::<u8>("jobs")).expect("opened");
        nodes.wait(jobs.push(1)).expect("pushed");
        let mut taker = jobs.worker(1);
        let _job = nodes.wait(taker.next()).expect("a job");
        server.insert(&mut nodes, KEYS);
        pass(&mut nodes, 1);
        assert!(worker.is_behind() && worker.fits(&mut nodes) && !worker.map.is_empty());
        for member in [&server, &other, &worker] {
            assert_eq!(member.store.admin().behind_for_memory(), [worker.id()]);
        }
        assert!(server.store.admin().full_members().is_empty());

        let start = nodes.now();
        assert!(is_refused(nodes.wait(worker.map.insert(0, value(1)))));
        assert!(nodes.wait(worker.store.sync()).is_err());
        assert!(nodes.now().since(start) < Duration::from_secs(1));
        let _guard = nodes.wait(server.store.lock("lock").lock()).expect("the lock has moved on");
        let jobs = nodes.wait(server.store.queue::<u8>("jobs")).expect("opened");
        let _job = nodes.wait(jobs.worker(1).next()).expect("so has the job");
        assert!(nodes.now().since(start) < Duration::from_secs(20));

        nodes.wait(server.map.remove_many(2..KEYS.end)).expect("removed");
        worker.await_content_of(&mut nodes, &server);
        worker.insert(&mut nodes, 2..3);
        assert!(other.store.admin().behind_for_memory().is_empty());
    }
}

#[test]
fn mem_20_a_member_that_is_behind_pops_no_item_that_it_cannot_receive() {
    let (mut nodes, [server, _other, _third]) = voters(1, [NO_LIMIT; 3]);
    let worker = Member::start(&mut nodes, Role::Client, SMALL, voting().non_voting());
    let list = worker.store.vec::<u8>("list");
    nodes.wait(list.push_back(1)).expect("pushed");
    server.insert(&mut nodes, KEYS);
    nodes.wait_until(|| worker.is_behind());

    let popped = nodes.wait(list.pop_front());
    assert!(matches!(popped, Err(Error::Refused((), Rejection::MemoryFull))));
    pass(&mut nodes, 1);
    assert_eq!(server.store.vec::<u8>("list").len(), 1);
}

/// MEM-06
#[test]
fn mem_21_a_returning_voter_keeps_its_replica_until_its_limit_is_raised() {
    let (mut nodes, [server, _other, mut small]) = voters(2, [NO_LIMIT; 3]);
    server.insert(&mut nodes, 0..10);
    pass(&mut nodes, 3);
    nodes.crash(small.host);
    // That is more than the log that a leader keeps.
    server.insert(&mut nodes, 10..110);
    nodes.wait(server.store.admin().compact()).expect("compacted");
    pass(&mut nodes, 6);
    small.reopen(&mut nodes, SMALL);
    pass(&mut nodes, 5);
    assert!(small.is_behind() && small.map.len() == 10, "{}", small.map.len());
    assert_eq!(server.store.admin().status().tolerates, 0);
    assert!(is_refused(nodes.wait(server.map.insert(110, value(VALUE)))));
    small.restart(&mut nodes, 10 * SMALL);
    small.await_content_of(&mut nodes, &server);
}

#[test]
fn mem_20_a_member_catches_up_when_other_memory_of_its_node_is_freed() {
    let (mut nodes, [server, _other, _third]) = voters(3, [NO_LIMIT; 3]);
    let reader = Member::start(&mut nodes, Role::Server, SMALL, voting().non_voting());
    let own = Map::<u32, Bytes>::new(&reader.node, "own");
    for key in 0..15 {
        nodes.wait(own.insert(key, value(VALUE))).expect("there is room");
    }
    server.insert(&mut nodes, 0..24);
    nodes.wait_until(|| reader.is_behind());
    nodes.wait(own.clear()).expect("cleared");
    reader.await_content_of(&mut nodes, &server);
}

/// RAFT-42
#[test]
fn mem_20_voters_that_are_behind_commit_the_removal_that_frees_them() {
    for first_limit in [NO_LIMIT, SMALL] {
        let (mut nodes, mut voters) = voters(4, [NO_LIMIT; 3]);
        let writer = Member::start(&mut nodes, Role::Client, NO_LIMIT, voting().non_voting());
        writer.insert(&mut nodes, KEYS);
        pass(&mut nodes, 3);
        for (voter, limit) in voters.iter_mut().zip([first_limit, SMALL, SMALL]) {
            voter.restart(&mut nodes, limit);
        }
        pass(&mut nodes, 20);
        assert_eq!(voters.iter().filter(|it| it.is_behind() && it.fits(&mut nodes)).count(), 2);
        assert!(
            first_limit == SMALL || writer.store.admin().status().leader == Some(voters[0].id())
        );
        assert!(is_refused(nodes.wait(writer.map.insert(KEYS.end, value(VALUE)))));
        assert!(writer.store.admin().full_members().contains(&voters[2].id()));
        nodes.wait(writer.map.clear()).expect("cleared");
        for voter in &voters {
            voter.await_content_of(&mut nodes, &writer);
        }
        writer.insert(&mut nodes, 0..1);
    }
}

#[test]
fn mem_20_a_member_that_is_behind_frees_itself() {
    for config in [voting(), voting().non_voting()] {
        let (mut nodes, [server, _other, _third]) = voters(7, [NO_LIMIT; 3]);
        let mut small = Member::start(&mut nodes, Role::Server, NO_LIMIT, config);
        small.insert(&mut nodes, KEYS);
        pass(&mut nodes, 3);
        small.restart(&mut nodes, SMALL);
        nodes.wait_until(|| small.is_behind());
        let removal = nodes.wait(small.map.remove(&0));
        assert!(removal.is_err() && !server.map.contains_key(&0), "{removal:?}");
        nodes.wait(small.map.clear()).expect("cleared");
        assert!(server.map.is_empty() && small.map.is_empty());
    }
}

#[test]
fn mem_20_a_removal_of_a_member_that_replays_its_log_is_applied_once() {
    let (mut nodes, [server, other, _third]) = voters(8, [NO_LIMIT; 3]);
    let small = Member::start(&mut nodes, Role::Server, SMALL, voting().non_voting());
    let own = Map::<u32, Bytes>::new(&small.node, "own");
    for key in 0..15 {
        nodes.wait(own.insert(key, value(VALUE))).expect("there is room");
    }
    server.insert(&mut nodes, 0..24);
    nodes.wait_until(|| small.is_behind());
    // This opens a client session before that of the removal.
    other.insert(&mut nodes, 0..1);
    let removal = small.map.remove(&0);
    nodes.wait_until(|| !server.map.contains_key(&0));
    server.insert(&mut nodes, 0..1);
    nodes.wait(own.clear()).expect("cleared");
    nodes.wait(removal).expect("removed");
    small.await_content_of(&mut nodes, &server);
    assert!(server.map.contains_key(&0));
}

/// Returns voters of which the last is behind.
fn with_halted_voter(role: Role) -> (Cluster, [Member; 3]) {
    let mut nodes = modelled(9);
    let voters =
        [NO_LIMIT, NO_LIMIT, SMALL].map(|limit| Member::on_autopilot(&mut nodes, role, limit));
    let [server, _, small] = &voters;
    server.insert(&mut nodes, 0..1);
    nodes.wait(server.store.admin().redundant());
    let heal = nodes.isolate(small.host);
    pass(&mut nodes, 15);
    server.insert(&mut nodes, 0..50);
    nodes.world().inject(heal);
    nodes.wait_until(|| small.is_behind());
    pass(&mut nodes, 3);
    (nodes, voters)
}

#[test]
fn mem_20_a_voter_that_is_behind_stands_in_after_a_compaction() {
    let (mut nodes, [server, other, small]) = with_halted_voter(Role::Server);
    for _ in 0..2 {
        server.insert(&mut nodes, 0..50);
        nodes.wait(server.store.admin().compact()).expect("compacted");
        pass(&mut nodes, 6);
    }
    nodes.crash(other.host);
    pass(&mut nodes, 15);
    nodes.wait(server.map.clear()).expect("cleared");
    small.await_content_of(&mut nodes, &server);
}

#[test]
fn mem_20_a_needed_voter_without_storage_keeps_room_for_a_removal() {
    let (mut nodes, [server, other, small]) = with_halted_voter(Role::Client);
    nodes.crash(other.host);
    pass(&mut nodes, 15);
    assert!(small.is_behind() && small.fits(&mut nodes));
    assert!((0..30).any(|key| is_refused(nodes.wait(server.map.insert(key, value(VALUE))))));
    nodes.wait(server.map.clear()).expect("cleared");
    small.await_content_of(&mut nodes, &server);
}

#[test]
fn raft_40_a_learner_with_room_replaces_a_voter_that_is_behind() {
    let (mut nodes, [server, _other, _small]) = with_halted_voter(Role::Server);
    assert!(is_refused(nodes.wait(server.map.insert(50, value(VALUE)))));
    let _large = Member::on_autopilot(&mut nodes, Role::Server, NO_LIMIT);
    nodes.wait_until(|| server.store.admin().full_members().is_empty());
    server.insert(&mut nodes, 50..51);
}

/// MEM-03, MEM-22
#[test]
fn mem_19_members_without_room_take_writes_that_replace_values() {
    let (mut nodes, [server, _other, mut voter]) = voters(10, [NO_LIMIT; 3]);
    let mut learner = Member::start(&mut nodes, Role::Server, NO_LIMIT, voting().non_voting());
    nodes.wait(learner.map.insert(1, value(1_800 * KB))).expect("there is room");
    for member in [&mut voter, &mut learner] {
        nodes.wait(member.store.admin().compact()).expect("compacted");
        member.restart(&mut nodes, SMALL);
        pass(&mut nodes, 10);
    }
    for _ in 0..3 {
        learner.insert(&mut nodes, 0..1);
    }
    nodes.wait(learner.map.insert(1, value(400 * KB))).expect("that frees memory");
    assert!(server.store.admin().behind_for_memory().is_empty());
}

/// RAFT-42
#[test]
fn mem_23_a_full_member_gets_no_vote_until_it_has_room() {
    for count in [22, KEYS.end] {
        let (mut nodes, [server, _other, _third]) = voters(5, [NO_LIMIT; 3]);
        server.insert(&mut nodes, 0..count);
        let small = Member::start(&mut nodes, Role::Server, SMALL, voting());
        pass(&mut nodes, 15);
        assert_eq!(small.is_behind(), count == KEYS.end);
        assert_eq!(server.store.admin().status().voters.len(), 3);
        server.insert(&mut nodes, count..count + 1);
        nodes.wait(server.map.clear()).expect("cleared");
        nodes.wait_until(|| server.store.admin().status().voters.len() == 4);
    }
}

#[test]
fn mem_22_the_leader_refuses_what_unconnected_writers_have_queued() {
    let (mut nodes, voters) = voters(6, [NO_LIMIT, SMALL, SMALL]);
    let mut inserts = Vec::new();
    let mut removals = Vec::new();
    let _writers = [100, 200].map(|from| {
        let writer = Member::start(&mut nodes, Role::Client, NO_LIMIT, voting().non_voting());
        inserts.extend(KEYS.map(|key| writer.map.insert(from + key, value(VALUE))));
        removals.push(writer.map.remove(&0));
        writer
    });
    let (inserts, removals) =
        nodes.wait(futures::future::join(join_all(inserts), join_all(removals)));
    let accepted = inserts.into_iter().map(is_refused).filter(|is_refused| !is_refused).count();
    assert!(removals.iter().all(Result::is_ok));
    pass(&mut nodes, 3);
    for voter in &voters {
        assert!(
            voter.fits(&mut nodes) && voter.map.len() == accepted,
            "{} of {accepted}",
            voter.map.len()
        );
    }
}

#[test]
fn members_with_any_limits_and_roles_stay_within_them_and_converge() {
    for seed in 0..3 {
        let mut rng = Rng::new([seed; 32]);
        let draw = |rng: &mut Rng| [SMALL, 3 * SMALL, NO_LIMIT, NO_LIMIT][rng.below(4) as usize];
        let (mut nodes, voters) = voters(seed.into(), [(); 3].map(|()| draw(&mut rng)));
        let writer = Member::start(&mut nodes, Role::Client, NO_LIMIT, voting().non_voting());
        let mut members = Vec::from(voters);
        for role in [Role::Server, Role::Client] {
            let config = if role == Role::Server && rng.below(3) == 0 {
                voting()
            } else {
                voting().non_voting()
            };
            members.push(Member::start(&mut nodes, role, SMALL, config));
        }
        for _ in 0..6 {
            pass(&mut nodes, 5);
            // A voter that is behind may need a snapshot, so it is no substitute for one that is down.
            let is_redundant = writer.store.admin().status().tolerates > 0;
            let down = (is_redundant && rng.below(2) == 0).then(|| rng.below(5) as usize);
            if let Some(down) = down {
                nodes.crash(members[down].host);
                pass(&mut nodes, 12);
            }
            let from = rng.below(60) as u32;
            if rng.below(4) == 0 {
                nodes.wait(writer.map.remove_many(from / 2..90)).expect("removed");
            } else if (from..from + 30)
                .any(|key| is_refused(nodes.wait(writer.map.insert(key, value(VALUE)))))
            {
                assert!(!writer.store.admin().full_members().is_empty(), "seed {seed}");
            }
            if let Some(member) = down.map(|down| &mut members[down]) {
                member.reopen(&mut nodes, member.limit.load(Relaxed));
            }
            assert!(members.iter().all(|it| it.fits(&mut nodes)), "seed {seed}");
        }
        nodes.wait(writer.map.clear()).expect("cleared");
        for member in &members {
            member.await_content_of(&mut nodes, &writer);
        }
        pass(&mut nodes, 1);
        writer.insert(&mut nodes, 0..1);
        assert!(writer.store.admin().behind_for_memory().is_empty(), "seed {seed}");
    }
}
