//! Batches and best-effort writes (COL-40 to COL-42, GRP-156).

use futures::FutureExt as _;
use mosaik::{
    Bytes,
    collections::{BatchError, Error, Map, WriteBatch, best_effort, eventual},
    proto::limits,
};
use mosaik_sim::Role;

use super::failure_scopes::{SECOND, assert_reported, server};
use crate::common::simulated_nodes::{Nodes as _, modelled};

#[test]
fn col_40_a_batch_writes_in_order_to_collections_and_groups() -> Result<(), BatchError> {
    let (mut cluster, network, store) = server();
    let rows = store.vec::<u8>("rows");
    let notes = eventual::Vec::<u8>::new(&network, "notes");
    let group = network.groups().with_key(mosaik::GroupKey::from_secret("plain")).join();
    let first = cluster.wait(group.execute(())).expect("committed");
    cluster.wait(async {
        let mut batch = WriteBatch::new();
        for row in 0..100 {
            batch.add(|| rows.push_back(row)).await?;
            batch.add(|| notes.push_back(row)).await?;
            batch.add(|| group.execute(())).await?;
        }
        batch.add(|| store.transact().then(&rows, 100)).await?;
        batch.finish().await
    })?;
    assert!(rows.iter().eq(0..=100) && notes.iter().eq(0..100));
    assert_eq!(group.committed().0, first.0 + 100);
    Ok(())
}

#[test]
fn col_40_a_batch_stops_at_a_failure_and_lists_all() {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    let mut batch = WriteBatch::new();
    for index in [0, 9, 1, 9, 2] {
        cluster.wait(batch.add(|| rows.insert(index, 0))).expect("none has ended");
    }
    cluster.pass(SECOND);
    cluster.wait(rows.push_back(0)).expect("only the batch reports its failures");
    let refused = cluster.wait(batch.add(|| rows.push_back(0)));
    for result in [refused, cluster.wait(batch.finish())] {
        let error = result.expect_err("two writes have failed");
        assert!(matches!(
            error.failures(),
            [(1, Error::OutOfRange(())), (3, Error::OutOfRange(()))]
        ));
        assert_eq!((error.started(), rows.len()), (5, 4));
    }
}

#[test]
fn col_40_a_batch_reports_a_write_that_its_closure_has_dropped() {
    let (mut cluster, network, store) = server();
    let rows = store.vec::<u8>("rows");
    let other = mosaik::collections::Vec::<u8>::new(&network, "other");
    let notes = eventual::Vec::<u8>::new(&network, "notes");
    let values = store.vec::<serde_json::Value>("values");
    let mut check = |dropped: &dyn Fn(), succeeds: bool| {
        for is_first in [true, false] {
            let mut batch = WriteBatch::new();
            let both = || {
                let before = (!is_first).then(|| rows.push_back(0));
                dropped();
                before.unwrap_or_else(|| rows.push_back(0))
            };
            cluster.wait(batch.add(both)).expect("the first write");
            assert_eq!(cluster.wait(batch.finish()).is_ok(), succeeds);
        }
    };
    for index in [99, 0] {
        check(&|| drop(rows.insert(index, 0)), index == 0);
        check(&|| drop(other.insert(index, 0)), index == 0);
    }
    check(&|| drop(notes.insert(99, 0)), false);
    check(&|| drop(notes.insert(0, 0)), true);
    check(&|| drop(values.push_back(true.into())), false);
    check(&|| best_effort(|| rows.insert(99, 0)), true);
}

#[test]
fn col_40_no_write_overtakes_one_with_several_steps() -> Result<(), BatchError> {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    let queue = cluster.wait(store.queue::<u8>("jobs")).expect("opened");
    cluster.wait(async {
        let mut batch = WriteBatch::new();
        batch.add(|| queue.push(0)).await?;
        batch.add(|| queue.purge(None)).await?;
        batch.add(|| queue.push(1)).await?;
        for row in [0, 2, 4] {
            let rows = rows.clone();
            let steps = async move {
                rows.push_back(row).await?;
                rows.push_back(row + 1).await
            };
            batch.add(|| steps).await?;
        }
        batch.finish().await
    })?;
    assert_eq!(cluster.wait(queue.purge(None)).expect("committed"), 1);
    assert!(rows.iter().eq(0..6));
    Ok(())
}

#[test]
fn col_41_ordinary_writes_are_pipelined() {
    let (mut cluster, network, store) = server();
    let rows = store.vec::<u8>("rows");
    let map = store.map::<u8, u8>("map");
    let notes = eventual::Vec::<u8>::new(&network, "notes");
    let queue = cluster.wait(store.queue::<u8>("jobs")).expect("opened");
    let log = cluster.wait(store.log::<u8>("events")).expect("opened");
    let group = network.groups().with_key(mosaik::GroupKey::from_secret("plain")).join();
    let mut batch = WriteBatch::new();
    let adding = async {
        batch.add(|| store.transact().then(&rows, 0)).await?;
        batch.add(|| map.transact()).await?;
        batch.add(|| map.remove_many([0])).await?;
        batch.add(|| rows.extend([0; 0])).await?;
        batch.add(|| notes.push_back(0)).await?;
        batch.add(|| queue.push(0)).await?;
        batch.add(|| log.append(0)).await?;
        batch.add(|| group.execute(())).await?;
        batch.add(|| rows.push_back(0)).await
    };
    adding.now_or_never().expect("no write waits for another").expect("none has failed");
}

#[test]
fn col_41_a_batch_waits_while_too_much_is_pending() {
    for (bytes, window) in
        [(0, limits::COMMANDS_IN_FLIGHT), (1 << 20, limits::COMMANDS_BYTES >> 20)]
    {
        let (_cluster, _network, store) = server();
        let cell = store.cell::<Bytes>("blob");
        let blob = Bytes::from(vec![0; bytes]);
        let mut batch = WriteBatch::new();
        let is_started = |_: &u64| batch.add(|| cell.write(blob.clone())).now_or_never().is_some();
        assert_eq!((0..2 * window).take_while(is_started).count() as u64, window);
    }
}

#[test]
fn col_41_a_batch_may_be_larger_than_the_memory_limit() -> Result<(), BatchError> {
    let mut cluster = modelled(1);
    let host = cluster.add_node(Role::Server, |builder| builder.with_memory_limit(2 << 20));
    let network = cluster.start(host);
    let map = Map::<u8, Bytes>::new(&network, "blobs");
    let cache = eventual::Map::<u8, Bytes>::new(&network, "cache");
    cluster.wait(map.when().online());
    cluster.wait(async {
        let mut batch = WriteBatch::new();
        for round in 0..150 {
            batch.add(|| map.insert(round % 4, vec![round; 20_000].into())).await?;
        }
        for round in 0..150 {
            batch.add(|| cache.insert(round % 4, vec![round; 20_000].into())).await?;
        }
        batch.finish().await
    })
}

#[test]
fn col_42_a_best_effort_write_is_reported_to_nobody() {
    let (mut cluster, network, store) = server();
    let rows = store.vec::<u8>("rows");
    let notes = eventual::Vec::<u8>::new(&network, "notes");
    for index in [9, 0] {
        best_effort(|| rows.insert(index, 1));
        best_effort(|| notes.insert(index, 1));
    }
    cluster.wait(rows.push_back(2)).expect("committed");
    cluster.wait(notes.push_back(2)).expect("applied");
    assert!(rows.iter().eq([1, 2]) && notes.iter().eq([1, 2]));
}

#[test]
fn grp_156_explicit_and_internal_writes_leave_a_report_to_the_loader() {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    drop(rows.insert(9, 0));
    cluster.pass(SECOND);
    best_effort(|| rows.push_back(1));
    let mut batch = WriteBatch::new();
    cluster.wait(batch.add(|| rows.push_back(2))).expect("started");
    cluster.wait(batch.finish()).expect("committed");
    let queue = cluster.wait(store.queue::<u8>("jobs")).expect("opened");
    cluster.wait(queue.delete()).expect("deleted");
    assert!(rows.iter().eq([1, 2]));
    assert_reported(&cluster.wait(store.counter("loads").add(1)));
    assert_reported(&cluster.wait(rows.push_back(3)));
}
