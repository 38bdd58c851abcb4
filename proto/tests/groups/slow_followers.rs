//! A follower whose state machine is slower than the writes.

use mosaik_proto::{
    groups::{GroupConfig, Input},
    limits,
    raft::LogIndex,
};

use crate::{
    SECOND,
    cluster::{Cluster, config},
};

const COMMAND_BYTES: usize = 2 << 20;
/// The commands that fill a log.
const FULL: u64 = limits::LOG_BYTES / COMMAND_BYTES as u64;

/// The cases run one after the other, because each fills a log.
#[test]
fn grp_142_a_slow_follower_keeps_a_bounded_log_and_catches_up() {
    let diskless = GroupConfig { snapshots: true, ..config() };
    assert!(!outpace_a_follower(2, &diskless), "the quorum waits for a voter that it needs");
    assert!(outpace_a_follower(2, &GroupConfig { max_voters: 1, ..diskless.clone() }));
    assert!(outpace_a_follower(3, &GroupConfig { durable: true, ..diskless }));
}

#[test]
fn grp_161_a_failed_member_takes_entries_only_while_the_quorum_needs_it() {
    for durable in [false, true] {
        let mut cluster =
            Cluster::elected(1, 3, |_| GroupConfig { snapshots: true, durable, ..config() });
        let leader = cluster.leader().unwrap();
        let failed = (leader + 1) % 3;
        cluster.commit(leader);
        cluster.run(SECOND);
        cluster.input(failed, Input::MachineFailed { at: LogIndex(3), what: "a panic".into() });
        let padding = vec![0; COMMAND_BYTES];
        for _ in 0..10 {
            let command = cluster.execute_padded(leader, 1, &padding);
            cluster.until("it is committed", 5 * SECOND, |c| c.committed(leader, command));
        }
        cluster.run(7 * SECOND);
        assert!(cluster.hosts[failed].log.index().0 <= 4);

        cluster.crash((leader + 2) % 3);
        cluster.commit_within(leader, 20 * SECOND);
    }
}

/// Returns true if the writes went on without the follower, so that it needed a snapshot.
fn outpace_a_follower(hosts: usize, config: &GroupConfig) -> bool {
    let mut cluster = Cluster::elected(1, hosts, |_| config.clone());
    let leader = cluster.leader().unwrap();
    let slow = (leader + 1) % hosts;
    cluster.commit(leader);
    cluster.run(SECOND);
    cluster.hosts[slow].slow = 10 * SECOND;
    let padding = vec![0; COMMAND_BYTES];
    for _ in 0..FULL + 32 {
        let command = cluster.execute_padded(leader, 1, &padding);
        cluster.until("it is committed", 25 * SECOND, |c| c.committed(leader, command));
        let host = &cluster.hosts[slow];
        let waiting = host.log.index().0.saturating_sub(host.dispatched().0);
        assert!(waiting <= FULL + 4, "{waiting} commands wait");
    }
    cluster.hosts[slow].slow = SECOND / 100;
    cluster.until("it has caught up", 60 * SECOND, Cluster::is_even);
    cluster.commit(slow);
    cluster.hosts[slow].machine.installed > 0
}
