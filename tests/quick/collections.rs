//! Replicated and eventual collections, and their backups.

use std::time::Duration;

use futures::StreamExt as _;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Change, Condition, Lock, Log, Map, Queue, Step, Store, eventual},
    declare::collection,
    *,
};
use mosaik_testkit::{TempDir, eventually, soon};

use crate::nodes::{connected, isolated, start};

#[tokio::test]
async fn a_reader_watches_an_entry_appear_and_expire() -> anyhow::Result<()> {
    collection!(Prices = Map<u64, u64>, "prices");
    let [a, b] = connected().await;
    let map = soon(Prices::online_writer(&a)).await;
    let reader = soon(Prices::online_reader(&b)).await;
    let mut changes = reader.changes();
    let version = soon(map.insert_for(1, 10, Duration::from_millis(100))).await?;

    assert_eq!(soon(changes.next()).await, Some(Change::Inserted { key: 1, value: 10, version }));
    assert!(matches!(soon(changes.next()).await, Some(Change::Expired { key: 1, .. })));
    Ok(())
}

#[tokio::test]
async fn a_transaction_changes_several_collections_or_none() -> anyhow::Result<()> {
    let [node] = connected().await;
    let shop = <Store>::new(&node, "shop");
    let (stock, orders) = (shop.map::<u64, u64>("stock"), shop.vec::<u64>("orders"));
    let (sold, last) = (shop.counter("sold"), shop.cell::<u64>("last"));
    soon(stock.insert(7, 1)).await?;
    let sell = || {
        shop.transact()
            .when(&stock, Condition::Is(7, 1))
            .then(&stock, Step::Insert(7, 0))
            .then(&orders, 7)
            .then(&sold, 1)
            .then(&last, Some(7))
    };
    assert!(soon(sell().commit()).await?.matched());
    assert!(!soon(sell().commit()).await?.matched());
    assert_eq!((stock.get(&7), orders.len(), sold.get(), last.get()), (Some(0), 1, 1, Some(7)));
    Ok(())
}

#[tokio::test]
async fn a_worker_on_another_node_empties_a_queue() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let queue = Queue::<u64>::new(&a, "jobs");
    soon(queue.push_many(0..10_u64)).await?;
    let mut worker = Queue::<u64>::new(&b, "jobs").worker(4);
    for number in 0..10 {
        let job = soon(worker.next()).await.expect("a job");
        assert_eq!(*job, number);
        soon(job.confirm()).await?;
    }
    eventually(|| queue.is_empty()).await;
    Ok(())
}

#[tokio::test]
async fn a_reader_resumes_a_log_after_an_offset() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let log = Log::<u64>::new(&a, "events");
    let first = soon(log.append(1)).await?;
    let second = soon(log.append(2)).await?;
    let mut entries = Log::<u64>::reader(&b, "events").read_after(Some(first));
    assert_eq!(soon(entries.next()).await, Some(Ok((second, 2))));
    Ok(())
}

#[tokio::test]
async fn a_lock_has_one_holder_at_a_time() -> anyhow::Result<()> {
    let nodes = connected().await;
    let config = || CollectionConfig::default().with_founders(2);
    let [first, second] = nodes.each_ref().map(|node| Lock::new_with_config(node, "job", config()));
    let guard = soon(first.lock()).await?;
    assert!(soon(second.try_lock()).await?.is_none());
    soon(guard.unlock()).await?;
    soon(soon(second.lock()).await?.unlock()).await?;
    Ok(())
}

#[tokio::test]
async fn eventual_replicas_merge_what_they_wrote_apart() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let (a, b) = (start(isolated(id)).await, start(isolated(id)).await);
    let sets = [&a, &b].map(|node| eventual::Set::<u64>::new(node, "seen"));
    soon(sets[0].insert(1)).await?;
    soon(sets[1].insert(2)).await?;
    soon(a.discovery().sync_with(b.local().addr())).await?;
    eventually(|| sets.iter().all(|set| set.iter().eq([1, 2]))).await;
    Ok(())
}

#[tokio::test]
async fn a_backup_restores_a_deleted_collection() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let (data, file) = (dir.path().join("data"), dir.path().join("backup"));
    let node = start(isolated(id).with_data_dir(&data)).await;
    let map = Map::<u64, u64>::new(&node, "map");
    soon(map.insert(1, 10)).await?;
    soon(node.backup(&file)).await?;
    soon(map.delete()).await?;
    soon(node.shutdown()).await;

    backup::restore(&file, &data, &RestoreOptions::default().with_replace(true), |_| {})?;
    let node = start(isolated(id).with_data_dir(&data)).await;
    let map = Map::<u64, u64>::new(&node, "map");
    soon(map.insert(2, 20)).await?;
    assert!(map.keys().eq([1, 2]));
    Ok(())
}

#[tokio::test]
async fn a_client_reads_and_writes_a_map_as_json() -> anyhow::Result<()> {
    let [service, tool] = connected().await;
    let map = Map::<u64, u64>::new(&service, "stock");
    soon(map.when().online()).await;
    let api = json::Api::new(&service)
        .readers(json::Audience::anybody())
        .writers(json::Audience::only(tool.local().id()))
        .with("stock", map.clone());
    tokio::spawn(api.serve()?);

    let stock = json::Client::new(&tool).map::<u64, u64>("stock");
    soon(stock.put(&7, &3)).await?;
    assert_eq!(soon(stock.get(&7)).await?, Some(3));
    assert_eq!(map.get(&7), Some(3));
    Ok(())
}
