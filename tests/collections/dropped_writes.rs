//! Writes whose futures are dropped after they were polled (GRP-199), and writes in several steps.

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::{
    collections::{Error, JobState, WriteBatch, best_effort, with_deadline},
    groups::GroupKey,
    proto::limits,
};

use super::{failure_scopes::SECOND, write_deadlines::Site};

/// Polls a write once, as a task does that is cancelled at once.
#[track_caller]
fn cancel(write: impl IntoFuture) {
    assert!(write.into_future().now_or_never().is_none(), "the write has ended");
}

/// Cancels a write of each kind. Each adds its number to the vector "rows".
fn cancel_each_kind(site: &Site, at: usize) {
    let (store, rows) = (&site.stores[at], site.stores[at].vec::<u8>("rows"));
    cancel(rows.push_back(1));
    cancel(with_deadline(60 * SECOND, || rows.push_back(2)));
    cancel(store.transact().then(&rows, 3));
    cancel(async {
        let mut batch = WriteBatch::new();
        let two_writes = || {
            drop(rows.push_back(4));
            rows.push_back(5)
        };
        batch.add(two_writes).await?;
        batch.finish().await
    });
}

fn rows(site: &mut Site, at: usize) -> Vec<u8> {
    site.cluster.wait(site.maps[at].insert(2, "last".into())).expect("no failure is passed on");
    site.stores[at].vec::<u8>("rows").iter().collect()
}

#[test]
fn grp_199_a_cancelled_write_takes_effect_if_the_leader_is_reachable() {
    for at in 0..3 {
        let mut site = Site::new(1);
        cancel_each_kind(&site, at);
        assert_eq!(rows(&mut site, at), [1, 2, 3, 4, 5]);
    }
}

#[test]
fn grp_199_a_cancelled_write_waits_for_no_leader_and_is_not_sent_again() {
    for (at, offline_for) in (0..3).flat_map(|at| [(at, Duration::ZERO), (at, 8 * SECOND)]) {
        let mut site = Site::new(2);
        let heal = site.cluster.isolate(site.hosts[at]);
        site.run_for(offline_for);
        cancel(site.maps[at].insert(1, "cancelled".into()));
        cancel_each_kind(&site, at);
        site.run_for(8 * SECOND);
        assert_eq!(site.overwrite_and_heal(at, heal).as_deref(), Some("newer"));
        assert_eq!(rows(&mut site, at), [0; 0], "member {at} after {offline_for:?}");
    }
}

#[test]
fn grp_199_commands_are_given_up_behind_a_full_window_too() {
    let mut site = Site::new(3);
    let groups =
        site.nodes.each_ref().map(|it| it.groups().with_key(GroupKey::from_secret("g")).join());
    for group in &groups {
        site.cluster.wait(group.execute(())).expect("a quorum");
    }
    site.cluster.wait(groups[0].admin().redundant());
    let heal = site.cluster.isolate(site.hosts[1]);
    site.run_for(8 * SECOND);
    let kept = groups[1].execute_many(vec![(); limits::COMMANDS_IN_FLIGHT as usize]);
    cancel(groups[1].execute_many([(); 3]));
    cancel(groups[1].feed(()));
    site.run_for(SECOND);
    site.cluster.world().inject(heal);
    let kept = site.cluster.wait(kept).expect("a quorum");
    assert_eq!(site.cluster.wait(groups[1].execute(())).expect("a quorum"), kept.end().next());
}

#[test]
fn grp_199_confirmations_and_writes_that_were_never_awaited_continue() {
    let mut site = Site::new(4);
    let store = site.stores[1].clone();
    let queue = site.cluster.wait(store.queue::<u8>("jobs")).expect("opened");
    site.cluster.wait(queue.push(1)).expect("a quorum");
    let mut worker = queue.worker(1).with_session_timeout(60 * SECOND);
    let job = site.cluster.wait(worker.next()).expect("a job");
    let heal = site.cluster.isolate(site.hosts[1]);
    site.run_for(8 * SECOND);
    let list = store.vec::<u8>("rows");
    drop(list.push_back(1));
    best_effort(|| list.push_back(2));
    cancel(list.push_back(3));
    cancel(store.transact().then(&list, 4).confirming(&job));
    site.run_for(SECOND);
    site.cluster.world().inject(heal);
    assert_eq!(rows(&mut site, 1), [1, 2, 4]);
}

#[test]
fn a_purge_that_fails_halfway_has_an_unknown_outcome() {
    let mut site = Site::new(5);
    let queue = site.cluster.wait(site.stores[0].queue::<u8>("jobs")).expect("opened");
    site.cluster.wait(queue.push_many(vec![0; limits::QUEUE_PAGE + 1])).expect("a quorum");
    let mut purge = with_deadline(60 * SECOND, || queue.purge(JobState::Ready));
    while queue.len() > 1 {
        cancel(&mut purge);
        site.run_for(SECOND / 5);
    }
    site.run_for(60 * SECOND);
    let result = site.cluster.wait(purge);
    assert!(matches!(result, Err(Error::Unknown(()))), "{result:?}");
}
