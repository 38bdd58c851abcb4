//! Tests that one member's faults are contained and reported as typed errors.

use mosaik::{
    groups::{Blocked, CommandError, GroupBuilder, QueryError},
    proto::limits,
    *,
};
use mosaik_testkit::{eventually_async, soon};

use crate::{
    common::{
        counter::{
            Counter, counters, fast_elections, join_with, member, new_group, online,
            online_counters, online_group, status_where, store_fault, value,
        },
        nodes, strong_read,
    },
    groups::fault_injection::{
        Blob, DiskFaults, FaultyCommand, PanickingCounter, Slow, Tally, VersionedCommand,
    },
};

/// Prepares a counter member whose store has these faults.
fn on_disk<'a>(node: &'a Network, key: GroupKey, disk: &DiskFaults) -> GroupBuilder<'a, Counter> {
    member(node, key, Counter::default()).with_log_storage(disk.store())
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_26_a_panicking_state_machine_stops_only_its_member() {
    let nodes = nodes::<3>().await;
    let others = counters(&nodes);
    let machines = [false, false, true]
        .map(|panics| PanickingCounter { panics, ..PanickingCounter::default() });
    let groups = new_group(&nodes, machines);
    online(&groups).await;
    online(&others).await;
    soon(groups[0].execute(7)).await.expect("the command commits");
    soon(groups[0].execute(PanickingCounter::PANIC_COMMAND))
        .await
        .expect("the command commits on the other members");
    // The third member reports the failure: it refuses reads and does not confirm its own commands
    // as applied.
    let broken = &groups[2];
    status_where(broken, |status| matches!(status.blocked, Some(Blocked::Fenced(_)))).await;
    let refused = soon(broken.query((), Weak)).await.expect_err("a failed member serves no reads");
    assert!(
        matches!(&refused, QueryError::Fenced((), why) if why.contains("injected panic in a command"))
    );
    assert!(!broken.is_online());
    let refused =
        soon(broken.execute(1)).await.expect_err("a failed member cannot confirm a command");
    assert!(matches!(&refused, CommandError::MachineFailed(back, why)
        if *back == [1] && why.contains("injected panic in a command")));
    // The other members keep working, and so does another group on the same nodes.
    for group in &groups[..2] {
        soon(group.when().online()).await;
        soon(group.execute(1)).await.expect("the command commits");
        assert!(*strong_read(group).await > 0);
    }
    for (i, group) in others.iter().enumerate() {
        soon(group.execute(1)).await.expect("the command commits");
        assert_eq!(strong_read(group).await, i as i64 + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_26_an_undecodable_command_stops_only_that_member() {
    let nodes = nodes::<3>().await;
    let key = GroupKey::random();
    let new =
        [0, 1].map(|at| join_with(&nodes[at], key, Tally::<VersionedCommand<false>>::default()));
    let old = join_with(&nodes[2], key, Tally::<VersionedCommand<true>>::default());
    assert_eq!(old.id(), new[0].id(), "an older version of the same program");
    online(&new).await;
    soon(old.when().online()).await;
    soon(new[0].execute(VersionedCommand(1))).await.expect("the command commits");
    soon(old.execute(VersionedCommand(2))).await.expect("the command commits");
    assert_eq!(strong_read(&old).await, 2);
    soon(new[1].execute(VersionedCommand(VersionedCommand::<false>::NEW)))
        .await
        .expect("the command commits");
    soon(old.when().offline()).await;
    let refused =
        soon(old.query((), Weak)).await.expect_err("the member could not apply a command");
    assert!(matches!(&refused, QueryError::Fenced((), why) if why.contains("cannot be decoded")));
    assert_eq!(old.committed(), 2);
    for group in &new {
        soon(group.execute(VersionedCommand(3))).await.expect("the command commits");
        assert!(*strong_read(group).await > 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_that_panics_is_an_error_of_that_query() {
    let nodes = nodes::<1>().await;
    let groups =
        new_group(&nodes, [PanickingCounter { queries: true, ..PanickingCounter::default() }]);
    let failed = soon(groups[0].query((), Weak)).await.expect_err("the query panics");
    assert!(
        matches!(&failed, QueryError::Panicked(what) if what.contains("injected panic in a query"))
    );
    assert!(
        groups[0].status().blocked.is_none() || !groups[0].is_online(),
        "a panicking query does not stop the member"
    );
}

/// A query runs between the commands of a slow batch, without waiting for the whole batch.
async fn queries_run_between_the_commands_of_a_slow_batch() {
    const MANY: usize = 100;
    let (_nodes, groups) = online_group::<Slow, 2>().await;
    groups[1].read(Slow::release);
    soon(groups[0].execute(())).await.expect("the command commits");
    let many = groups[0].execute_many([(); MANY]);
    let seen = eventually_async(async || {
        let seen = *groups[0].query((), Weak).await.expect("weak queries are local");
        (seen > 1).then_some(seen)
    })
    .await;
    groups[0].read(Slow::release);
    assert!(seen < MANY as u32, "of {MANY} commands {seen} were applied before the first answer");
    soon(many).await.expect("the command commits");
    assert_eq!(strong_read(&groups[1]).await, MANY as u32 + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_state_machine_does_not_starve_queries() {
    queries_run_between_the_commands_of_a_slow_batch().await;
}

#[tokio::test(flavor = "current_thread")]
async fn a_slow_state_machine_does_not_starve_other_tasks() {
    queries_run_between_the_commands_of_a_slow_batch().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_would_not_decode_is_refused_at_the_caller() {
    let (_nodes, groups) = online_group::<Tally<FaultyCommand>, 2>().await;
    for group in &groups {
        let refused = soon(group.execute(FaultyCommand::Undecodable))
            .await
            .expect_err("the value cannot be decoded");
        assert!(refused.is_certain());
        assert!(
            matches!(&refused, CommandError::Decoding(back, _) if *back == [FaultyCommand::Undecodable])
        );
        let refused = soon(group.execute(FaultyCommand::Unencodable))
            .await
            .expect_err("the command cannot be encoded");
        assert!(
            matches!(&refused, CommandError::Encoding(back, _) if *back == [FaultyCommand::Unencodable])
        );
        let many = [FaultyCommand::Valid, FaultyCommand::Undecodable, FaultyCommand::Valid];
        let refused = soon(group.execute_many(many)).await.expect_err("one command is invalid");
        assert_eq!(
            refused.into_commands(),
            [FaultyCommand::Undecodable, FaultyCommand::Valid],
            "the error returns the unsent commands"
        );
    }
    for group in &groups {
        soon(group.when().committed().reaches(2)).await;
        assert_eq!(strong_read(group).await, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_may_be_as_large_as_the_limit_and_not_a_byte_larger() {
    let (_nodes, groups) = online_group::<Tally<Blob>, 3>().await;
    for (i, group) in groups.iter().enumerate() {
        let most = Blob(vec![i as u8; limits::COMMAND_BYTES].into());
        assert_eq!(soon(group.execute(most)).await.expect("the command commits"), i as i32 + 1);
        let over = Blob(vec![i as u8; limits::COMMAND_BYTES + 1].into());
        match soon(group.execute(over.clone())).await {
            Err(CommandError::TooLarge(back, bytes)) => {
                assert_eq!((back, bytes), (vec![over], limits::COMMAND_BYTES + 1));
            }
            other => panic!("{other:?}"),
        }
    }
    for group in &groups {
        let weight = strong_read(group).await;
        assert_eq!(weight, 3 * limits::COMMAND_BYTES as u64);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_group_refuses_calls_and_resolves_pending_futures() {
    let (nodes, groups) = online_counters::<2>().await;
    soon(groups[0].execute(1)).await.expect("the command commits");
    let waits = groups[0].transfer(PeerId::from_bytes([9; 32]));
    let closed = groups[0].when().closed();
    let offline = groups[0].when().offline();
    soon(nodes[0].shutdown()).await;
    soon(closed).await;
    soon(offline).await;
    // Handles that are left show no leader and no peers.
    assert!(!groups[0].is_leader() && groups[0].leader().is_none());
    assert!(groups[0].bonds().is_empty() && !groups[0].status().online);
    assert!(soon(waits).await.is_err());
    let refused = soon(groups[0].execute(1)).await.expect_err("stopped");
    assert!(matches!(refused, CommandError::GroupTerminated), "{refused}");
    let refused = soon(groups[0].execute_many([1, 2])).await.expect_err("stopped");
    assert!(matches!(refused, CommandError::GroupTerminated));
    let refused = soon(groups[0].feed(1)).await.expect_err("stopped");
    assert!(matches!(refused, CommandError::GroupTerminated));
    for consistency in [Weak, Strong] {
        let refused = soon(groups[0].query((), consistency)).await.expect_err("stopped");
        assert!(matches!(refused, QueryError::GroupTerminated(())), "{refused}");
    }
    // The other member continues alone, because the first left gracefully.
    soon(groups[1].when().online()).await;
    soon(groups[1].execute(1)).await.expect("the command commits");
    assert_eq!(value(&groups[1]).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_stops_no_other_member_or_group() {
    let nodes = nodes::<3>().await;
    let others = counters(&nodes);
    let key = GroupKey::random();
    let full = DiskFaults::default();
    // The first member's disk will be full.
    let disks = [full.clone(), DiskFaults::default(), DiskFaults::default()];
    let groups = [0, 1, 2].map(|at| on_disk(&nodes[at], key, &disks[at]).join());
    online(&groups).await;
    online(&others).await;
    for group in &groups {
        soon(group.execute(1)).await.expect("the command commits");
    }
    let mut notices = groups[0].notices();
    full.fill_up();
    // Whichever member leads, acknowledged commands are committed.
    for _ in 0..3 {
        for group in &groups[1..] {
            soon(group.execute(1)).await.expect("two of three voters have disk space");
        }
    }
    let lost = soon(notices.recv()).await.expect("a notice is raised");
    assert!(matches!(lost, groups::Notice::StoreLost(_)), "{lost:?}");
    for group in &groups[1..] {
        assert_eq!(strong_read(group).await, 9);
    }
    for group in &others {
        soon(group.execute(1)).await.expect("another group of the same node");
    }
}

/// Briefly fills the disks of all members, and checks that they recover without a restart.
async fn a_disk_that_was_full_for_a_moment<const N: usize>() {
    let (nodes, key, full) = (nodes::<N>().await, GroupKey::random(), DiskFaults::default());
    let join = |node| on_disk(node, key, &full).with_consensus_config(fast_elections()).join();
    let groups: Vec<_> = nodes.iter().map(join).collect();
    online(&groups).await;
    for group in &groups {
        soon(group.execute_many([1; 5])).await.expect("the command commits");
    }
    let replica = groups[0].status().replica;
    full.fill_up();
    let waits = groups[0].execute(1);
    store_fault(&groups[0]).await;
    full.make_room();
    soon(waits).await.expect("the command commits once the disk has space");
    online(&groups).await;
    for (i, group) in groups.iter().enumerate() {
        soon(group.execute(1)).await.expect("the command commits");
        let value: i64 = *strong_read(group).await;
        assert_eq!(value, 5 * N as i64 + 2 + i as i64);
    }
    assert_eq!(groups[0].status().replica, replica, "nothing was wiped");
}

#[tokio::test(flavor = "multi_thread")]
async fn store_07_a_single_member_resumes_when_its_disk_has_space() {
    a_disk_that_was_full_for_a_moment::<1>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn store_07_all_members_resume_when_their_disks_have_space() {
    a_disk_that_was_full_for_a_moment::<3>().await;
}

/// STORE-07: a custom store that fails to open is retried until it opens.
#[tokio::test(flavor = "multi_thread")]
async fn store_07_a_store_that_could_not_be_opened_is_opened_later() {
    let ([node], full) = (nodes::<1>().await, DiskFaults::default());
    full.refuse_loads(true);
    let group = on_disk(&node, GroupKey::random(), &full).join();
    store_fault(&group).await;
    assert!(soon(group.execute(1)).await.is_err(), "the command fails immediately");
    full.refuse_loads(false);
    soon(group.when().online()).await;
    assert_eq!(soon(group.execute(1)).await.expect("the command commits"), 1);
}
