//! Queues, logs and locks shared by members of different versions.

use std::time::Duration;

use mosaik::{
    collections::{JobFailure, Lock, Log, NewJob, Queue, Store},
    *,
};

use crate::{Failure, MEMBERS, services::until};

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
        #[cfg(not(feature = "writer"))]
        {
            self.fail_job().await?;
            self.limit_ages(round).await?;
        }
        self.find_dead_letters(round).await
    }

    /// Opens the queue in which a member fails one job in each round after its upgrade.
    async fn failures_of(&self, member: u8) -> Result<Queue<u8>, Failure> {
        Ok(self.store.queue(UniqueId::from_u8(2 * MEMBERS + member)).await?)
    }

    /// QUE-61: released members apply a transaction that fails a job, and keep its reason.
    async fn find_dead_letters(&self, round: usize) -> Result<(), Failure> {
        for member in (0..MEMBERS).take(round) {
            let queue = self.failures_of(member).await?;
            until(|| queue.dead_letters().len() == round - usize::from(member)).await;
            for letter in queue.dead_letters() {
                assert_eq!(
                    (letter.deliveries, letter.cause),
                    (2, JobFailure::Rejected("2".into()))
                );
            }
        }
        Ok(())
    }

    /// QUE-23: sessions are enabled in a mixed cluster, and each version applies the other's commands.
    async fn use_sessions(&self, round: usize) -> Result<(), Failure> {
        // The first round has only released members.
        if round == 0 {
            return Ok(());
        }
        // This fails until all members have met.
        while futures::try_join!(self.store.enable_sessions(), self.queue.enable_sessions())
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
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
        let (inbox, outbox, done) = loop {
            let opened = futures::try_join!(
                store.queue::<u8>(UniqueId::from_u8(*number)),
                store.queue::<u8>(UniqueId::from_u8(next)),
                store.log::<u8>("done"),
            );
            match opened {
                Ok(opened) => break opened,
                // The version of a member that has just started is not known yet.
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        };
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
}

/// What only current members do. Only the released build has the feature `writer`.
#[cfg(not(feature = "writer"))]
impl Queues {
    async fn fail_job(&self) -> Result<(), Failure> {
        let queue = self.failures_of(self.number).await?.with_retries(1);
        queue.push(self.number).await?;
        let mut worker = queue.worker(1);
        for attempt in 1..=2 {
            let job = worker.next().await.ok_or("the worker ended")?;
            assert_eq!(job.is_last_attempt(), attempt == 2);
            self.store.transact().failing(&job, attempt).await?;
        }
        Ok(())
    }

    /// LOG-10: a limit by age is refused until the last member is upgraded, and then removes entries.
    async fn limit_ages(&self, round: usize) -> Result<(), Failure> {
        let is_mixed = round < usize::from(MEMBERS);
        let aged = self.store.log::<u64>("aged").await?;
        for (log, age) in
            [(&self.log, Duration::from_secs(3_600)), (&aged, Duration::from_millis(300))]
        {
            loop {
                match log.set_max_age(age).await {
                    Ok(_) => break,
                    Err(collections::Error::Unavailable((), why))
                        if is_mixed && why.contains("older version") =>
                    {
                        break;
                    }
                    // The record of a member that has just restarted may not have arrived.
                    Err(collections::Error::Unavailable(..)) => {
                        tokio::time::sleep(Duration::from_millis(50)).await
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            assert_eq!(log.max_age(), (!is_mixed).then_some(age));
        }
        if !is_mixed {
            let offset = aged.append(0).await?;
            until(|| aged.first_offset().is_none_or(|first| first > offset)).await;
        }
        Ok(())
    }
}
