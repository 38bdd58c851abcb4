//! Queues, logs and locks shared by members of different versions.

use std::time::Duration;

use mosaik::{
    collections::{JobFailure, Lock, Log, NewJob, Queue, Store},
    *,
};

use crate::{Failure, MEMBERS, services::until};

const SHORT_AGE: Duration = Duration::from_millis(300);

/// The handles of one member: a store, and a standalone collection of each kind.
pub struct Queues {
    number: u8,
    store: Store,
    queue: Queue<u8>,
    /// The fencing token of each holder of `lock`, once at its start and once at its end.
    log: Log<u64>,
    lock: Lock,
}

impl Queues {
    pub fn open(network: &Network, number: u8) -> Self {
        Self {
            number,
            store: <Store>::new(network, "queues"),
            queue: Queue::new(network, "queue"),
            log: Log::new(network, "log"),
            lock: Lock::new(network, "lock"),
        }
    }

    /// Uses each collection once, and checks what all members did in all rounds.
    pub async fn round(&self, round: usize) -> Result<(), Failure> {
        for when in [self.store.when(), self.queue.when(), self.log.when(), self.lock.when()] {
            when.online().await;
        }
        let turns = (round + 1) * usize::from(MEMBERS);
        self.pass_job_on(turns).await?;
        self.use_sessions(round).await?;
        self.take_turn(turns).await?;
        self.fail_job(round).await?;
        self.limit_ages(round).await
    }

    /// QUE-23: each version applies the other's commands of the session rules.
    async fn use_sessions(&self, round: usize) -> Result<(), Failure> {
        let gated = |member| self.store.queue::<u8>(UniqueId::from_u8(MEMBERS + member % MEMBERS));
        let outbox = gated(self.number + 1).await?;
        outbox.pause().await?;
        outbox.push(NewJob::new(1).once(round)).await?;
        outbox.replace(NewJob::new(2).once(round)).await?;
        outbox.resume().await?;

        let inbox = gated(self.number).await?;
        let mut worker = inbox.worker(1).with_session_timeout(Duration::from_secs(600));
        worker.next().await.ok_or("the worker ended")?.postpone(Duration::ZERO).await?;
        worker.next().await.ok_or("the worker ended")?.retry_after(Duration::ZERO).await?;
        let job = worker.next().await.ok_or("the worker ended")?;
        assert_eq!((*job, job.deliveries()), (2, 2));
        job.confirm().await?;
        until(|| outbox.is_empty()).await;
        Ok(())
    }

    /// Pushes a job for the next member, and confirms that of the previous one in a transaction.
    async fn pass_job_on(&self, turns: usize) -> Result<(), Failure> {
        let Self { number, store, .. } = self;
        let next = (number + 1) % MEMBERS;
        let inbox = store.queue::<u8>(UniqueId::from_u8(*number)).await?;
        let outbox = store.queue::<u8>(UniqueId::from_u8(next)).await?;
        let done = store.log::<u8>("done").await?;
        outbox.push(next).await?;
        let mut worker = inbox.worker(1);
        let job = worker.next().await.ok_or("the worker ended")?;
        assert_eq!(*job, *number);
        assert!(store.transact().then(&done, *job).confirming(&job).await?.matched());
        until(|| done.len() == turns).await;
        Ok(())
    }

    /// Runs a job while it holds the lock, and checks that no two holders overlapped.
    async fn take_turn(&self, turns: usize) -> Result<(), Failure> {
        let Self { number, queue, log, lock, .. } = self;
        queue.push(*number).await?;
        let guard = lock.lock().await?;
        log.append(guard.token()).await?;
        let mut worker = queue.worker(1);
        worker.next().await.ok_or("the worker ended")?.confirm().await?;
        drop(worker);
        log.append(guard.token()).await?;
        guard.unlock().await?;

        let mut entries = log.read_after(None);
        let mut previous = None;
        for _ in 0..turns {
            let (_, start) = entries.next().await.ok_or("the log ended")??;
            let (_, end) = entries.next().await.ok_or("the log ended")??;
            assert!(previous < Some(start) && start == end, "{previous:?}, {start}, {end}");
            previous = Some(end);
        }
        until(|| queue.is_empty()).await;
        Ok(())
    }

    /// QUE-61: fails both attempts of a job in transactions, and finds the dead letters of all members.
    async fn fail_job(&self, round: usize) -> Result<(), Failure> {
        let failures_of = |member| self.store.queue::<u8>(UniqueId::from_u8(2 * MEMBERS + member));
        let own = failures_of(self.number).await?.with_retries(1);
        own.push(self.number).await?;
        let mut worker = own.worker(1);
        for attempt in 1..=2 {
            let job = worker.next().await.ok_or("the worker ended")?;
            assert_eq!(job.is_last_attempt(), attempt == 2);
            self.store.transact().failing(&job, attempt).await?;
        }
        for member in 0..MEMBERS {
            let queue = failures_of(member).await?;
            until(|| queue.dead_letters().len() == round + 1).await;
            for letter in queue.dead_letters() {
                assert_eq!(letter.deliveries, 2);
                assert_eq!(letter.cause, JobFailure::Rejected("2".into()));
            }
        }
        Ok(())
    }

    /// LOG-07: limits logs by age, and waits until the entries of all members have expired.
    async fn limit_ages(&self, round: usize) -> Result<(), Failure> {
        set_max_age(&self.log, Duration::from_secs(3_600)).await?;
        // A released member checks the others' versions only for a log's first limit (LOG-10), so
        // each member takes a new log in each round.
        let aged = |round, member| self.store.log::<u64>(format!("aged {round} {member}"));
        let own = aged(round, self.number).await?;
        own.append(0).await?;
        set_max_age(&own, SHORT_AGE).await?;
        own.append(1).await?;
        for round in 0..=round {
            for member in 0..MEMBERS {
                let log = aged(round, member).await?;
                until(|| log.max_age() == Some(SHORT_AGE) && log.is_empty()).await;
            }
        }
        Ok(())
    }
}

async fn set_max_age(log: &Log<u64>, age: Duration) -> Result<(), Failure> {
    loop {
        match log.set_max_age(age).await {
            Ok(_) => break,
            // The record of a member that has just restarted may not have arrived.
            Err(collections::Error::Unavailable(..)) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
    assert_eq!(log.max_age(), Some(age));
    Ok(())
}
