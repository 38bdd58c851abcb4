//! The readiness of a node.

use std::time::Duration;

use mosaik_proto::{
    groups::Blocked,
    ids::GroupId,
    internal::readiness::{
        FoundersWait, Group, GroupReason, GroupState, Groups, Node, NodeReason, Phase,
    },
    limits::OPEN_GRACE,
    time::UnixMillis,
};
use mosaik_testkit::seeds;

/// Returns the groups of a node that is alone, at its first start.
const fn first_start(open: Vec<Group>) -> Groups {
    Groups { open, unopened: Vec::new(), age: Duration::ZERO, restarted: None, has_peers: false }
}

const fn group(state: GroupState) -> Group {
    let was_online = matches!(state, GroupState::Online);
    Group { state, was_online, has_commands: false, has_bonds: false }
}

const fn offline(blocked: Option<Blocked>) -> Group {
    group(GroupState::Offline { blocked, founders_wait: None })
}

/// Returns a group that was created at the time 100, and lacks only its founders.
const fn founding(follows_deletion: bool) -> Group {
    let founders_wait = Some(FoundersWait { follows_deletion, created: Some(UnixMillis(100)) });
    group(GroupState::Offline { blocked: Some(Blocked::Founders), founders_wait })
}

#[test]
fn a_shutdown_precedes_a_lock_conflict_and_that_a_stall() {
    let reason = |phase, conflict: Option<&str>, is_stalled| {
        Node { phase, lock_conflict: conflict.map(str::to_owned), is_stalled }.reason()
    };
    assert_eq!(reason(Phase::Stopped, Some("in use"), true), Some(NodeReason::Stopped));
    assert_eq!(reason(Phase::Stopping, Some("in use"), true), Some(NodeReason::Stopping));
    let conflict = NodeReason::LockConflict("in use".into());
    assert_eq!(reason(Phase::Running, Some("in use"), true), Some(conflict));
    assert_eq!(reason(Phase::Running, None, true), Some(NodeReason::Stalled));
    assert_eq!(reason(Phase::Running, None, false), None);
}

#[test]
fn a_store_that_the_program_has_not_opened_counts_for_a_while() {
    let id = GroupId::from("stored");
    let groups = |age| Groups { unopened: vec![id], age, ..first_start(vec![offline(None)]) };
    let catching_up = GroupReason::Offline(0, Blocked::CatchingUp);
    let early = groups(OPEN_GRACE - Duration::from_millis(1)).reasons();
    assert_eq!(early, [GroupReason::Unopened(id), catching_up.clone()]);
    assert_eq!(groups(OPEN_GRACE).reasons(), [catching_up]);
}

#[test]
fn grp_126_founders_are_awaited_only_at_the_first_start_of_a_service() {
    let is_ready = |groups: Groups| groups.reasons().is_empty();
    assert!(!is_ready(first_start(vec![founding(false)])));
    assert!(is_ready(first_start(vec![founding(true)])));

    let beside = |other| is_ready(first_start(vec![founding(false), other]));
    assert!(!beside(group(GroupState::Online)));
    assert!(beside(Group { has_commands: true, ..group(GroupState::Online) }));
    assert!(beside(Group { has_bonds: true, ..group(GroupState::Online) }));
    assert!(!beside(Group { has_commands: true, ..group(GroupState::Closed) }));

    let after_restart = |at, has_peers| {
        let restarted = Some(UnixMillis(at));
        is_ready(Groups { restarted, has_peers, ..first_start(vec![founding(false)]) })
    };
    assert!(after_restart(100, true));
    assert!(!after_restart(101, true));
    assert!(!after_restart(100, false));
}

#[test]
fn grp_126_nothing_excuses_a_group_that_lacks_more_than_its_founders() {
    let harmless = [
        Group { has_commands: true, ..group(GroupState::Online) },
        group(GroupState::Closed),
        offline(Some(Blocked::Leaving)),
        founding(true),
    ];
    for seed in seeds::sweep(0..100, 10_000) {
        let mut rng = seeds::rng(seed);
        let mut groups = first_start(Vec::new());
        groups.age = Duration::from_secs(rng.below(120));
        groups.restarted = rng.chance(500_000).then(|| UnixMillis(rng.below(200)));
        groups.has_peers = rng.chance(500_000);
        let mut expected = Vec::new();
        for position in 0..rng.below(6) as usize {
            if let Some(group) = harmless.get(rng.below(5) as usize) {
                groups.open.push(group.clone());
            } else {
                // A stall leaves the last report online.
                let was_online = rng.chance(500_000);
                groups.open.push(Group { was_online, ..offline(Some(Blocked::NoLeader)) });
                expected.push(GroupReason::Offline(position, Blocked::NoLeader));
            }
        }
        assert_eq!(groups.reasons(), expected);
    }
}
