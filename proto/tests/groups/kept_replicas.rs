//! Situations in which a member must not discard its replica.

use mosaik_proto::{
    groups::{Blocked, GroupConfig, Input, OperatorError},
    ids::RequestId,
};

use crate::{
    SECOND,
    cluster::{Cluster, config, peer},
    restarts::{durable, formed, holds_all},
};

const REQUEST: RequestId = RequestId(1);

/// Host 2 is cut off and recovered, while the others commit the returned command.
fn mistaken_recovery() -> (Cluster, u64) {
    let (mut cluster, _) = formed(1, 3, |_| durable());
    cluster.partition(&[2]);
    cluster.run(5 * SECOND);
    cluster.input(2, Input::Recover { request: REQUEST, gone: [peer(0), peer(1)].into() });
    let command = cluster.commit(0);
    cluster.run(SECOND);
    (cluster, command)
}

/// Checks that a member has kept a command, and that it rejoins once it does what its status says.
fn keeps_until_it_yields(cluster: &mut Cluster, at: usize, command: u64) {
    cluster.run(90 * SECOND);
    assert!(cluster.hosts[at].machine.commands().contains(&command));
    let Some(Blocked::OtherCluster { lineage, .. }) = cluster.hosts[at].status().blocked else {
        panic!("{}", cluster.describe());
    };
    cluster.input(at, Input::Yield { request: REQUEST, to: lineage });
    assert_eq!(cluster.replies(at), [(REQUEST, Ok(()))]);
    cluster.until("it has joined", 10 * SECOND, Cluster::is_converged);
}

#[test]
fn grp_10_learners_that_are_cut_off_keep_their_replicas() {
    let mut cluster = Cluster::elected(1, 7, |_| GroupConfig { max_voters: 3, ..config() });
    let command = cluster.commit(0);
    cluster.run(SECOND);
    let learners: Vec<_> = (0..7).filter(|at| !cluster.is_voter(*at)).collect();
    cluster.partition(&learners);
    cluster.restart_all([learners[0]]);
    cluster.run(100 * SECOND);
    for at in &learners[1..] {
        assert_eq!(cluster.hosts[*at].machine.commands(), [command]);
        assert!(matches!(cluster.hosts[*at].status().blocked, Some(Blocked::HistoryAway { .. })));
    }
    assert_eq!(cluster.hosts[learners[0]].lineage(), None);
    cluster.heal();
    cluster.commit(learners[0]);
    cluster.run(SECOND);
    holds_all(&cluster, &[command]);
}

#[test]
fn grp_15_the_winner_of_a_split_brain_keeps_its_writes_through_elections() {
    let (mut cluster, command) = mistaken_recovery();
    cluster.heal();
    for at in [0, 1, 0, 1] {
        cluster.run(5 * SECOND);
        cluster.restart_all([at]);
    }
    cluster.commit(0);
    cluster.run(SECOND);
    assert!((0..2).all(|at| cluster.hosts[at].machine.commands().contains(&command)));
}

#[test]
fn grp_15_a_voter_keeps_the_writes_that_a_recovery_lacks() {
    let (mut cluster, command) = mistaken_recovery();
    cluster.crash(1);
    cluster.run(5 * SECOND);
    cluster.heal();
    keeps_until_it_yields(&mut cluster, 0, command);
}

#[test]
fn grp_18_neither_side_is_wiped_when_older_copies_have_elected_a_leader() {
    let (mut cluster, _) = formed(1, 3, |_| durable());
    let copies = [0, 1].map(|at| cluster.hosts[at].disk.copy());
    cluster.restart_all(0..3);
    let original = cluster.commit(2);
    cluster.run(SECOND);
    cluster.partition(&[2]);
    cluster.crash_all([0, 1]);
    for (at, copy) in copies.into_iter().enumerate() {
        cluster.restart_from(at, copy);
    }
    let later = cluster.commit(0);
    cluster.heal();
    keeps_until_it_yields(&mut cluster, 2, original);
    holds_all(&cluster, &[later]);
}

#[test]
fn grp_17_a_repeated_recovery_is_refused_before_the_fork_has_a_leader() {
    let (mut cluster, _) = formed(1, 2, |_| durable());
    cluster.crash(1);
    cluster.run(5 * SECOND);
    for gone in [vec![peer(1)], Vec::new()] {
        cluster.input(0, Input::Recover { request: REQUEST, gone: gone.into_iter().collect() });
    }
    cluster.run(SECOND);
    let expected = [Err(OperatorError::NothingToRecover), Ok(())];
    assert_eq!(cluster.replies(0), expected.map(|result| (REQUEST, result)));
}

#[test]
fn grp_17_a_recovery_succeeds_only_once_a_crash_would_keep_it() {
    let (mut cluster, _) = formed(1, 2, |_| durable());
    cluster.crash(1);
    cluster.run(5 * SECOND);
    cluster.hosts[0].disk.is_hung = true;
    cluster.input(0, Input::Recover { request: REQUEST, gone: [peer(1)].into() });
    cluster.run(SECOND);
    assert_eq!(cluster.replies(0), []);
    cluster.hosts[0].disk.is_hung = false;
    cluster.until("a reply", SECOND, |c| c.replies(0) == [(REQUEST, Ok(()))]);
    cluster.crash(0);
    cluster.start(0);
    cluster.commit(0);
}

#[test]
fn grp_14_a_second_mistaken_recovery_loses_as_the_first_did() {
    let (mut cluster, _) = formed(1, 3, |_| durable());
    let to = cluster.hosts[0].lineage().unwrap();
    for _ in 0..2 {
        cluster.partition(&[2]);
        cluster.run(5 * SECOND);
        cluster.input(2, Input::Recover { request: REQUEST, gone: [peer(0), peer(1)].into() });
        cluster.commit(0);
        cluster.heal();
        cluster.run(5 * SECOND);
        assert_eq!(cluster.hosts[2].status().blocked, Some(Blocked::Stopped(to)));
        cluster.input(2, Input::Yield { request: REQUEST, to });
        cluster.until("one cluster", 5 * SECOND, Cluster::is_settled);
        cluster.run(SECOND);
    }
}
