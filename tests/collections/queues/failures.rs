//! Transactions that fail a job, and watches of dead letters.

use std::time::Duration;

use futures::StreamExt;
use mosaik::collections::{Change, Condition, Error, JobFailure, NewJob, Step, Store, Version};
use mosaik_testkit::soon;

use super::{both, next};
use crate::common::nodes;

#[tokio::test(flavor = "multi_thread")]
async fn que_61_a_failure_takes_effect_once_and_the_last_keeps_its_reason() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let shop = <Store>::new(&node, "shop");
    let (states, failures) = (shop.map::<u8, bool>("states"), shop.counter("failures"));
    let hooks = soon(shop.queue::<u8>("hooks")).await?;
    soon(hooks.clone().with_retries(1).push(7)).await?;
    let mut worker = hooks.worker(1);
    for (attempt, is_last) in [(1, false), (2, true)] {
        let job = next(&mut worker).await;
        let fail = |key| {
            let record = shop.transact().when(&states, Condition::Absent(key));
            let record = record.then(&states, Step::Insert(key, job.is_last_attempt()));
            soon(record.then(&failures, 1).failing(&job, "é".repeat(600) + "!").commit())
        };
        assert!(fail(attempt).await?.matched());
        assert_eq!((states.get(&attempt), job.is_last_attempt()), (Some(is_last), is_last));
        for key in [attempt, 9] {
            assert!(matches!(fail(key).await, Err(Error::JobLost(_))));
        }
        assert_eq!((failures.get(), hooks.stats().dead), (attempt.into(), is_last.into()));
    }
    let letter = hooks.dead_letters().remove(0);
    assert_eq!((letter.deliveries, letter.cause), (2, JobFailure::Rejected("é".repeat(512))));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn que_61_a_job_stays_unless_the_conditions_hold_and_then_backs_off() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let shop = <Store>::new(&node, "shop");
    let (seen, misses) = (shop.set::<u8>("seen"), shop.counter("misses"));
    let hour = Duration::from_secs(3_600);
    let hooks = soon(shop.queue::<u8>("hooks")).await?.with_backoff(hour, hour);
    soon(hooks.push(7)).await?;
    let mut worker = hooks.worker(1);
    drop(next(&mut worker).await);
    let job = next(&mut worker).await;
    let fail = |condition| {
        let record = shop.transact().when(&seen, condition).or_else(&misses, 1);
        soon(record.failing(&job, "HTTP 500").commit())
    };
    assert!(!fail(Condition::Present(1)).await?.matched());
    assert_eq!((hooks.stats().running, misses.get()), (1, 1));
    assert!(fail(Condition::Absent(1)).await?.matched());
    assert_eq!(hooks.stats().delayed, 1);
    // The receipt of a job that waits for its retry could still confirm it.
    assert!(matches!(fail(Condition::Present(1)).await, Err(Error::JobLost(_))));
    assert_eq!(misses.get(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn que_62_a_watch_has_each_dead_letter_and_its_removal() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for queue in soon(both::<u8>(&node)).await? {
        let (queue, start) = (queue.clone().with_retries(0), queue.version());
        let mut changes = queue.dead_letter_changes();
        let jobs = [NewJob::new(1), NewJob::new(2), NewJob::new(3).once("key")];
        let ids = soon(queue.push_many(jobs)).await?;
        let mut worker = queue.worker(1);
        soon(next(&mut worker).await.confirm()).await?;
        drop(next(&mut worker).await);
        soon(next(&mut worker).await.reject("no")).await?;
        drop(worker);
        let letters = queue.dead_letters();
        let unknown = Version(mosaik::groups::Index(u64::MAX));
        let mut resumed = queue.dead_letter_changes_since(unknown);
        let reset = soon(resumed.next()).await;
        let all = Vec::from_iter(letters.iter().map(|letter| (letter.id, letter.clone())));
        assert!(matches!(reset, Some(Change::Reset { entries, .. }) if entries == all));
        soon(queue.revive(ids[1])).await?;
        soon(queue.replace(NewJob::new(4).once("key"))).await?;

        let seen: Vec<_> = soon(changes.by_ref().take(4).collect()).await;
        let events = seen.iter().map(|change| match change {
            Change::Inserted { key, value, .. } => (true, *key, value),
            Change::Removed { key, value, .. } => (false, *key, value),
            other => panic!("{other:?}"),
        });
        let both = |is_new| [(is_new, ids[1], &letters[0]), (is_new, ids[2], &letters[1])];
        assert_eq!(Vec::from_iter(events), [both(true), both(false)].concat());
        let replayed: Vec<_> = soon(queue.dead_letter_changes_since(start).take(4).collect()).await;
        assert_eq!(replayed, seen);
    }
    Ok(())
}
