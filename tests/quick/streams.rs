//! Streams and their consumer groups.

use mosaik::{declare::stream, streams::Replay, *};
use mosaik_testkit::soon;

use crate::nodes::connected;

stream!(Numbers = u64, "numbers");

#[tokio::test]
async fn each_consumer_gets_every_item_in_order() -> anyhow::Result<()> {
    let [a, b, c] = connected().await;
    let producer = Numbers::producer(&a);
    let mut consumers = [Numbers::consumer(&b), Numbers::consumer(&c)];
    soon(producer.when().subscribed().minimum_of(2)).await;
    for number in 0..100 {
        soon(producer.send(number)).await?;
    }
    for consumer in &mut consumers {
        for number in 0..100 {
            assert_eq!(soon(consumer.recv()).await, Some(number));
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_late_consumer_replays_recent_items() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let producer = a.streams().producer::<u64>().online_when(|it| it.minimum_of(0)).build()?;
    for number in 0..10 {
        soon(producer.send(number)).await?;
    }
    let mut consumer = b.streams().consumer::<u64>().with_replay(Replay::Last(2)).build();
    assert_eq!(soon(consumer.recv()).await, Some(8));
    Ok(())
}

#[tokio::test]
async fn a_dropped_job_is_delivered_again() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let producer = Numbers::producer(&a);
    let mut worker = Numbers::worker(&b, "all");
    soon(producer.when().subscribed()).await;
    soon(producer.send(7)).await?;
    drop(soon(worker.next()).await);

    let job = soon(worker.next()).await.expect("a job");
    assert_eq!(job.deliveries(), 2);
    assert_eq!(job.confirm(), 7);
    soon(producer.flush()).await?;
    Ok(())
}
