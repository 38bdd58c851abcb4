//! Replicas that join and leave, and what they wait for.

use std::time::Duration;

use mosaik_proto::{
    eventual::{Dot, Event, Input, State},
    limits,
};
use mosaik_testkit::net::pairs;

use super::{
    cluster::{Cluster, Disk, ID, config},
    insert, large,
};
use crate::SECOND;

fn apart(count: usize) -> Cluster {
    Cluster::new(0, vec![config(false); count])
}

fn joined(cluster: &Cluster, at: usize) -> bool {
    cluster.status(at).joined
}

fn persisted(cluster: &Cluster, at: usize, dot: Dot) -> usize {
    cluster.status(at).neighbours.iter().filter(|it| it.persisted.contains(dot)).count()
}

#[test]
fn evt_23_empty_neighbours_prove_nothing_while_a_member_is_dialled() {
    for connects in [true, false] {
        let mut cluster = apart(3);
        cluster.write(0, insert("a", "1"));
        cluster.link(1, 2);
        cluster.run(4 * SECOND);
        assert!(!joined(&cluster, 1) && !cluster.status(1).synced);
        if connects {
            (1..3).for_each(|at| cluster.link(0, at));
        }
        cluster.run(if connects { SECOND / 2 } else { 2 * SECOND });
        assert_eq!((joined(&cluster, 1), cluster.content(1).len()), (true, usize::from(connects)));
    }
}

#[test]
fn evt_23_a_member_that_is_loading_is_awaited_for_as_long_as_that_takes() {
    let mut cluster = Cluster::new(0, [config(true), config(false), config(false)]);
    cluster.open(0);
    pairs(3).for_each(|(a, b)| cluster.link(a, b));
    cluster.run(100 * SECOND);
    assert!(!joined(&cluster, 1));
    cluster.input(0, Input::Loaded { state: State::default(), log_bytes: 0 });
    cluster.run(SECOND / 10);
    assert!((0..3).all(|at| joined(&cluster, at)));
}

#[test]
fn evt_23_empty_members_have_joined_when_the_search_ends() {
    let mut cluster = apart(2);
    cluster.feed(0, Event::Search { looking: true, seeds_until: None });
    cluster.feed(1, Event::Search { looking: false, seeds_until: Some(cluster.now + 3 * SECOND) });
    cluster.run(SECOND);
    assert!(!joined(&cluster, 0), "it is alone");
    cluster.link(0, 1);
    cluster.run(SECOND);
    assert_eq!([0, 1].map(|at| joined(&cluster, at)), [false, false]);
    cluster.run(2 * SECOND);
    assert_eq!([0, 1].map(|at| joined(&cluster, at)), [false, true]);
    cluster.feed(0, Event::Search { looking: false, seeds_until: None });
    assert!(joined(&cluster, 0));
}

#[test]
fn evt_23_ever_new_missing_records_do_not_hold_up_a_join() {
    let mut cluster = apart(2);
    cluster.link(0, 1);
    for is_joined in [false, true] {
        let seeds_until = Some(cluster.now + 7 * SECOND);
        cluster.feed(0, Event::Search { looking: false, seeds_until });
        cluster.run(4 * SECOND);
        assert_eq!(joined(&cluster, 0), is_joined);
    }
}

#[test]
fn evt_23_announced_writes_are_awaited_through_an_outage() {
    let mut cluster = apart(3);
    cluster.write(0, large("a", 1 << 20));
    cluster.link(1, 2);
    cluster.link(0, 1);
    while cluster.status(1).catch_up.is_none() {
        cluster.deliver(|_| true).unwrap();
    }
    cluster.cut(0, 1);
    cluster.run(30 * SECOND);
    assert!(!joined(&cluster, 1));
    cluster.link(0, 1);
    cluster.run(SECOND);
    assert_eq!((joined(&cluster, 1), cluster.content(1).len()), (true, 1));
}

#[test]
fn evt_23_a_member_that_returns_empty_has_left_its_writes_with_a_neighbour() {
    for was_heard in [true, false] {
        let mut cluster = apart(3);
        let dot = cluster.write(0, large("a", 1 << 20));
        cluster.link(1, 2);
        cluster.run(SECOND / 10);
        if was_heard {
            cluster.link(0, 1);
            while cluster.status(1).catch_up.is_none() {
                cluster.deliver(|_| true).unwrap();
            }
            cluster.cut(0, 1);
        }
        cluster.link(0, 2);
        cluster.run_only(SECOND, |to| to != 1);
        while !cluster.status(1).neighbours[0].has.contains(dot) {
            cluster.deliver(|to| to == 1).unwrap();
        }
        if !was_heard {
            cluster.edit(0, |draft| draft.remove_group(&ID));
            cluster.edit(0, |draft| draft.add_group(ID));
        }
        cluster.restart(0, Disk::default());
        cluster.link(0, 1);
        cluster.run_only(SECOND, |to| to != 2);
        assert!(!joined(&cluster, 1), "was heard: {was_heard}");
        cluster.run(SECOND);
        assert_eq!((joined(&cluster, 1), cluster.content(1).len()), (true, 1));
    }
}

#[test]
fn evt_23_a_member_may_hand_over_and_return_unnoticed() {
    let mut cluster = apart(3);
    let dot = cluster.write(0, insert("a", "1"));
    cluster.link(1, 2);
    cluster.run(SECOND / 10);
    cluster.link(0, 2);
    cluster.run_only(SECOND, |to| to != 1);
    cluster.run_only(SECOND / 10, |to| to == 1);
    assert!(cluster.status(1).neighbours[0].has.contains(dot));
    cluster.restart(0, Disk::default());
    cluster.link(0, 1);
    cluster.run_only(SECOND, |to| to != 2);
    assert!(!joined(&cluster, 1));
    cluster.run(SECOND / 10);
    assert_eq!((joined(&cluster, 1), cluster.content(1).len()), (true, 1));
}

#[test]
fn evt_23_an_announcement_from_before_a_handover_does_not_end_a_join() {
    let mut cluster = apart(3);
    cluster.write(0, insert("a", "1"));
    cluster.link(1, 2);
    // No time passes, so the neighbour holds back its second announcement (EVT-14).
    while cluster.deliver(|_| true).is_some() {}
    cluster.link(0, 2);
    while cluster.deliver(|_| true).is_some() {}
    assert_eq!([1, 2].map(|at| cluster.content(at).len()), [0, 1]);
    cluster.edit(0, |draft| draft.remove_group(&ID));
    cluster.edit(0, |draft| draft.add_group(ID));
    cluster.restart(0, Disk::default());
    cluster.link(0, 1);
    while !joined(&cluster, 1) {
        cluster.deliver(|_| true).expect("the join waits for no timer");
    }
    assert_eq!(cluster.content(1).len(), 1);
}

#[test]
fn evt_23_a_handover_to_a_member_without_a_channel_is_awaited() {
    for heir in 2..14 {
        let mut cluster = apart(14);
        cluster.write(0, insert("a", "1"));
        (2..14).for_each(|at| cluster.link(1, at));
        cluster.run(SECOND);
        cluster.link(0, heir);
        cluster.run_only(SECOND, |to| to != 1);
        assert_eq!(cluster.content(heir).len(), 1);
        cluster.restart(0, Disk::default());
        cluster.cut(1, heir);
        cluster.link(1, heir);
        cluster.link(0, 1);
        cluster.run_only(SECOND, |to| to != heir);
        assert!(!joined(&cluster, 1), "heir: {heir}");
        cluster.run(SECOND);
        assert_eq!((joined(&cluster, 1), cluster.content(1).len()), (true, 1));
    }
}

#[test]
fn evt_23_a_handover_to_a_member_without_a_connection_is_awaited_for_a_limited_time() {
    for returns in [true, false] {
        let mut cluster = apart(4);
        cluster.write(0, insert("a", "1"));
        (2..4).for_each(|at| cluster.link(1, at));
        cluster.run(SECOND / 10);
        cluster.cut(1, 2);
        cluster.link(0, 2);
        cluster.run(SECOND);
        assert_eq!(cluster.content(2).len(), 1);
        cluster.restart(0, Disk::default());
        cluster.link(0, 1);
        cluster.run(SECOND);
        assert!(!joined(&cluster, 1));
        if returns {
            cluster.link(1, 2);
        }
        cluster.run(5 * SECOND);
        assert_eq!((joined(&cluster, 1), cluster.content(1).len()), (true, usize::from(returns)));
    }
}

#[test]
fn evt_23_a_join_ends_under_continuous_writes() {
    let mut cluster = apart(3);
    pairs(3).for_each(|(a, b)| cluster.link(a, b));
    for round in 0..10 {
        for at in 0..3 {
            cluster.write(at, large(round, 1));
            cluster.run_only(limits::EVENTUAL_ANNOUNCE, |to| to == at);
        }
    }
    assert!((0..3).all(|at| joined(&cluster, at)));
}

#[test]
fn evt_23_a_new_member_of_a_large_collection_asks_beyond_its_mesh() {
    for holder in 1..12 {
        let mut cluster = apart(12);
        cluster.write(holder, insert("a", "1"));
        pairs(12).for_each(|(a, b)| cluster.link(a, b));
        cluster.run_only(SECOND, |to| to != holder);
        assert!(!joined(&cluster, 0));
        cluster.run(SECOND);
        assert_eq!((joined(&cluster, 0), cluster.content(0).len()), (true, 1));
    }
}

#[test]
fn evt_16_dead_members_do_not_displace_living_ones() {
    let mut cluster = apart(40);
    pairs(5).for_each(|(a, b)| cluster.link(a, b));
    for _ in 0..40 {
        cluster.run(SECOND / 4);
        assert!((0..5).all(|at| cluster.status(at).neighbours.len() == 4));
    }
}

#[test]
fn evt_22_a_closing_replica_passes_on_the_writes_of_others() {
    let mut cluster = apart(3);
    cluster.write(0, large("a", 1 << 20));
    cluster.link(0, 1);
    cluster.run(SECOND);
    cluster.cut(0, 1);
    cluster.input(1, Input::CloseWithin(5 * SECOND));
    cluster.run(4 * SECOND);
    cluster.link(1, 2);
    cluster.run(SECOND / 2);
    assert!(cluster.replica(1).is_none());
    assert_eq!((cluster.content(2).len(), cluster.hosts[1].not_handed_over), (1, 0));
}

#[test]
fn evt_22_members_that_close_together_do_not_rely_on_each_other() {
    for reachable in [true, false] {
        let mut cluster = apart(3);
        (0..3).for_each(|key| _ = cluster.write(0, large(key, 1)));
        cluster.link(0, 1);
        cluster.run(SECOND);
        (0..2).for_each(|at| cluster.input(at, Input::Close));
        cluster.run(SECOND);
        if reachable {
            (0..2).for_each(|at| cluster.link(at, 2));
        }
        cluster.run(limits::EVENTUAL_LINGER);
        let left = [0, 1].map(|at| cluster.hosts[at].not_handed_over);
        assert_eq!(
            (cluster.content(2).len(), left),
            if reachable { (3, [0, 0]) } else { (0, [3, 3]) }
        );
    }
}

#[test]
fn evt_22_a_closing_replica_with_storage_takes_the_writes_of_one_without() {
    let mut cluster = Cluster::connected([config(true), config(false)]);
    cluster.write(1, large("a", 1 << 20));
    cluster.input(1, Input::Close);
    cluster.deliver(|to| to == 0).unwrap();
    cluster.input(0, Input::Close);
    cluster.run(3 * SECOND);
    cluster.restart(0, cluster.hosts[0].disk.clone());
    assert_eq!((cluster.content(0).len(), cluster.hosts[1].not_handed_over), (1, 0));
}

#[test]
fn evt_22_a_closing_replica_waits_for_its_seeds() {
    let mut cluster = apart(1);
    cluster.feed(0, Event::Search { looking: false, seeds_until: Some(cluster.now + SECOND) });
    cluster.write(0, insert("a", "1"));
    cluster.input(0, Input::Close);
    cluster.run(SECOND - Duration::from_millis(1));
    assert!(cluster.replica(0).is_some());
    cluster.run(Duration::from_millis(1));
    assert_eq!((cluster.replica(0).is_none(), cluster.hosts[0].not_handed_over), (true, 1));
}

#[test]
fn evt_24_a_write_is_persisted_when_a_member_outside_the_mesh_has_synced_it() {
    let server = 7;
    let mut cluster = Cluster::new(0, (0..14).map(|at| config(at == server)));
    pairs(14).for_each(|(a, b)| cluster.link(a, b));
    cluster.run(10 * SECOND);
    let peer = cluster.peer(server);
    let is_far = |at: &usize| cluster.status(*at).neighbours.iter().all(|it| it.peer != peer);
    let far = (0..server).chain(server + 1..14).find(is_far).unwrap();
    let dot = cluster.write(far, insert("a", "1"));
    cluster.input(far, Input::TrackPersisted(1));
    cluster.run(SECOND);
    assert_eq!((cluster.content(server).len(), persisted(&cluster, far, dot)), (1, 0));
    cluster.sync(server);
    cluster.run(SECOND);
    assert_eq!(persisted(&cluster, far, dot), 1);
    cluster.settle();
}
