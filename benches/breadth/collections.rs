//! The cases of maps, sets, vectors, priority queues, cells, counters, logs and transactions.

use std::{collections::BTreeMap, hint::black_box, time::Duration};

use anyhow::{Context, Result};
use futures::{StreamExt, future::try_join_all};
use mosaik::collections::{Map, Step, WriteBatch, eventual};
use serde_json::json;

use crate::scene::{BATCH, Order, Scene, Subject, cases, key, order};

const HOUR: Duration = Duration::from_secs(3_600);

cases! {
    get, 10_000: "map: get among N";
    put, 10_000: "map: put among N";
    page, 10_000: "map: list ten of N";
    export, 2_000: "map: export N, per entry";
    import, 500: "map: import N, per entry";
    load, 2_000: "map: put N with a `WriteBatch`, per entry";
    load_dropped, 2_000: "map: put N and await the last, per entry";
    put_with_ttl, 5_000: "map: put with a TTL among N such";
    put_beside_ephemeral, 2_000: "map: put among N ephemeral entries";
    put_beside_watches, 50: "map: put beside N HTTP watches of other keys";
    compare, 1_000: "map: compare and swap a table of N, per field";
    transaction, 100: "transaction of N steps, per step";
    set, 10_000: "set: insert and remove among N";
    vec_get, 20_000: "vec: get among N";
    vec_remove, 20_000: "vec: remove the middle of N, and push";
    priority_queue, 10_000: "priority queue: put and pop among N ties";
    cell, 10_000: "cell: put N numbers, per number";
    counter, 100: "counter: add beside N maps with TTLs";
    append, 10_000: "log: append to N at its limit";
    replay, 2_000: "log: read N, per entry";
    eventual_put, 5_000: "eventual map: put among N";
    eventual_page, 5_000: "eventual map: list ten of N";
    eventual_vec, 5_000: "eventual vec: remove the middle of N, and push";
}

/// Returns the numbers below `size` in batches.
fn batches(size: usize) -> impl Iterator<Item = std::ops::Range<usize>> {
    (0..size).step_by(BATCH).map(move |first| first..size.min(first + BATCH))
}

fn entry(number: usize) -> (String, Order) {
    (key(number), order(number))
}

async fn map(scene: &Scene) -> Result<Map<String, Order>> {
    let map = scene.store.map("map");
    for batch in batches(scene.size) {
        map.extend(batch.map(entry)).await?;
    }
    Ok(map)
}

fn putting(map: Map<String, Order>, size: usize) -> Subject {
    Subject::of(map, async move |map, at| Ok(map.insert(key(at % size), order(at)).await?))
        .request("put", move |at, _| json!({ "key": key(at % size), "value": order(at) }))
}

async fn get(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    Ok(Subject::of(map(scene).await?, async move |map, at| Ok(black_box(map.get(&key(at % size)))))
        .request("get", move |at, _| json!({ "key": key(at % size) })))
}

async fn put(scene: &Scene) -> Result<Subject> {
    Ok(putting(map(scene).await?, scene.size))
}

async fn page(scene: &Scene) -> Result<Subject> {
    let page = async |map: &Map<_, _>, at| Ok(black_box(map.range(key(at)..).take(10).last()));
    Ok(Subject::of(map(scene).await?, page)
        .request("list", |at, _| json!({ "from": key(at), "limit": 10 })))
}

async fn export(scene: &Scene) -> Result<Subject> {
    Ok(Subject::of(map(scene).await?, async |map, _| Ok(black_box(map.iter().last())))
        .request("list", |_, _| json!({}))
        .command("get", String::new())
        .per(scene.size))
}

#[expect(clippy::unused_async, reason = "all rows have one signature")]
async fn import(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let line = |number| json!({ "key": key(number), "value": order(number) });
    let map = scene.store.map("map");
    Ok(Subject::of(map, async move |map, _| Ok(map.extend((0..size).map(entry)).await?))
        .request("put", move |_, _| json!({ "entries": Vec::from_iter((0..size).map(line)) }))
        .command("put", (0..size).map(|number| line(number).to_string() + "\n").collect())
        .per(size))
}

async fn load(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let map = map(scene).await?;
    let load = async move |at| {
        let mut batch = WriteBatch::new();
        for number in 0..size {
            batch.add(|| map.insert(key(number), order(at))).await?;
        }
        Ok(batch.finish().await?)
    };
    Ok(Subject::new(load).per(size))
}

async fn load_dropped(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let map = map(scene).await?;
    let load = async move |at| {
        for number in 1..size {
            drop(map.insert(key(number), order(at)));
        }
        Ok(map.insert(key(0), order(at)).await?)
    };
    Ok(Subject::new(load).per(size))
}

async fn put_with_ttl(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let map = scene.store.map("map");
    for batch in batches(size) {
        try_join_all(batch.map(|at| map.insert_for(key(at), order(at), HOUR))).await?;
    }
    Ok(Subject::of(map, async move |map, at| {
        Ok(map.insert_for(key(at % size), order(at), HOUR).await?)
    })
    .request(
        "put",
        move |at, _| json!({ "key": key(at % size), "value": order(at), "ttl_ms": 3_600_000 }),
    ))
}

async fn put_beside_ephemeral(scene: &Scene) -> Result<Subject> {
    let map = scene.store.map("map");
    for batch in batches(scene.size) {
        try_join_all(batch.map(|at| map.insert_ephemeral(key(at + 1), order(at)))).await?;
    }
    Ok(putting(map, 1))
}

async fn put_beside_watches(scene: &Scene) -> Result<Subject> {
    Ok(putting(map(scene).await?, 1).beside("watch", |at| json!({ "prefix": key(at + 1) })))
}

async fn compare(scene: &Scene) -> Result<Subject> {
    let table = BTreeMap::from_iter((0..scene.size).map(|at| (format!("k{at}"), at)));
    let map = scene.store.map("map");
    map.insert(0_u8, table.clone()).await?;
    let arguments = json!({ "key": 0, "if": table, "value": table });
    let swap = async move |map: &Map<_, _>, _| {
        Ok(map.compare_exchange(0, Some(table.clone()), Some(table.clone())).await?)
    };
    Ok(Subject::of(map, swap).request("put", move |_, _| arguments.clone()).per(scene.size))
}

async fn transaction(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let store = scene.store.clone();
    let commit = async move |map: &Map<_, _>, at| {
        let mut transaction = store.transact();
        for number in 0..size {
            transaction = transaction.then(map, Step::Insert(key(number), order(at)));
        }
        Ok(transaction.commit().await?)
    };
    let step = |number, at| json!({ "op": "put", "key": key(number), "value": order(at) });
    Ok(Subject::of(map(scene).await?, commit)
        .request(
            "txn",
            move |at, _| json!({ "then": Vec::from_iter((0..size).map(|it| step(it, at))) }),
        )
        .per(size))
}

async fn set(scene: &Scene) -> Result<Subject> {
    let set = scene.store.set::<(String, u32)>("set");
    for batch in batches(scene.size) {
        set.extend(batch.map(|at| (key(at), 0))).await?;
    }
    Ok(Subject::of(set, async |set, at| {
        set.insert((key(at), 1)).await?;
        Ok(set.remove(&(key(at), 1)).await?)
    })
    .request("put", |at, _| json!({ "key": [key(at), 1] }))
    .request("del", |at, _| json!({ "key": [key(at), 1] })))
}

async fn vec(scene: &Scene) -> Result<mosaik::collections::Vec<Order>> {
    let vec = scene.store.vec("vec");
    for batch in batches(scene.size) {
        vec.extend(batch.map(order)).await?;
    }
    Ok(vec)
}

async fn vec_get(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let index = move |at| (at * 7_919 % size) as u64;
    Ok(Subject::of(vec(scene).await?, async move |vec, at| Ok(black_box(vec.get(index(at)))))
        .request("get", move |at, _| json!({ "key": index(at) })))
}

async fn vec_remove(scene: &Scene) -> Result<Subject> {
    let middle = scene.size as u64 / 2;
    Ok(Subject::of(vec(scene).await?, async move |vec, at| {
        vec.remove(middle).await?;
        Ok(vec.push_back(order(at)).await?)
    })
    .request("del", move |_, _| json!({ "key": middle }))
    .request("push", |at, _| json!({ "value": order(at) })))
}

async fn priority_queue(scene: &Scene) -> Result<Subject> {
    let queue = scene.store.priority_queue::<u8, String, Order>("queue");
    for batch in batches(scene.size) {
        queue.extend(batch.map(|at| (1, key(at), order(at)))).await?;
    }
    Ok(Subject::of(queue, async |queue, at| {
        queue.insert(1, key(!at), order(at)).await?;
        Ok(queue.pop_max().await?)
    })
    .request("put", |at, _| json!({ "priority": 1, "key": key(!at), "value": order(at) }))
    .request("pop", |_, _| json!({})))
}

#[expect(clippy::unused_async, reason = "all rows have one signature")]
async fn cell(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let numbers = move |at| Vec::from_iter((at..at + size).map(|number| number as f64 / 7.0));
    Ok(Subject::of(scene.store.cell("cell"), async move |cell, at| {
        Ok(cell.write(numbers(at)).await?)
    })
    .request("put", move |at, _| json!({ "value": numbers(at) }))
    .per(size))
}

async fn counter(scene: &Scene) -> Result<Subject> {
    let maps = Vec::from_iter((0..scene.size).map(|at| scene.store.map::<u8, u8>(key(at))));
    try_join_all(maps.iter().map(|map| map.insert_for(0, 0, HOUR))).await?;
    Ok(Subject::of(scene.store.counter("counter"), async move |counter, _| {
        black_box(&maps);
        Ok(counter.add(1).await?)
    })
    .request("add", |_, _| json!({})))
}

async fn log(scene: &Scene) -> Result<mosaik::collections::Log<Order>> {
    let log = scene.store.log("log").await?;
    for batch in batches(scene.size) {
        log.extend(batch.map(order)).await?;
    }
    Ok(log)
}

async fn append(scene: &Scene) -> Result<Subject> {
    let log = log(scene).await?;
    log.set_max_bytes(log.bytes()).await?;
    Ok(Subject::of(log, async |log, at| Ok(log.append(order(at)).await?))
        .request("append", |at, _| json!({ "value": order(at) })))
}

async fn replay(scene: &Scene) -> Result<Subject> {
    Ok(Subject::of(log(scene).await?, async |log, _| {
        Ok(log.read_after(None).skip(log.len() - 1).next().await.context("no entry")??)
    })
    .request("read", |_, _| json!({}))
    .command("get", String::new())
    .per(scene.size))
}

async fn eventual_map(scene: &Scene) -> Result<eventual::Map<String, Order>> {
    let map = eventual::Map::new(&scene.network, scene.name.as_str());
    for batch in batches(scene.size) {
        map.extend(batch.map(entry)).await?;
    }
    Ok(map)
}

async fn eventual_put(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    Ok(Subject::of(eventual_map(scene).await?, async move |map, at| {
        Ok(map.insert(key(at % size), order(at)).await?)
    })
    .request("put", move |at, _| json!({ "key": key(at % size), "value": order(at) })))
}

async fn eventual_page(scene: &Scene) -> Result<Subject> {
    Ok(Subject::of(eventual_map(scene).await?, async |map, at| {
        Ok(black_box(map.range(key(at)..).take(10).last()))
    })
    .request("list", |at, _| json!({ "from": key(at), "limit": 10 })))
}

async fn eventual_vec(scene: &Scene) -> Result<Subject> {
    let middle = scene.size as u64 / 2;
    let vec = eventual::Vec::new(&scene.network, scene.name.as_str());
    for batch in batches(scene.size) {
        vec.extend(batch.map(order)).await?;
    }
    Ok(Subject::of(vec, async move |vec, at| {
        vec.remove(middle).await?;
        Ok(vec.push_back(order(at)).await?)
    })
    .request("del", move |_, _| json!({ "key": middle }))
    .request("push", |at, _| json!({ "value": order(at) })))
}
