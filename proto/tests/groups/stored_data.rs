//! Tests that data on a disk wins over members that start empty.

use mosaik_proto::{
    discovery::StoredGroup,
    groups::{Blocked, CoreInput, GroupConfig, Input},
    ids::{GroupId, RequestId},
    raft::Founders,
};
use mosaik_testkit::peers::edited;
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, group, peer},
    restarts::{durable, settles},
};

/// Host 0 has committed a command and closed the group. The others have not started.
fn closed_store(seed: u64) -> (Cluster, u64) {
    let founders = |at| if at == 0 { Founders::Anybody } else { Founders::Count(2) };
    let config = |at| GroupConfig { founders: founders(at), ..durable() };
    let mut cluster = Cluster::without(seed, 3, &[1, 2], config);
    let command = cluster.commit(0);
    cluster.leave(0, 5 * SECOND);
    advertise(&mut cluster, None);
    (cluster, command)
}

/// Makes host 0 advertise this store and no open group.
fn advertise(cluster: &mut Cluster, stored: Option<StoredGroup>) {
    let entry = edited(&mut cluster.hosts[0].entry, |draft| {
        draft.groups().clear();
        draft.set_stored_groups(stored);
    });
    cluster.know(0, &entry);
}

fn reopen(cluster: &mut Cluster) {
    let entry = edited(&mut cluster.hosts[0].entry, |draft| draft.add_group(group()));
    cluster.know(0, &entry);
    cluster.again(0);
    (1..3).for_each(|other| cluster.feed(0, CoreInput::PeerChanged(peer(other))));
}

fn waits(cluster: &Cluster) -> bool {
    cluster.hosts[1..].iter().any(|host| {
        let blocked = host.status.as_ref().and_then(|status| status.blocked.as_ref());
        matches!(blocked, Some(Blocked::AwaitingStores { peers, .. }) if *peers == [peer(0)])
    })
}

/// Starts the empty hosts. With `early`, they bootstrap before they learn of the store.
fn start_empty_hosts(cluster: &mut Cluster, stored: StoredGroup, early: bool) {
    if early {
        cluster.start_all([1, 2]);
        cluster.until("an empty cluster", 10 * SECOND, Cluster::is_formed);
    }
    advertise(cluster, Some(stored));
    if !early {
        cluster.start_all([1, 2]);
    }
    cluster.until("they wait", SECOND, waits);
}

#[test]
fn grp_91_empty_members_wait_for_a_store_that_opens_late() {
    for seed in 0..8 {
        let (mut cluster, old) = closed_store(seed);
        let stored = if seed < 4 { StoredGroup::Id(group()) } else { StoredGroup::Unlisted };
        start_empty_hosts(&mut cluster, stored, seed % 2 == 1);
        let new = cluster.execute(1);
        // Only the wait for an unnamed store has a timeout.
        cluster.run(if seed < 4 { 600 * SECOND } else { 20 * SECOND });
        assert!(waits(&cluster) && !cluster.committed(1, new), "{}", cluster.describe());
        reopen(&mut cluster);
        settles(&mut cluster, "one cluster", 5 * SECOND, &[old]);
    }
}

#[test]
fn grp_91_an_unnamed_store_that_opens_after_the_timeout_still_wins() {
    for seed in 0..6 {
        let (mut cluster, old) = closed_store(seed);
        start_empty_hosts(&mut cluster, StoredGroup::Unlisted, seed % 2 == 1);
        cluster.run(59 * SECOND);
        assert!(waits(&cluster));
        cluster.run(10 * SECOND);
        cluster.commit(1);
        cluster.until("two voters", SECOND, |c| c.hosts[1].status().voters.len() == 2);
        reopen(&mut cluster);
        let stopped =
            |c: &Cluster| matches!(c.hosts[1].status().blocked, Some(Blocked::Stopped(_)));
        cluster.until("the new cluster stops", 5 * SECOND, stopped);
        let next = cluster.commit(0);
        cluster.until("it is applied", SECOND, |c| c.hosts[0].machine.commands() == [old, next]);
    }
}

#[test]
fn grp_91_the_wait_ends_if_the_store_is_withdrawn_or_an_operator_says_so() {
    for operator in [false, true] {
        let (mut cluster, _) = closed_store(1);
        start_empty_hosts(&mut cluster, StoredGroup::Id(group()), false);
        cluster.run(SECOND);
        if operator {
            cluster.input(1, Input::Recover { request: RequestId(1), gone: [].into() });
        } else {
            advertise(&mut cluster, None);
        }
        cluster.commit(1);
    }
}

/// Closes the group on hosts 1 and 2, and opens it again after longer than any wait.
fn rejoin_empty(cluster: &mut Cluster) {
    (1..3).for_each(|at| cluster.leave(at, 5 * SECOND));
    cluster.run(70 * SECOND);
    (1..3).for_each(|at| cluster.again(at));
}

#[test]
fn grp_91_an_unnamed_store_is_awaited_until_a_wait_has_expired() {
    let founders = |_| GroupConfig { founders: Founders::Count(2), ..crate::cluster::config() };
    let mut cluster = Cluster::without(1, 3, &[1, 2], founders);
    cluster.leave(0, 5 * SECOND);
    start_empty_hosts(&mut cluster, StoredGroup::Unlisted, false);
    rejoin_empty(&mut cluster);
    cluster.run(50 * SECOND);
    assert!(waits(&cluster), "{}", cluster.describe());
    cluster.run(20 * SECOND);
    assert!(!waits(&cluster));
    rejoin_empty(&mut cluster);
    cluster.commit_within(1, 10 * SECOND);
    // A store that is closed later is another one.
    advertise(&mut cluster, None);
    advertise(&mut cluster, Some(StoredGroup::Unlisted));
    rejoin_empty(&mut cluster);
    cluster.run(50 * SECOND);
    assert!(waits(&cluster), "{}", cluster.describe());
}

#[test]
fn grp_91_reopening_a_group_does_not_restart_the_wait_for_an_unnamed_store() {
    let founders = |_| GroupConfig { founders: Founders::Count(2), ..crate::cluster::config() };
    let mut cluster = Cluster::without(1, 3, &[1, 2], founders);
    cluster.leave(0, 5 * SECOND);
    start_empty_hosts(&mut cluster, StoredGroup::Unlisted, false);
    for _ in 0..2 {
        cluster.run(25 * SECOND);
        assert!(waits(&cluster), "{}", cluster.describe());
        rejoin_empty(&mut cluster);
    }
    cluster.commit_within(1, 20 * SECOND);
}

#[test]
fn grp_91_stores_of_other_groups_delay_nothing() {
    for stored in [StoredGroup::Id(GroupId::from("another")), StoredGroup::InZone] {
        let (mut cluster, _) = closed_store(1);
        advertise(&mut cluster, Some(stored));
        cluster.start_all([1, 2]);
        cluster.commit_within(1, 2 * SECOND);
    }
}

#[test]
fn grp_92_a_recovered_cluster_outranks_a_larger_one_that_began_later() {
    for seed in 0..size::count(4) {
        let mut cluster = Cluster::apart(seed, 4, |_| durable());
        cluster.crash_all(0..4);
        // The time of a recovery is recorded only if the clock is plausible.
        cluster.run(30 * 24 * 3_600 * SECOND);
        cluster.join(&[0, 1]);
        cluster.join(&[2, 3]);
        cluster.start_all([0, 1]);
        cluster.commit(0);
        cluster.run(SECOND);
        cluster.crash(1);
        cluster.run(10 * SECOND);
        cluster.input(0, Input::Recover { request: RequestId(1), gone: [peer(1)].into() });
        cluster.commit(0);
        cluster.start_all([2, 3]);
        cluster.commit(2);
        cluster.run(SECOND);
        assert_eq!(cluster.hosts[2].status().voters.len(), 2);
        cluster.heal();
        let stopped =
            |c: &Cluster| matches!(c.hosts[2].status().blocked, Some(Blocked::Stopped(_)));
        cluster.until("the later cluster stops", 5 * SECOND, stopped);
        cluster.commit(0);
    }
}
