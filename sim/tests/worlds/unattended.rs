//! Groups with default settings survive ordinary incidents without an operator.

use std::{collections::BTreeMap, future::pending, time::Duration};

use mosaik_collections::Map;
use mosaik_driver::book::Books;
use mosaik_proto::{
    PeerId,
    crypto::SecretKey,
    groups::{Blocked, Status},
    raft,
};
use mosaik_sim::{
    Cluster, Fault, HostId, Role, Unattended,
    level2::{Bottleneck, NetworkBuilder, World},
};

use crate::support::{between, secs};

const ENTRIES: u32 = 20;

/// Writers of one map, which has [`ENTRIES`] entries. Their seed is another host.
struct Group {
    cluster: Cluster,
    seed: String,
    maps: BTreeMap<HostId, Map<u32, String>>,
}

impl Group {
    fn new(writers: u8, role: Role) -> Self {
        Self::with(writers, role, |builder, _| builder)
    }

    fn with(writers: u8, role: Role, configure: fn(NetworkBuilder, u8) -> NetworkBuilder) -> Self {
        let mut cluster = Cluster::empty(1);
        let seed = cluster.add_node(Role::Client, |builder| builder.with_books(Books::isolated()));
        cluster.start(seed);
        let seed = cluster.world().host(seed).addr().to_string();
        let mut group = Self { cluster, seed, maps: BTreeMap::new() };
        for number in 1..=writers {
            let join = group.joining();
            let host = group.cluster.add_node(role, move |it| configure(join(it), number));
            group.start(host);
        }
        group.pass(secs(5));
        let fill = group.maps[&group.leader()].extend((0..ENTRIES).map(|key| (key, String::new())));
        group.cluster.wait(fill).expect("the group works");
        group.pass(secs(3));
        group
    }

    fn joining(&self) -> impl Fn(NetworkBuilder) -> NetworkBuilder + use<> {
        let seed = self.seed.clone();
        move |builder| builder.with_books(Books::isolated()).with_bootstrap(seed.clone())
    }

    fn start(&mut self, host: HostId) {
        self.maps.insert(host, Map::<u32, String>::new(&self.cluster.start(host), "items"));
    }

    fn pass(&mut self, time: Duration) {
        self.cluster.within(time, pending::<()>());
    }

    fn status(&self, host: HostId) -> Status {
        Status::clone(&self.maps[&host].admin().status())
    }

    fn hosts(&self, matches: impl Fn(&Status) -> bool) -> Vec<HostId> {
        self.maps.keys().copied().filter(|host| matches(&self.status(*host))).collect()
    }

    fn leader(&self) -> HostId {
        self.hosts(|status| status.role == raft::Role::Leader)[0]
    }

    fn followers(&self) -> Vec<HostId> {
        self.hosts(|status| status.role != raft::Role::Leader)
    }

    fn try_write(&mut self, host: HostId, key: u32) -> bool {
        self.cluster.wait(self.maps[&host].insert(key, String::new())).is_ok()
    }

    /// Asserts that a host can write `key` in time, and then has all keys up to it.
    #[track_caller]
    fn assert_writes(&mut self, host: HostId, key: u32, time: Duration) {
        let limit = self.cluster.now() + time;
        while !self.try_write(host, key) {
            assert!(self.cluster.now() < limit, "{host} is {:?}", self.status(host).blocked);
            self.pass(secs(1));
        }
        assert_eq!(Vec::from_iter(self.maps[&host].keys()), Vec::from_iter(0..=key));
    }
}

#[test]
fn a_writer_continues_after_the_other_returns_from_main() {
    let mut group = Group::new(1, Role::Client);
    let first = group.leader();
    let join = group.joining();
    let job = group.cluster.add_host(Role::Client, move |host, builder| {
        let builder = join(builder);
        async move {
            let _network = builder.build().await?;
            host.stopping().await;
            Ok::<_, mosaik_driver::Error>(())
        }
    });
    group.start(job);
    group.assert_writes(job, ENTRIES, secs(10));
    // RAFT-41: a diskless writer on another host votes once it is stable.
    group.cluster.wait_until(|| group.maps[&first].admin().status().voters.len() == 2);
    group.cluster.stop(job);
    group.assert_writes(first, ENTRIES + 1, secs(30));
}

#[test]
fn a_crash_loop_does_not_stop_two_healthy_voters() {
    let mut group = Group::new(3, Role::Client);
    let leader = group.leader();
    let victim = group.followers()[0];
    for _ in 0..5 {
        group.cluster.crash(victim);
        group.start(victim);
        group.pass(Duration::from_millis(500));
    }
    group.cluster.crash(victim);
    group.assert_writes(leader, ENTRIES, secs(30));
}

#[test]
fn learners_keep_their_replicas_through_a_long_partition() {
    let mut group = Group::new(7, Role::Client);
    let learners =
        group.hosts(|it| it.voters.iter().all(|voter| Some(voter.replica) != it.replica));
    let (island, rest): (Vec<_>, Vec<_>) = (0..8).partition(|it| learners.contains(&HostId(*it)));
    assert_eq!(island.len(), 2);
    group.cluster.world().inject(Fault::Cut(between(&island, &rest)));
    group.pass(secs(100));
    for host in &learners {
        assert_eq!(group.maps[host].len(), ENTRIES as usize);
        assert!(!group.try_write(*host, ENTRIES));
    }
    group.cluster.world().inject(Fault::Mend(between(&island, &rest)));
    group.assert_writes(learners[0], ENTRIES, secs(30));
}

#[test]
fn a_diskless_group_needs_an_operator_after_a_majority_restarts_with_its_keys() {
    let mut group = Group::with(3, Role::Client, |builder, number| {
        builder.with_founders(2).with_secret_key(SecretKey::from([number; 32]))
    });
    let survivor = group.followers()[0];
    let victims = [group.leader(), group.followers()[1]];
    let lineage = group.status(survivor).lineage;
    victims.iter().for_each(|host| group.cluster.crash(*host));
    victims.iter().for_each(|host| group.start(*host));
    group.pass(secs(200));
    let Some(Blocked::NeedsRecovery { lost }) = group.status(survivor).blocked else {
        panic!("{:?}", group.status(survivor));
    };
    group.cluster.wait(group.maps[&survivor].admin().recover(lost)).unwrap();
    group.assert_writes(victims[0], ENTRIES, secs(10));
    assert_eq!(group.status(survivor).forked_from.map(|(parent, _)| parent), lineage);
}

/// The voter is replaced while the learner is cut off. Its key then returns empty beside the learner,
/// and only a new lookup of the seed's name leads to the successor.
#[test]
fn grp_172_a_survivor_finds_successors_that_it_has_never_met() {
    let mut cluster = Cluster::empty(1);
    // All simulated hosts use the same port.
    let spare = cluster.add_node(Role::Client, |builder| builder);
    let port = cluster.world().host(spare).addr().port();
    let [voter, learner, successor] = [1, 2, 3].map(|key| {
        cluster.add_node(Role::Client, move |it| {
            let it = it.with_books(Books::isolated()).with_secret_key(SecretKey::from([key; 32]));
            it.with_autopilot().with_bootstrap(format!("seed.test:{port}"))
        })
    });
    let mut group = Group { cluster, seed: String::new(), maps: BTreeMap::new() };
    let [old, new] = [voter, successor].map(|host| group.cluster.world().host(host).addr().ip());
    group.cluster.world().set_dns("seed.test", &[old]);
    group.start(voter);
    group.assert_writes(voter, 0, secs(30));
    group.start(learner);
    group.pass(secs(3));
    group.cluster.world().inject(Fault::Cut(between(&[learner.0], &[voter.0, successor.0])));
    group.pass(secs(15));
    group.start(successor);
    group.assert_writes(successor, 1, secs(30));
    let shutdown = group.cluster.network(voter).unwrap().shutdown_within(secs(10));
    group.cluster.wait(shutdown);
    group.cluster.crash(voter);

    group.cluster.world().inject(Fault::Cut(between(&[voter.0], &[successor.0])));
    group.cluster.world().inject(Fault::Mend(between(&[learner.0], &[voter.0, successor.0])));
    let returned = group.cluster.start(voter);
    group.pass(secs(20));
    group.cluster.world().set_dns("seed.test", &[old, new]);
    let _empty = Map::<u32, String>::new(&returned, "items");
    group.assert_writes(learner, 2, secs(30));
    assert_eq!(group.status(learner).forked_from, None);
}

#[test]
fn a_shutdown_waits_for_a_successor_that_is_downloading() {
    let mut group = Group::new(1, Role::Client);
    let old = group.leader();
    for key in 0..ENTRIES {
        group.cluster.wait(group.maps[&old].insert(key, "x".repeat(100_000))).unwrap();
    }
    let new = group.cluster.add_node(Role::Client, group.joining());
    // The download takes four seconds.
    let link = Bottleneck { bits_per_second: 4_000_000, queue: Duration::from_millis(50) };
    group.cluster.world().limit_link(old, new, link);
    group.start(new);
    group.cluster.wait_until(|| group.maps[&new].admin().status().leader.is_some());
    assert!(!group.maps[&new].is_online());
    let shutdown = group.cluster.network(old).unwrap().shutdown_within(secs(30));
    group.cluster.wait(shutdown);
    group.assert_writes(new, ENTRIES, secs(30));
}

#[test]
fn voters_with_slow_disks_elect_a_leader() {
    let mut group = Group::new(3, Role::Server);
    let leader = group.leader();
    let survivor = group.followers()[0];
    for host in group.maps.keys() {
        group.cluster.world().throttle_disk(*host, Duration::from_millis(1_500));
    }
    group.assert_writes(leader, ENTRIES, secs(10));
    group.cluster.crash(leader);
    group.assert_writes(survivor, ENTRIES + 1, secs(90));
}

#[test]
fn the_winner_of_a_split_brain_keeps_its_writes_through_elections() {
    let mut group = Group::new(3, Role::Server);
    let winners = [group.leader(), group.followers()[0]];
    let loser = group.followers()[1];
    let heal = group.cluster.isolate(loser);
    group.pass(secs(15));
    let gone = winners.map(|host| group.status(host).replica.unwrap().peer);
    let admin = group.maps[&loser].admin();
    group.cluster.wait(admin.recover(gone)).unwrap();
    group.assert_writes(winners[0], ENTRIES, secs(10));
    group.cluster.world().inject(heal);
    group.cluster.wait_until(|| matches!(admin.status().blocked, Some(Blocked::Stopped(_))));
    for host in winners {
        group.cluster.stop(host);
        group.start(host);
        group.pass(secs(5));
    }
    for host in winners {
        assert!(group.maps[&host].contains_key(&ENTRIES), "{host} has lost a write");
    }
    group.assert_writes(winners[0], ENTRIES + 1, secs(30));
}

/// RAFT-40, RAFT-43, GRP-141.
#[test]
fn the_leaders_and_voters_of_many_maps_spread_over_the_nodes() {
    let votes = votes_of_many_maps(|builder| builder, secs(50));
    assert!(votes.len() == 10 && votes.values().all(|count| (8..=32).contains(count)), "{votes:?}");
}

#[test]
fn without_autopilot_the_founder_of_many_maps_keeps_its_votes() {
    let mut votes = votes_of_many_maps(NetworkBuilder::without_autopilot, secs(20));
    assert_eq!(votes.pop_first().map(|(_, count)| count), Some(40));
    assert!(votes.len() == 9 && votes.values().all(|count| (8..=32).contains(count)), "{votes:?}");
}

/// Runs 40 maps on ten nodes, checks that their leaders spread, and returns the votes of each node.
fn votes_of_many_maps(
    configure: fn(NetworkBuilder) -> NetworkBuilder,
    time: Duration,
) -> BTreeMap<PeerId, usize> {
    let mut world = World::new(1);
    world.stop_observing();
    let mut cluster = Cluster::with_world(world);
    let hosts = [(); 10].map(|()| cluster.add_node(Role::Client, configure));
    let networks = hosts.map(|host| cluster.start(host));
    cluster.within(secs(3), pending::<()>());
    let open = |name: String| networks.each_ref().map(|it| Map::<u32, u32>::new(it, name.as_str()));
    let maps: Vec<_> = (0..40).map(|number| open(format!("map {number}"))).collect();
    cluster.wait_until(|| maps.iter().flatten().all(Map::is_online));
    for handles in &maps {
        cluster.wait(handles[0].insert(0, 0)).expect("the group works");
    }
    cluster.within(time, pending::<()>());

    let mut leads = BTreeMap::<PeerId, usize>::new();
    let mut votes = BTreeMap::<PeerId, usize>::new();
    for status in maps.iter().map(|handles| handles[0].admin().status()) {
        *leads.entry(status.leader.expect("a leader")).or_default() += 1;
        for voter in &status.voters {
            *votes.entry(voter.replica.peer).or_default() += 1;
        }
    }
    // The means are 4 and 20. A uniform choice exceeds these bounds less than once in 100 runs.
    assert!(leads.len() >= 7 && leads.values().all(|count| *count <= 12), "{leads:?}");
    votes
}

#[test]
fn a_seed_has_one_timeline() {
    assert_eq!(Unattended::new(1).run(), Unattended::new(1).run());
}
