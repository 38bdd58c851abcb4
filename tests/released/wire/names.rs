//! Created names, which members of different versions serve from one store.

use futures::StreamExt;
use mosaik::{
    Network,
    collections::{NewJob, Store},
    json::{Api, Audience, Client, Kind},
};
use serde_json::{Value, json};

use crate::{Failure, MEMBERS, TIMEOUT, json::ask, setup::key};

/// Serves the names until the node stops, as `mosaik serve` does.
pub fn serve(network: &Network) -> Result<(), Failure> {
    let store = <Store>::new(network, "names");
    let api = Api::new(network).readers(Audience::anybody()).writers(Audience::anybody());
    tokio::spawn(api.creators(Audience::anybody()).with_store(&store).serve()?);
    Ok(())
}

/// Creates names through the next member, and uses them through both that one and this one.
pub async fn round(network: &Network, number: u8, round: u8) -> Result<(), Failure> {
    let [own, next] = [number, (number + 1) % MEMBERS]
        .map(|member| Client::new(network).with_timeout(*TIMEOUT).with_node(key(member).public()));
    let [map, lock, topic] = ["map", "lock", "topic"].map(|kind| format!("{kind}-{number}"));
    assert_eq!(next.create(Kind::Map, &map).await?, round == 0);
    assert_eq!(next.create(Kind::Stream, &topic).await?, round == 0);
    assert!(next.create(Kind::Lock, &lock).await?, "the previous round has dropped it");

    let claim = ask(&own, &lock, "lock", r#"{"ttl_ms":3600000}"#).await?;
    let transaction = json!({
        "if": [{ "name": lock, "token": claim["token"] }],
        "then": [{ "op": "put", "key": format!("round/{round}"), "value": round }],
    });
    ask(&next, &map, "txn", &transaction.to_string()).await?;
    ask(&next, &lock, "unlock", &json!({ "token": claim["token"] }).to_string()).await?;
    delete_held_lock(&own, &next, &lock).await?;
    next.drop_name(&lock).await?;
    repeat_write(&own, &next, &map, round).await?;
    work_remotely(&next, &map, number, round).await?;
    let mut entries = own.request(&map, "list", r#"{"prefix":"round/"}"#).await?;
    for earlier in 0..=round {
        let entry: Value = serde_json::from_str(&entries.next().await.ok_or("no entry")??)?;
        assert_eq!(entry["value"], earlier);
    }

    let mut items = own.request(&topic, "tail", "{}").await?;
    // A topic does not wait for its subscribers, so the first items may be missed.
    loop {
        ask(&next, &topic, "pub", r#"{"value":7}"#).await?;
        let item = tokio::time::timeout(std::time::Duration::from_millis(50), items.next());
        if let Ok(item) = item.await
            && item.ok_or("the tail ended")?? == r#"{"value":7}"#
        {
            return Ok(());
        }
    }
}

/// LOCK-08: a lock that one member deletes and creates again stays taken on the other.
async fn delete_held_lock(own: &Client, next: &Client, lock: &str) -> Result<(), Failure> {
    let claim = ask(next, lock, "lock", r#"{"ttl_ms":3600000}"#).await?;
    next.drop_name(lock).await?;
    assert!(next.create(Kind::Lock, lock).await?);
    let refused = own.request_one(lock, "lock", "{}").await;
    assert_eq!(refused.map_err(|error| error.kind()), Err(mosaik::json::ErrorKind::Conflict));
    ask(own, lock, "unlock", &json!({ "token": claim["token"] }).to_string()).await?;
    Ok(())
}

/// Fails a job and then confirms it, in transactions of a worker that uses another member's replica.
async fn work_remotely(next: &Client, map: &str, number: u8, round: u8) -> Result<(), Failure> {
    let name = format!("queue-{number}");
    assert_eq!(next.create(Kind::Queue, &name).await?, round == 0);
    let queue = next.queue::<u8>(&name);
    let states = next.map::<String, u32>(map);
    let id = queue.push(NewJob::new(round).once(round)).await?;
    assert_eq!(queue.push(NewJob::new(round).once(round)).await?, id);
    let mut worker = queue.worker(1);
    for attempt in 1..=2 {
        let job = worker.next().await.ok_or("the worker ended")?;
        assert_eq!((job.id().0, *job, job.deliveries()), (id, round, attempt));
        let write = next.transact().put(&states, "attempt", &attempt);
        let write = if attempt == 1 { write.failing(&job, "once") } else { write.confirming(&job) };
        assert!(write.await?);
        assert_eq!(states.get("attempt").await?, Some(attempt));
    }
    Ok(())
}

/// JSON-39: one member answers the repetition of a write that the other has recorded.
async fn repeat_write(own: &Client, next: &Client, map: &str, round: u8) -> Result<(), Failure> {
    let key = format!("{map}/{round}");
    let put = json!({ "key": key, "value": round, "if_absent": true }).to_string();
    let first = ask(&next.with_idempotency_key(&key), map, "put", &put).await?;
    assert_eq!(ask(&own.with_idempotency_key(&key), map, "put", &put).await?, first);
    Ok(())
}
