//! One voter has a smaller volume than the others, whose writes must not fill it.

use mosaik::groups::StoreFault;

use super::*;
use crate::collections::closed::listed_groups;

/// The small volume holds a snapshot of about ten values.
const SMALL: usize = 2 * MB;

/// A server with the map open.
struct Voter {
    host: HostId,
    node: Network,
    map: Map<u32, Bytes>,
    volume: Volume,
}

impl Voter {
    fn leads(&self) -> bool {
        self.map.admin().status().leader == Some(self.node.local().id())
    }

    fn is_durable(&self) -> bool {
        let status = self.map.admin().status();
        status.durable >= status.committed
    }

    /// Asserts that `mosaik groups` gives this explanation.
    #[track_caller]
    fn assert_explains(&self, nodes: &mut Cluster, expected: &str) {
        let group = listed_groups(nodes, self.host).remove(0);
        let why = group.blocked.or(group.warning);
        assert!(why.as_ref().is_some_and(|why| why.contains(expected)), "{why:?}");
    }

    /// Cuts the power, and opens the map again.
    fn restart(&mut self, nodes: &mut Cluster) {
        nodes.crash(self.host);
        self.node = nodes.start(self.host);
        self.map = open(&self.node);
    }
}

/// Returns three voters. The first has a small volume, and leads if `small_leads` is true.
fn voters(small_leads: bool) -> (Cluster, [Voter; 3]) {
    let mut nodes = modelled(7);
    let mut voters = [(); 3].map(|()| {
        let (host, node, volume) = start_host(&mut nodes, 1_000 * MB);
        Voter { host, map: open(&node), node, volume }
    });
    nodes.wait(voters[0].map.when().online());
    nodes.wait(voters[0].map.insert(0, value(1))).expect("committed");
    voters.iter().for_each(|voter| nodes.wait(voter.map.admin().redundant()));
    let leader = voters.iter().position(Voter::leads).expect("a leader");
    voters.swap(leader, usize::from(!small_leads));
    voters[0].volume.set_free(SMALL);
    // The store measures its room when it is written to.
    nodes.wait(voters[0].map.insert(0, value(1))).expect("committed");
    pass(&mut nodes, 3);
    (nodes, voters)
}

fn write(nodes: &mut Cluster, writer: &Voter, count: u32) {
    for key in 0..count {
        nodes.wait(writer.map.insert(key, value(100 * KB))).expect("the others have room");
    }
    pass(nodes, 10);
}

/// GRP-135, RAFT-37
#[test]
fn it_serves_a_backlog_from_memory_and_is_redundant_again_afterwards() {
    for small_leads in [false, true] {
        let (mut nodes, [mut small, large, _third]) = voters(small_leads);
        write(&mut nodes, &large, 50);
        assert!(small.map.is_online() && small.map.len() == 50, "{:?}", small.map.admin().status());
        assert!(!small.leads() && !small.is_durable());
        assert_eq!(large.map.admin().status().tolerates, 0);
        small.assert_explains(&mut nodes, "has no room for new entries");

        (3..50).for_each(|key| _ = nodes.wait(small.map.remove(&key)).expect("removed"));
        nodes.wait(large.map.admin().redundant());
        assert!(small.is_durable());
        assert_eq!(listed_groups(&mut nodes, small.host)[0].warning, None);
        nodes.isolate(small.host);
        pass(&mut nodes, 3);
        small.restart(&mut nodes);
        nodes.wait(small.map.when().loaded());
        assert_eq!(small.map.len(), 3, "its own disk has the data");
    }
}

/// GRP-135: the backlog is larger than what a member keeps in memory.
#[test]
fn it_fetches_a_snapshot_once_that_fits() {
    let (mut nodes, [small, large, _third]) = voters(false);
    for key in 0..90 {
        nodes.wait(large.map.insert(key, value(MB))).expect("the others have room");
    }
    pass(&mut nodes, 10);
    assert!(!small.map.is_online() && small.map.len() < 90, "{} entries", small.map.len());
    small.assert_explains(&mut nodes, "no space left");
    nodes.wait(large.map.clear()).expect("cleared");
    pass(&mut nodes, 200);
    nodes.wait(large.map.admin().redundant());
    assert_eq!(small.map.version(), large.map.version());
}

/// GRP-135: the voter has applied all that it was sent, so no entry shows that it is needed.
#[test]
fn it_stores_a_full_backlog_when_the_quorum_needs_it() {
    let (mut nodes, [small, large, third]) = voters(false);
    small.volume.set_free(170 * MB);
    let mut key = 0;
    while small.map.len() + 1 >= large.map.len() {
        nodes.wait(large.map.insert(key, value(2 * MB))).expect("the others have room");
        nodes.pass(Duration::from_millis(100));
        key += 1;
    }
    nodes.crash(third.host);
    pass(&mut nodes, 15);
    nodes.wait(large.map.remove(&0)).expect("two voters store it");
}

/// GRP-135: the room and the live size are reported in steps that are larger than these writes.
#[test]
fn small_writes_do_not_take_the_room_of_its_snapshot() {
    let (mut nodes, [small, large, _third]) = voters(false);
    small.volume.set_free(24 * MB);
    write(&mut nodes, &large, 95);
    assert!(small.is_durable());
    for key in 100..1_600 {
        nodes.wait(large.map.insert(key, value(4 * KB))).expect("the others have room");
    }
    assert!(!small.is_durable() && small.volume.used() < 17 * MB, "{}", small.volume.used());
}

/// RAFT-37
#[test]
fn it_catches_up_after_a_crash() {
    let (mut nodes, [mut small, large, _third]) = voters(false);
    write(&mut nodes, &large, 30);
    small.restart(&mut nodes);
    nodes.wait(small.map.when().online());
    assert_eq!(small.map.len(), 30);
    nodes.wait(large.map.clear()).expect("cleared");
    nodes.wait(large.map.admin().redundant());
}

/// GRP-135: the entries fit, although they leave no room for a snapshot.
#[test]
fn it_stores_its_backlog_when_the_quorum_needs_it() {
    let (mut nodes, [small, large, third]) = voters(false);
    write(&mut nodes, &large, 12);
    assert!(!small.is_durable());
    nodes.crash(third.host);
    pass(&mut nodes, 10);
    nodes.wait(large.map.remove(&0)).expect("two voters store it");
    assert!(small.is_durable());
}

/// GRP-135
#[test]
fn it_reports_a_backlog_that_is_needed_and_does_not_fit() {
    let (mut nodes, [small, large, third]) = voters(false);
    write(&mut nodes, &large, 50);
    nodes.crash(third.host);
    let removal = large.map.remove(&0);
    pass(&mut nodes, 10);
    let blocked = small.map.admin().status().blocked.clone();
    let is_full = |why: &str| why.contains("no space left");
    assert!(
        matches!(&blocked, Some(Blocked::StoreFailed(StoreFault::Failed(why))) if is_full(why)),
        "{blocked:?}"
    );
    large.assert_explains(&mut nodes, "writes are waiting, and only 1 of 3 voters are healthy");
    small.volume.set_free(20 * MB);
    nodes.wait(removal).expect("two voters store it");
    nodes.wait(small.map.when().online());
    nodes.wait_until(|| small.is_durable() && small.map.len() == 49);
}

/// GRP-135
#[test]
fn a_new_leader_says_why_it_cannot_commit() {
    let (mut nodes, [_small, leader, large]) = voters(false);
    write(&mut nodes, &leader, 50);
    nodes.crash(leader.host);
    pass(&mut nodes, 15);
    large.assert_explains(&mut nodes, "elected leader, but no quorum");
}

/// GRP-135, STORE-24
#[test]
fn its_backup_is_not_confirmed_while_it_lacks_entries() {
    let (mut nodes, [small, large, _third]) = voters(false);
    let unconfirmed = |nodes: &mut Cluster, file: &'static str| {
        let node = small.node.clone();
        let saved = nodes.world().run_on(small.host, async move { node.backup(file).await });
        saved.expect("the process ends").expect("saved").unconfirmed.len()
    };
    write(&mut nodes, &large, 50);
    assert_eq!(unconfirmed(&mut nodes, "/backup/first"), 1);
    small.volume.set_free(20 * MB);
    pass(&mut nodes, 3);
    assert_eq!(unconfirmed(&mut nodes, "/backup/second"), 0);
}

/// GRP-113: the room of a voter that is down is of no use.
#[test]
fn it_limits_the_writes_while_the_quorum_needs_it() {
    let (mut nodes, [small, large, third]) = voters(false);
    nodes.crash(third.host);
    pass(&mut nodes, 10);
    let count = fill(&mut nodes, |key| large.map.insert(key, value(50 * KB)));
    assert!(count > 8 && small.map.is_online(), "{count} entries");
    small.assert_explains(&mut nodes, "this member's disk");
    nodes.wait(large.map.clear()).expect("cleared");
    pass(&mut nodes, 3);
    nodes.wait(large.map.insert(0, value(50 * KB))).expect("there is room again");
}
