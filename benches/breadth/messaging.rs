//! The cases of streams, functions and tickets.

use std::{hint::black_box, time::Duration};

use anyhow::{Context, Result};
use futures::future::join_all;
use mosaik::{
    functions::Caller,
    streams::Producer,
    tickets::{EdDsaSigningKey, Jwt, JwtTicketBuilder, KeySet, now},
};
use serde_json::json;
use tokio::sync::Mutex;

use crate::scene::{Order, Scene, Subject, cases, key, order};

cases! {
    publish, 200: "stream: send N, per item";
    beside_streams, 20: "stream: an item beside N streams";
    beside_workers, 20: "stream: a job among N workers";
    beside_functions, 20: "function: a call beside N functions";
    large_call, 500: "function: a call with N orders, per order";
    ticket, 3: "ticket: verify with N keys without `kid`";
}

/// Opens a stream whose consumer, on the other node, takes every item.
async fn stream(scene: &Scene, number: usize) -> Result<Producer<Order>> {
    let id = scene.name.clone() + &key(number);
    let mut consumer = scene.other.streams().consumer::<Order>().with_stream_id(&*id).build();
    scene.spawn(async move { while consumer.next().await.is_some() {} });
    let producer = scene.network.streams().producer().with_stream_id(&*id).build()?;
    producer.when().online().await;
    Ok(producer)
}

async fn publish(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    Ok(Subject::of(stream(scene, 0).await?, async move |producer, _| {
        for at in 0..size {
            producer.send(order(at)).await?;
        }
        Ok(producer.flush().await?)
    })
    .request("pub", move |_, _| json!({ "values": Vec::from_iter((0..size).map(order)) }))
    .command("pub", (0..size).map(|at| json!(order(at)).to_string() + "\n").collect())
    .per(size))
}

async fn beside_streams(scene: &Scene) -> Result<Subject> {
    let streams = join_all((0..scene.size).map(|number| stream(scene, number))).await;
    let streams: Vec<_> = streams.into_iter().collect::<Result<_>>()?;
    Ok(Subject::of(streams[0].clone(), async move |producer, at| {
        black_box(&streams);
        producer.send(order(at)).await?;
        Ok(producer.flush().await?)
    })
    .request("pub", |at, _| json!({ "value": order(at) })))
}

async fn beside_workers(scene: &Scene) -> Result<Subject> {
    let id = scene.name.as_str();
    let producer = scene.network.streams().producer::<Order>().with_stream_id(id).build()?;
    let (done, finished) = tokio::sync::mpsc::unbounded_channel();
    for _ in 0..scene.size {
        let consumer = scene.other.streams().consumer::<Order>().with_stream_id(id);
        let mut worker = consumer.shared("workers").build();
        worker.when().online().await;
        let done = done.clone();
        scene.spawn(async move {
            while let Some(job) = worker.next().await {
                job.confirm();
                _ = done.send(());
            }
        });
    }
    let finished = Mutex::new(finished);
    Ok(Subject::new(async move |at| {
        producer.send(order(at)).await?;
        finished.lock().await.recv().await.context("no worker")
    }))
}

/// Serves functions that return their argument on the other node, and calls the first.
async fn calling(scene: &Scene, functions: usize, orders: usize) -> Result<Subject> {
    let id = |number| scene.name.clone() + &key(number);
    let serve = |number| {
        let handler = scene.other.functions().handler().with_function_id(&*id(number));
        handler.serve(|orders: Vec<Order>, _| async move { Ok::<_, ()>(orders) })
    };
    let handlers = (0..functions).map(serve).collect::<Result<Vec<_>, _>>()?;
    let caller: Caller<Vec<Order>, Vec<Order>, ()> =
        scene.network.functions().caller().with_function_id(&*id(0)).build();
    caller.when().online().await;
    let argument = move || Vec::from_iter((0..orders).map(order));
    Ok(Subject::of(caller, async move |caller, _| {
        black_box(&handlers);
        caller.call(argument()).await.ok().map(drop).context("the call has failed")
    })
    .request("call", move |_, _| json!({ "value": argument() }))
    .per(orders))
}

async fn beside_functions(scene: &Scene) -> Result<Subject> {
    calling(scene, scene.size, 1).await
}

async fn large_call(scene: &Scene) -> Result<Subject> {
    calling(scene, 1, scene.size).await
}

#[expect(clippy::unused_async, reason = "all cases have one signature")]
async fn ticket(scene: &Scene) -> Result<Subject> {
    let keys = KeySet::new("issuer");
    let signer = EdDsaSigningKey::random();
    for _ in 1..scene.size {
        keys.add(EdDsaSigningKey::random().verifying_key());
    }
    keys.add(signer.verifying_key());
    let peer = scene.other.local().id();
    let ticket = JwtTicketBuilder::new(signer).expires_in(Duration::from_secs(3_600)).build(&peer);
    let validator = Jwt::with_keys(&keys);
    Ok(Subject::new(async move |_| Ok(validator.explain(ticket.data(), &peer, now())?)))
}
