//! Deleting a group: who may do it, and when it is refused. `tests/collections/deletion` has the rest.

use mosaik_proto::{
    discovery::{Abilities, StoredGroup},
    groups::{Blocked, DeletionInput, GroupConfig, GroupKey, OperatorError, Tombstone},
    ids::{RequestId, UniqueId},
    internal::abilities::BUILT_IN,
    raft::Lineage,
    streams::Predicate,
};
use mosaik_testkit::peers::{clock, edited};

use crate::{
    SECOND,
    cluster::{Cluster, config, group, peer},
};

impl Cluster {
    fn deletion(&mut self, at: usize, input: DeletionInput) {
        self.input(at, input);
    }

    fn ask(
        &mut self,
        at: usize,
        input: fn(RequestId) -> DeletionInput,
    ) -> Result<(), OperatorError> {
        self.hosts[at].replies.clear();
        self.deletion(at, input(RequestId(1)));
        self.until("a reply", 60 * SECOND, |cluster| !cluster.replies(at).is_empty());
        self.replies(at)[0].1.clone()
    }
}

fn three(config: impl Fn(usize) -> GroupConfig) -> Cluster {
    let mut cluster = Cluster::elected(1, 3, config);
    cluster.commit(0);
    cluster.until("three voters", 5 * SECOND, Cluster::is_full);
    cluster
}

#[test]
fn grp_114_deletion_is_refused_while_a_member_is_too_old() {
    let mut cluster = three(|_| GroupConfig { durable: true, ..config() });
    cluster.set_abilities(2, Abilities::OURS);
    for input in [DeletionInput::Delete, DeletionInput::Check] {
        assert_eq!(cluster.ask(0, input), Err(OperatorError::Outdated(peer(2))));
    }
    cluster.crash(2);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.ask(0, DeletionInput::Delete), Err(OperatorError::Outdated(peer(2))));
    cluster.commit(0);
    cluster.start(2);
    cluster.set_abilities(2, BUILT_IN);
    cluster.until("the member is back", 5 * SECOND, Cluster::is_even);
    assert_eq!(cluster.ask(0, DeletionInput::Delete), Ok(()));
    cluster.until("all close", SECOND, |cluster| cluster.hosts.iter().all(|host| host.closed));
}

#[test]
fn grp_114_deletion_is_refused_in_a_split_brain() {
    let mut cluster = Cluster::rivals(1, 2, |_| GroupConfig { durable: true, ..config() });
    (0..2).for_each(|at| _ = cluster.commit(at));
    cluster.heal();
    cluster.run(5 * SECOND);
    for at in 0..2 {
        assert_eq!(cluster.ask(at, DeletionInput::Delete), Err(OperatorError::SplitBrain));
    }
}

/// Returns members whose records stay older than a deletion, as in a zone.
fn three_with_old_records() -> Cluster {
    let mut cluster = three(|_| config());
    cluster.hosts.iter_mut().for_each(|host| host.has_fixed_record = true);
    cluster
}

#[test]
fn grp_119_a_peer_with_an_old_record_is_awaited_briefly_if_it_is_connected() {
    let mut cluster = three_with_old_records();
    cluster.run(SECOND);
    assert_eq!(cluster.ask(0, DeletionInput::Delete), Ok(()));
    cluster.until("all close", SECOND, |cluster| cluster.hosts.iter().all(|host| host.closed));
    cluster.again(0);
    cluster.run(SECOND);
    let blocked = &cluster.hosts[0].status().blocked;
    assert!(matches!(blocked, Some(Blocked::AwaitingMembers(_))), "{blocked:?}");
    cluster.commit_within(0, 10 * SECOND);
}

#[test]
fn grp_119_the_unnamed_store_of_a_peer_with_an_old_record_is_awaited_if_it_is_connected() {
    for is_connected in [true, false] {
        let mut cluster = three_with_old_records();
        let entry = edited(&mut cluster.hosts[1].entry, |draft| {
            draft.set_stored_groups(Some(StoredGroup::Unlisted));
        });
        cluster.know(1, &entry);
        cluster.run(SECOND);
        assert_eq!(cluster.ask(0, DeletionInput::Delete), Ok(()));
        cluster.until("all close", SECOND, |cluster| cluster.hosts.iter().all(|host| host.closed));
        if !is_connected {
            cluster.partition(&[1]);
        }
        cluster.again(0);
        cluster.run(10 * SECOND);
        let blocked = &cluster.hosts[0].status().blocked;
        let waits = matches!(blocked, Some(Blocked::AwaitingStores { .. }));
        assert_eq!(waits, is_connected, "{blocked:?}");
    }
}

#[test]
fn grp_118_a_claim_needs_the_key_the_lineage_and_an_admitted_sender() {
    let mut cluster = three(|_| config());
    let key = GroupKey::new(config().secret).group_of(&UniqueId::zero());
    let lineage = cluster.hosts[0].lineage().unwrap();
    // GRP-130: a replica that was written after the deletion would stay.
    let after_the_writes = clock(cluster.now).wall;
    let claim = |key, lineage| Tombstone::new(key, [group(); 2], lineage, after_the_writes).claim();
    cluster.deletion(0, DeletionInput::Claim(peer(1), claim(group(), lineage)));
    cluster.deletion(0, DeletionInput::Claim(peer(1), claim(key, Lineage([9; 16]))));
    assert!(!cluster.hosts[0].closed);
    cluster.deletion(0, DeletionInput::Claim(peer(1), claim(key, lineage)));
    assert!(cluster.hosts[0].closed);

    let require = || Predicate::new(|info| info.id() != peer(1));
    let mut cluster = Cluster::apart(1, 2, |_| GroupConfig { require: require(), ..config() });
    cluster.heal();
    cluster.until("a leader", 10 * SECOND, |cluster| cluster.hosts[0].leads());
    let lineage = cluster.hosts[0].lineage().unwrap();
    cluster.deletion(0, DeletionInput::Claim(peer(1), claim(key, lineage)));
    assert!(!cluster.hosts[0].closed);
}

#[test]
fn col_15_a_log_with_deletions_is_not_replicated_to_a_member_without_the_ability() {
    let mut cluster = three(|_| config());
    let leader = cluster.leader().unwrap();
    let old = (leader + 1) % 3;
    cluster.set_abilities(old, Abilities::OURS);
    (0..3).filter(|at| *at != old).for_each(|at| cluster.deletion(at, DeletionInput::Require));
    cluster.run(SECOND);
    let before = cluster.hosts[old].log;
    cluster.commit(leader);
    cluster.run(SECOND);
    assert_eq!(cluster.hosts[old].log, before);
}
