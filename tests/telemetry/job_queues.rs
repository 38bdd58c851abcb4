//! The metrics of job queues. Needs the feature `prometheus`.
#![cfg(feature = "prometheus")]

use mosaik::{collections::Store, *};
use mosaik_testkit::{alone::in_own_process, eventually, reserved_addr, soon};

use crate::{common::discover_all, telemetry::prometheus::scrape};

#[tokio::test(flavor = "multi_thread")]
async fn the_metrics_follow_the_jobs_of_a_consumer_group() -> anyhow::Result<()> {
    if !in_own_process(module_path!(), "the_metrics_follow_the_jobs_of_a_consumer_group") {
        return Ok(());
    }
    let (addr, id) = (reserved_addr(), NetworkId::random());
    let nodes =
        [Network::builder(id).with_prometheus_addr(addr).build().await?, Network::new(id).await?];
    discover_all(&nodes).await;
    let value = |metric: &str| {
        let series = format!("mosaik_queues_{metric}{{name=\"jobs\",queue=\"packers\"");
        let page = scrape(addr, "/metrics");
        page.lines().find(|line| line.starts_with(&series))?.rsplit(' ').next()?.parse::<f64>().ok()
    };
    let counts = || ["backlog", "unacknowledged", "workers", "dead_letters_total"].map(value);
    let jobs = nodes[0].streams().producer::<u8>().with_stream_id("jobs");
    let jobs = jobs.with_max_deliveries(2).build()?;
    let worker = nodes[1].streams().consumer::<u8>().with_stream_id("jobs");
    let mut worker = worker.with_window(1, 1 << 10).shared("packers").build();
    eventually(|| counts() == [0.0, 0.0, 1.0, 0.0].map(Some)).await;

    soon(jobs.send(0)).await?;
    drop(soon(worker.next()).await);
    drop(soon(worker.next()).await);
    for job in 1..5 {
        soon(jobs.send(job)).await?;
    }
    let running = soon(worker.next()).await.expect("a job");
    eventually(|| counts() == [3.0, 1.0, 1.0, 1.0].map(Some)).await;

    running.confirm();
    eventually(|| counts() == [2.0, 1.0, 1.0, 1.0].map(Some)).await;
    drop(worker);
    eventually(|| counts() == [3.0, 0.0, 0.0, 1.0].map(Some)).await;

    // The jobs grow older although nothing happens.
    let age = value("oldest_seconds");
    eventually(|| value("oldest_seconds") > age).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metrics_follow_the_jobs_of_a_durable_queue() -> anyhow::Result<()> {
    if !in_own_process(module_path!(), "the_metrics_follow_the_jobs_of_a_durable_queue") {
        return Ok(());
    }
    let addr = reserved_addr();
    let node = Network::builder(NetworkId::random()).with_prometheus_addr(addr).build().await?;
    let value = |metric: &str| {
        let series = format!("mosaik_queues_{metric}{{name=\"shop\",queue=\"mails\"");
        let page = scrape(addr, "/metrics");
        page.lines().find(|line| line.starts_with(&series))?.rsplit(' ').next()?.parse::<f64>().ok()
    };
    let counts = || ["backlog", "unacknowledged", "workers", "dead_letters_total"].map(value);
    let shop = <Store>::new(&node, "shop");
    soon(shop.when().online()).await;
    let mails = soon(shop.queue::<u8>("mails")).await?;
    soon(mails.push_many(0..5_u8)).await?;
    let mut worker = mails.worker(1);
    soon(soon(worker.next()).await.expect("a job").reject("no")).await?;
    eventually(|| counts() == [3.0, 1.0, 1.0, 1.0].map(Some)).await;
    drop(worker);
    eventually(|| counts() == [4.0, 0.0, 0.0, 1.0].map(Some)).await;
    let age = value("oldest_seconds");
    eventually(|| value("oldest_seconds") > age).await;
    soon(mails.delete()).await?;
    eventually(|| value("backlog").is_none_or(|jobs| jobs == 0.0)).await;
    Ok(())
}
