//! Tests that members do not bootstrap a new cluster if they know of an existing one or are still
//! searching for peers.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    groups::{Blocked, Input, OperatorError, SearchInput},
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, peer},
    restarts::{durable, formed, settles},
};

fn waits(cluster: &Cluster, at: usize) -> bool {
    let status = cluster.hosts[at].status.as_ref();
    status.is_some_and(|status| matches!(status.blocked, Some(Blocked::HistoryAway { .. })))
}

#[test]
fn grp_10_a_lone_voter_that_lost_its_store_begins_nothing_by_itself() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::new(seed, 1, |_| durable());
        cluster.until("it leads", 10 * SECOND, Cluster::has_leader);
        cluster.commit_within(0, SECOND);
        cluster.damage(0);
        for _ in 0..2 {
            cluster.run(60 * SECOND);
            let blocked = cluster.hosts[0].status().blocked.clone();
            let Some(Blocked::HistoryAway { aside: Some(store), linked, .. }) = blocked else {
                panic!("{blocked:?}");
            };
            assert_eq!((store.reached, linked), (Some(1.into()), Vec::new()));
            let text = cluster.hosts[0].status().blocked.as_ref().unwrap().to_string();
            assert!(text.contains("last known index: 1") && text.contains("log.damaged"), "{text}");
            // The same holds after a restart.
            cluster.restart_all([0]);
        }
        cluster.run(SECOND);
        let (request, gone) = (RequestId(1), BTreeSet::new());
        cluster.input(0, Input::Recover { request, gone });
        assert_eq!(cluster.replies(0), [(request, Ok(()))]);
        cluster.commit_within(0, 5 * SECOND);
        cluster.restart_all([0]);
        cluster.until("and goes on to", 5 * SECOND, Cluster::is_full);
    }
}

#[test]
fn grp_10_members_that_all_lost_their_stores_wait_for_an_operator() {
    for seed in 0..size::count(10) {
        let (mut cluster, _) = formed(seed, 3, |_| durable());
        (0..3).for_each(|at| cluster.damage(at));
        cluster.run(60 * SECOND);
        assert!((0..3).all(|at| waits(&cluster, at)), "{}", cluster.describe());
        let (request, gone) = (RequestId(1), BTreeSet::new());
        cluster.input(1, Input::Recover { request, gone: gone.clone() });
        assert_eq!(cluster.replies(1), [(request, Ok(()))]);
        cluster.until("all follow", 5 * SECOND, Cluster::is_formed);
        cluster.input(2, Input::Recover { request, gone });
        let command = cluster.execute(2);
        cluster.until("they serve", 10 * SECOND, |c| {
            c.committed(2, command) && c.is_full() && c.is_even()
        });
        assert!(matches!(cluster.replies(2), [(_, Err(_))]));
    }
}

#[test]
fn grp_10_a_member_that_lost_its_store_recovers_from_its_peers() {
    for seed in 0..size::count(10) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        // The other two members keep their data, but are down.
        cluster.crash_all([0, 1]);
        cluster.damage(2);
        cluster.run(60 * SECOND);
        assert!(waits(&cluster, 2), "{}", cluster.describe());
        cluster.start_all([0, 1]);
        settles(&mut cluster, "it is refilled", 10 * SECOND, &commands);
    }
}

/// A voter restarts with its old key and an empty disk, and the others go down before it has any
/// data.
#[test]
fn grp_10_a_member_that_saw_a_cluster_bootstraps_no_second() {
    for seed in 0..size::count(20) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        cluster.restart_from(2, None);
        let met = |c: &Cluster| {
            let status = c.hosts[2].status.as_ref();
            status.is_some_and(|status| !status.bonds.is_empty())
        };
        cluster.until("they meet", 5 * SECOND, met);
        cluster.run(Duration::from_millis(seed));
        cluster.partition(&[2]);
        cluster.run(60 * SECOND);
        assert!(!cluster.hosts[2].leads(), "{}", cluster.describe());
        let (request, gone) = (RequestId(1), BTreeSet::from([peer(0)]));
        cluster.join(&[0, 2]);
        cluster.run(SECOND);
        cluster.input(2, Input::Recover { request, gone });
        let refused = cluster.replies(2).last().map(|(_, result)| result.clone());
        assert!(matches!(refused, Some(Err(_))) && refused != Some(Err(OperatorError::Closed)));
        cluster.heal();
        settles(&mut cluster, "it is refilled", 10 * SECOND, &commands);
    }
}

#[test]
fn grp_56_a_member_with_a_store_founds_after_its_host_has_looked_around() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::apart(seed, 2, |_| durable());
        (0..2).for_each(|at| cluster.learn(at, SearchInput::Looking(true)));
        cluster.run(60 * SECOND);
        assert_eq!(cluster.leader(), None);
        // The second host finds the first through its address source.
        cluster.learn(0, SearchInput::Looking(false));
        cluster.until("one founds", 10 * SECOND, |cluster| cluster.hosts[0].leads());
        let first = cluster.execute(0);
        cluster.run(SECOND);
        cluster.heal();
        cluster.learn(1, SearchInput::Looking(false));
        settles(&mut cluster, "one history", 5 * SECOND, &[first]);
    }
}
