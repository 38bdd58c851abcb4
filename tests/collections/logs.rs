//! The event log, standalone and in a store.

use std::{array, time::Duration};

use futures::{FutureExt, StreamExt};
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Condition, Error, Log, LogEntries, LogError, Step, Store, Value},
    declare::collection,
    groups::Blocked,
    *,
};
use mosaik_sim::{DiskFault, Fault, HostId, Role, disk::DiskError};
use mosaik_testkit::{TempDir, soon};
use serde::{Deserialize, Serialize};

use super::{
    deletion::hosts::{Hosts, start_hosts},
    leases::across_a_restart,
};
use crate::common::{
    nodes, retry_sync,
    simulated_nodes::{Nodes as _, modelled},
};

/// Opens a standalone log and one in a store.
async fn both<T: Value>(node: &driver::Network) -> anyhow::Result<[Log<T>; 2]> {
    let logs = [Log::new(node, "events"), <Store>::new(node, "app").log("events").await?];
    retry_sync(|| logs[0].sync()).await;
    retry_sync(|| logs[1].sync()).await;
    Ok(logs)
}

/// Returns the items that are available without waiting.
fn ready<T: Value>(entries: &mut LogEntries<T>) -> Vec<Result<(u64, T), LogError>> {
    std::iter::from_fn(|| entries.next().now_or_never()?).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_replays_the_log_and_follows_it() -> anyhow::Result<()> {
    collection!(Events = Log<u32>, "events");
    let [writer, reader] = nodes().await;
    let log = soon(Events::online_writer(&writer)).await;
    let offsets = soon(log.extend(0..1_000)).await?;
    let mut entries = Events::reader(&reader).read_after(Some(offsets.start));
    let replayed: Vec<_> = soon((&mut entries).take(999).collect()).await;
    assert!(replayed.into_iter().eq(offsets.clone().zip(0..).skip(1).map(Ok)));
    assert!(ready(&mut entries).is_empty());
    let offset = soon(log.append(7)).await?;
    assert_eq!(soon(entries.next()).await, Some(Ok((offset, 7))));
    assert_eq!((log.first_offset(), log.last_offset()), (Some(offsets.start), Some(offset)));
    soon(reader.shutdown()).await;
    assert_eq!(soon(entries.next()).await, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn log_05_a_stalled_reader_gets_one_error_and_continues() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for log in soon(both::<u8>(&node)).await? {
        let mut stalled = log.read_after(None);
        soon(log.extend(vec![1; 10_000])).await?;
        soon(log.set_max_bytes(2 * 49)).await?;
        assert_eq!((log.len(), log.bytes(), log.max_bytes()), (2, 98, 98));
        let kept = soon(log.extend([2, 3, 4])).await?.start + 1;
        let entries = [Ok((kept, 3)), Ok((kept + 1, 4))];
        let trimmed = Err(LogError::Trimmed { through: kept - 1 });
        assert_eq!(ready(&mut stalled), [&[trimmed], &entries[..]].concat());
        assert_eq!(ready(&mut log.read_after(None)), entries);
        assert_eq!(ready(&mut log.read_after(Some(kept - 1))), entries);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn log_04_an_emptied_log_keeps_its_position_across_a_restart() {
    let before = async |node: &driver::Network| {
        for log in both::<u32>(node).await? {
            log.set_max_bytes(1 << 20).await?;
            log.extend(0..10_000).await?;
            log.trim(u64::MAX).await?;
            log.compact().await?;
        }
        Ok(())
    };
    let after = async |node: &driver::Network| {
        for log in both::<u32>(node).await? {
            assert_eq!((log.len(), log.max_bytes()), (0, 1 << 20));
            assert!(log.append(0).await? > 10_000);
        }
        Ok(())
    };
    across_a_restart(before, after).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_06_a_cursor_from_after_a_backup_is_reset_by_its_restore() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let start = |name| Network::builder(id).with_data_dir(dir.path().join(name)).build();
    let node = start("old").await?;
    let logs = soon(both::<u32>(&node)).await?;
    let kept = [soon(logs[0].append(1)).await?, soon(logs[1].append(1)).await?];
    soon(node.backup(dir.path().join("file"))).await?;
    let lost = [soon(logs[0].append(2)).await?, soon(logs[1].append(2)).await?];
    let reading = Network::new(id).await?;
    let mut running = Log::<u32>::reader(&reading, "events").read_after(Some(kept[0]));
    assert_eq!(soon(running.next()).await, Some(Ok((lost[0], 2))));
    soon(node.shutdown()).await;

    let options = RestoreOptions::default().with_network(id);
    backup::restore(dir.path().join("file"), dir.path().join("new"), &options, |_| {})?;
    let node = start("new").await?;
    for (at, log) in soon(both::<u32>(&node)).await?.into_iter().enumerate() {
        assert_eq!(soon(log.read_after(Some(lost[at])).next()).await, Some(Err(LogError::Reset)));
        let new = soon(log.append(3)).await?;
        assert!(new > lost[at]);
        assert_eq!(soon(log.read_after(Some(kept[at])).next()).await, Some(Ok((new, 3))));
        let entries: Vec<_> = soon(log.read_after(Some(lost[at])).take(3).collect()).await;
        assert_eq!(entries, [Err(LogError::Reset), Ok((kept[at], 1)), Ok((new, 3))]);
    }
    let entries: Vec<_> = soon(running.take(2).collect()).await;
    assert_eq!(entries, [Err(LogError::Reset), Ok((kept[0], 1))]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_of_a_newer_type_is_an_error_with_its_offset() -> anyhow::Result<()> {
    mod old {
        #[derive(Clone, Debug, PartialEq, super::Serialize, super::Deserialize)]
        pub(super) enum Event {
            Placed,
        }
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    enum Event {
        Placed,
        Shipped,
    }
    let [n0, n1] = nodes().await;
    let readers = soon(both::<old::Event>(&n0)).await?;
    for reader in &readers {
        soon(reader.append(old::Event::Placed)).await?;
    }
    for (writer, reader) in soon(both::<Event>(&n1)).await?.into_iter().zip(readers) {
        let first = soon(writer.extend([Event::Shipped, Event::Placed])).await?.start;
        let entries: Vec<_> = soon(reader.read_after(None).skip(1).take(2).collect()).await;
        let Err(LogError::Undecodable { offset, error }) = &entries[0] else {
            panic!("{entries:?}")
        };
        assert_eq!((*offset, error.bytes()), (first, &[1][..]));
        assert_eq!(entries[1], Ok((first + 1, old::Event::Placed)));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_a_deleted_log_ends_with_an_error() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for log in soon(both::<u32>(&node)).await? {
        soon(log.append(1)).await?;
        let mut entries = log.read_after(None);
        assert_eq!(ready(&mut entries).len(), 1);
        soon(log.delete()).await?;
        let rest: Vec<_> = soon(entries.collect()).await;
        assert_eq!(rest, [Err(LogError::Unavailable(Blocked::Deleted))]);
        assert!(matches!(soon(log.append(2)).await, Err(Error::Deleted(2))));
    }
    Ok(())
}

#[test]
fn a_reader_ahead_of_its_replica_waits_and_sees_only_committed_appends() {
    let mut hosts = start_hosts(1, 3, Role::Server);
    let stores: [_; 3] = array::from_fn(|at| <Store>::new(&hosts.node_at(at), "app"));
    let cursors = stores.each_ref().map(|store| store.map::<u32, u32>("cursors"));
    hosts.fill(&cursors);
    let logs = stores
        .clone()
        .map(|store| hosts.wait(async move { store.log::<u32>("events").await }).expect("opened"));
    let leader = stores[0].admin().status().leader;
    let near = (0..3).find(|at| Some(hosts.node_at(*at).local().id()) == leader).expect("a leader");
    let far = (near + 1) % 3;
    hosts.isolate(HostId(far));
    let seen = hosts.wait(logs[near].append(1)).expect("committed");
    for matches in [true, false] {
        let once = stores[near].transact().when(&cursors[near], Condition::Absent(2));
        let once = once.then(&cursors[near], Step::Insert(2, 0)).then(&logs[near], 2);
        assert_eq!(hosts.wait(once.commit()).expect("committed").matched(), matches);
    }
    let mut entries = logs[far].read_after(Some(seen));
    assert!(ready(&mut entries).is_empty());
    hosts.world().inject(Fault::Calm);
    let next = hosts.wait(async move { entries.next().await });
    assert_eq!(next, logs[near].last_offset().map(|offset| Ok((offset, 2))));
    assert_eq!(logs[near].len(), 2);
}

#[test]
fn a_reader_of_an_empty_log_outlasts_disk_errors() {
    let mut nodes = modelled(1);
    let hosts = [(); 3].map(|()| nodes.add_node(Role::Server, |builder| builder.with_founders(3)));
    let logs = hosts.map(|host| Log::<u32>::new(&nodes.start(host), "events"));
    for log in &logs {
        nodes.wait(retry_sync(|| log.sync()));
    }
    let log = &logs[0];
    // A new log serves reads a moment before it is online.
    nodes.wait(log.when().loaded());
    let mut entries = log.read_after(None);
    for host in hosts {
        nodes.world().inject(Fault::Disk(host, DiskFault::Fail(DiskError::Io)));
    }
    let append = nodes.spawn(log.append(7));
    nodes.wait_until(|| matches!(log.admin().status().blocked, Some(Blocked::StoreFailed(_))));
    assert!(log.is_empty());
    nodes.assert_pending(Duration::from_millis(100), entries.next());
    for host in hosts {
        nodes.world().inject(Fault::Disk(host, DiskFault::Mend));
    }
    let offset = nodes.wait(append).expect("committed");
    assert_eq!(nodes.wait(entries.next()), Some(Ok((offset, 7))));
}
