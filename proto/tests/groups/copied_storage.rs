//! Tests the votes of members that know that their storage is a copy.

use mosaik_group_host::disk::Contents;
use mosaik_proto::groups::{Blocked, StorageInput};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, peer},
    restarts::{durable, formed, led, settles},
};

fn start_copy(cluster: &mut Cluster, at: usize, copy: Option<Contents>) {
    cluster.hosts[at].disk.roll_back(copy);
    cluster.start(at);
    cluster.input(at, StorageInput::Copied);
}

#[test]
fn grp_93_a_copy_elects_no_leader_that_lacks_acknowledged_writes() {
    for seed in 0..size::count(12) {
        let (mut cluster, a) = led(seed, 3, |_| durable());
        let (b, c) = ((a + 1) % 3, (a + 2) % 3);
        let copy = cluster.hosts[b].disk.copy();
        cluster.partition(&[c]);
        let command = cluster.commit(a);
        cluster.crash_all([a, b]);
        cluster.heal();
        start_copy(&mut cluster, b, copy);
        // The driver detects a copy only at its first start.
        for _ in 0..2 {
            cluster.run(10 * SECOND);
            assert_eq!(cluster.leader(), None);
            let blocked = &cluster.hosts[b].status().blocked;
            assert!(
                matches!(blocked, Some(Blocked::Copied { missing, .. }) if *missing == [peer(a)])
            );
            cluster.restart_all([b]);
        }
        cluster.start(a);
        settles(&mut cluster, "the write survives", 10 * SECOND, &[command]);
    }
}

#[test]
fn grp_93_voters_that_are_all_copies_elect_and_are_then_ordinary_members() {
    for seed in 0..size::count(12) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        cluster.crash_all(0..3);
        for at in 0..3 {
            let copy = cluster.hosts[at].disk.copy();
            start_copy(&mut cluster, at, copy);
        }
        settles(&mut cluster, "a leader", 5 * SECOND, &commands);
        cluster.run(SECOND);
        cluster.crash_all(0..3);
        cluster.start_all([0, 1]);
        cluster.commit(0);
    }
}
