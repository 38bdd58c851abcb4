//! Tests the conditions that bootstrap and the first write wait for.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    Core as _, Outbox,
    discovery::{self, DiscoveryCore, SearchEvent},
    groups::{Blocked, Input, MemberOptions, MissingSeeds, SearchInput},
    ids::RequestId,
    internal::discovery::SearchObstacles,
    links::Paths,
    rng::Rng,
    time::{Instant, Now, UnixMillis},
};

use crate::{
    SECOND,
    cluster::{Cluster, config, peer},
    restarts::durable,
};

#[test]
fn grp_56_bootstrap_waits_for_the_search_and_the_seeds() {
    let mut cluster = Cluster::apart(1, 1, |_| config());
    let seeds = MissingSeeds { reached: 0, needed: 1, missing: vec!["seed:4400".into()] };
    cluster.learn(0, SearchInput::Looking(true));
    cluster.run(100 * SECOND);
    cluster.learn(0, SearchInput::AwaitingSeeds(Some(seeds.clone())));
    cluster.learn(0, SearchInput::Looking(false));
    cluster.run(100 * SECOND);
    assert_eq!(cluster.hosts[0].lineage(), None);
    assert_eq!(cluster.hosts[0].status().blocked, Some(Blocked::AwaitingSeeds(seeds)));
    cluster.learn(0, SearchInput::AwaitingSeeds(None));
    cluster.until("it bootstraps", SECOND / 2, Cluster::is_formed);
}

#[test]
fn grp_56_a_known_member_is_awaited_until_an_operator_overrides() {
    let mut cluster = Cluster::apart(1, 2, |_| durable());
    cluster.introduce(0, 1);
    cluster.run(200 * SECOND);
    assert_eq!(cluster.hosts[0].status().blocked, Some(Blocked::AwaitingMembers(vec![peer(1)])));
    cluster.input(0, Input::Recover { request: RequestId(1), gone: BTreeSet::new() });
    cluster.commit(0);
}

#[test]
fn grp_10_a_partition_around_the_first_write_loses_nothing() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(seed, 3, |_| durable());
        cluster.until("a leader", SECOND, Cluster::has_leader);
        let leader = cluster.leader().unwrap();
        cluster.execute(leader);
        cluster.run(Duration::from_millis(seed));
        cluster.partition(&[leader]);
        // Longer than `dead_voter_timeout`, in some seeds.
        cluster.run(if seed % 8 == 0 { 70 * SECOND } else { 8 * SECOND });
        for at in 0..3 {
            cluster.execute(at);
        }
        cluster.run(SECOND);
        cluster.heal();
        cluster.until(
            &format!("seed {seed}: one cluster with every write"),
            10 * SECOND,
            Cluster::is_settled,
        );
    }
}

#[test]
fn grp_15_an_empty_member_joins_a_voter_that_has_no_leader() {
    let mut cluster = Cluster::without(1, 4, &[3], |_| durable());
    cluster.until("a leader", 10 * SECOND, Cluster::is_formed);
    cluster.commit(0);
    cluster.until("all vote", 5 * SECOND, Cluster::is_settled);
    cluster.run(SECOND);
    cluster.crash_all([1, 2]);
    cluster.run(10 * SECOND);
    cluster.start(3);
    cluster.run(20 * SECOND);
    assert!(!cluster.has_leader());
    assert_eq!(cluster.hosts[3].lineage(), cluster.hosts[0].lineage());
}

/// Returns what discovery reports while the DHT has not answered since the start.
fn silent_dht() -> SearchObstacles {
    let now = Now { mono: Instant::ZERO, wall: UnixMillis(1) };
    let mut core = DiscoveryCore::new(
        discovery::Config::default(),
        "n".into(),
        peer(0),
        Rng::new([1; 32]),
        now,
    );
    let mut out = Outbox::new();
    for input in
        [discovery::Input::Search(SearchEvent::DhtAnswered(false)), discovery::Input::ReviewSearch]
    {
        core.handle(discovery::Env { now, paths: &Paths::default() }, input, &mut out);
    }
    let Some(discovery::Output::Search(status)) = out.drain().last() else { panic!("no status") };
    status.obstacles
}

#[test]
fn grp_162_a_silent_dht_delays_a_bootstrap_for_a_limited_time() {
    let timeout = config().timing.dead_voter_timeout;
    for (autopilot, answers) in [(false, false), (true, false), (true, true)] {
        let mut cluster = Cluster::apart(1, 1, |_| config());
        let mut options = MemberOptions::default();
        options.autopilot = autopilot;
        cluster.input(0, Input::Options(options));
        cluster.learn(0, SearchInput::Obstacles(silent_dht()));
        cluster.learn(0, SearchInput::Looking(false));
        cluster.run(if answers { timeout / 2 } else { timeout - SECOND });
        let waits = matches!(cluster.hosts[0].status().blocked, Some(Blocked::AwaitingDht { .. }));
        assert!(waits && !cluster.is_formed());
        if answers {
            cluster.learn(0, SearchInput::Obstacles(SearchObstacles::default()));
        }
        cluster.until("it bootstraps", 2 * SECOND, Cluster::is_formed);
    }
}
