//! The task behind a worker without a replica (JSON-80 to JSON-82).
//!
//! No node keeps anything for the worker. Its jobs are taken under a deadline, and any node that serves
//! the queue can renew or end them, so they outlive the node through which they came. Each request has
//! all the jobs that have accumulated while the earlier ones were in flight.

mod ledger;

use std::{
    mem::DropGuard,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    channel::oneshot,
    future::{BoxFuture, join_all, join3},
    lock::Mutex,
    stream::{self, BoxStream},
};
use mosaik_driver::{
    LocalNode,
    internal::{Watched, WorkerTasks},
};
use mosaik_proto::collections::queue::Receipt;
use serde::Serialize;

use self::ledger::{Ledger, Reply};
use super::{Client, lines, new_request, parse, write::Write};
use crate::{
    convert::Object,
    error::{Error, ErrorKind, Result, unknown_outcome},
    operations::Verb,
    remote::millis,
    wait::{SECOND, TICK, before},
    wire::{Demand, Report, Taken, WORKER},
};

/// The takes in flight, and likewise the requests that end jobs. With one, a slot that becomes free just
/// after a request has left would wait for a whole commit.
const LANES: usize = 2;

/// What a worker, its jobs and its task share.
pub(crate) struct Slots {
    /// The program's client, with whose timeout jobs are ended.
    client: Client,
    /// The same with the session timeout, after which a take or a renewal is useless.
    session: Client,
    queue: String,
    ledger: Watched<Ledger>,
}

/// The right to end a delivery. Dropping it returns the job, unless the delivery has ended.
#[derive(derive_more::Debug)]
#[debug("{receipt:?}")]
pub(crate) struct Claim {
    slots: Arc<Slots>,
    pub(crate) receipt: Receipt,
    has_ended: AtomicBool,
}

/// The worker's share. Dropping it closes the worker.
struct WorkerGuard(Arc<Slots>);

impl Slots {
    /// Starts the task, and returns the jobs. The task ends with the stream and the last claim.
    pub(crate) fn start(
        client: &Client,
        queue: &str,
        slots: usize,
        timeout: Duration,
    ) -> BoxStream<'static, (Taken, Claim)> {
        let this = Arc::new(Self {
            client: client.clone(),
            session: client.clone().with_timeout(timeout),
            queue: queue.into(),
            ledger: Watched::new(Ledger::new(slots, timeout)),
        });
        // Dropping the task, as a runtime that ends does, fails the writes that were not sent. The
        // replies wake other tasks, so they are dropped after the lock is released.
        let task = DropGuard::new(Arc::clone(&this), |it| drop(it.ledger.change(Ledger::abandon)));
        this.node().spawn_worker(Box::pin(async move { task.run().await }));
        let jobs = stream::unfold(WorkerGuard(this), |worker| async move {
            let job = worker.0.next_job().await?;
            let slots = Arc::clone(&worker.0);
            let claim = Claim { slots, receipt: job.receipt, has_ended: false.into() };
            Some(((job, claim), worker))
        });
        jobs.fuse().boxed()
    }

    fn node(&self) -> &LocalNode {
        &self.client.router.clock
    }

    async fn next_job(&self) -> Option<Taken> {
        let next = |ledger: &mut Ledger| {
            if ledger.is_closed() || self.node().is_stopping() {
                return Some(None);
            }
            ledger.start(self.client.uptime()).map(Some)
        };
        self.ledger.until(next).await
    }

    async fn run(&self) {
        let turn = Mutex::new(());
        let takes = join_all((0..LANES).map(|_| self.take_jobs(&turn)));
        let endings = join_all((0..LANES).map(|_| self.end_jobs()));
        let done = self.ledger.until(|ledger| ledger.is_done().then_some(()));
        before(join3(takes, endings, self.renew_jobs()), before(self.shut_down(), done)).await;
    }

    /// Fills the free slots until the worker is closed. A take in flight is awaited, to return its jobs.
    async fn take_jobs(&self, turn: &Mutex<()>) {
        let closed = || self.ledger.until(|ledger| ledger.is_closed().then_some(()));
        let mut failures = 0_u32;
        while let Some(reserved) = before(closed(), self.reserve(turn)).await {
            let result = match reserved {
                Ok((count, _woken)) => self.take(count).await,
                Err(error) => Err(error),
            };
            let Err(error) = result else {
                failures = 0;
                continue;
            };
            failures = failures.saturating_add(1);
            if failures.is_power_of_two() {
                tracing::warn!(queue = self.queue, %error, "a worker cannot get jobs, and keeps trying");
            }
            self.node().sleep(if failures == 1 { TICK } else { SECOND }).await;
        }
    }

    /// Waits for free slots and for a job, and reserves the slots. One lane does so at a time, because a
    /// node wakes one client for each job, and that one must have room for it.
    async fn reserve(&self, turn: &Mutex<()>) -> Result<(usize, Option<impl Send + use<>>)> {
        let _turn = turn.lock().await;
        let expects_jobs = self.ledger.until(|ledger| ledger.expects_jobs()).await;
        let woken = match expects_jobs {
            true => None,
            false => Some(lines::wait_for_turn(&self.session, &self.queue, None).await?),
        };
        Ok((self.ledger.until(Ledger::reserve).await, woken))
    }

    async fn take(&self, count: usize) -> Result<()> {
        let demand = Demand { count, timeout_ms: millis(self.session.timeout) };
        let sent = self.client.uptime();
        let line = self.send(&self.session, Verb::Take, &demand).await;
        let (jobs, result) = match line.and_then(|line| parse(&line)) {
            Ok(jobs) => (jobs, Ok(())),
            Err(error) => (Vec::new(), Err(error)),
        };
        self.ledger.change(|ledger| ledger.on_taken(count, jobs, sent));
        result
    }

    async fn end_jobs(&self) {
        loop {
            let (reports, replies) = self.ledger.until(Ledger::take_endings).await;
            let lost = self.report(&self.client, &reports).await;
            self.ledger.change(|ledger| reports.iter().for_each(|(it, _)| ledger.on_settled(*it)));
            for (at, reply) in replies.into_iter().enumerate() {
                _ = reply.send(match &lost {
                    Ok(lost) if lost.contains(&at) => Err(job_lost()),
                    Ok(_) => Ok(()),
                    Err(error) => Err(error.clone()),
                });
            }
        }
    }

    /// No renewal waits for an earlier one, whose node may be lost.
    async fn renew_jobs(&self) {
        let rounds = stream::unfold((), |()| async { Some((self.next_renewal().await?, ())) });
        rounds.for_each_concurrent(None, |receipts| self.renew(receipts)).await;
    }

    async fn next_renewal(&self) -> Option<Vec<Receipt>> {
        loop {
            self.ledger.until(|ledger| ledger.has_jobs().then_some(())).await;
            // Timers stand still while the host is suspended, but deadlines do not.
            self.node().sleep(TICK).await.then_some(())?;
            let now = self.client.uptime();
            if let Some(receipts) = self.ledger.change_quietly(|ledger| ledger.begin_renewal(now)) {
                return Some(receipts);
            }
        }
    }

    async fn renew(&self, receipts: Vec<Receipt>) {
        let reports: Vec<_> = receipts.into_iter().map(|it| (it, Report::Renew)).collect();
        let sent = self.client.uptime();
        match self.report(&self.session, &reports).await {
            Ok(lost) => self.ledger.change(|ledger| {
                for (at, (receipt, _)) in reports.iter().enumerate() {
                    ledger.on_renewal(*receipt, (!lost.contains(&at)).then_some(sent));
                }
            }),
            Err(error) => {
                tracing::info!(queue = self.queue, %error, "a worker could not renew its jobs")
            }
        }
    }

    /// Resolves when a shutdown has returned the jobs that outlast it.
    async fn shut_down(&self) {
        let node = self.node();
        node.stopping().await;
        self.ledger.change(Ledger::close);
        while !node.releases_jobs() && node.sleep(TICK).await {}
        let running = self.ledger.read(Ledger::running).into_iter();
        let reports: Vec<_> = running.map(|receipt| (receipt, Report::Drop(Some(0)))).collect();
        // If this fails, their deadlines return them.
        _ = self.report(&self.session, &reports).await;
        let settled = self.ledger.until(|ledger| ledger.is_settled().then_some(()));
        before(async { while node.sleep(SECOND).await {} }, settled).await;
    }

    /// Returns the positions of the reports whose jobs were lost.
    async fn report(&self, client: &Client, reports: &[(Receipt, Report)]) -> Result<Vec<usize>> {
        match self.send(client, Verb::Confirm, &reports).await {
            Ok(_) => Ok(Vec::new()),
            Err(error) => match error.value() {
                Some(positions) if error.kind() == ErrorKind::Conflict => parse(positions),
                _ => Err(error),
            },
        }
    }

    /// Sends a write without an id. So many records would displace the idempotency keys of other clients.
    async fn send(
        &self,
        client: &Client,
        verb: Verb,
        body: &(impl Serialize + Sync),
    ) -> Result<String> {
        let request = new_request(&self.queue, verb.name(), Object::of(WORKER, body).finish()?)?;
        Write::new(verb, &request).send(client, &self.queue).await
    }
}

impl Claim {
    pub(crate) fn queue(&self) -> &str {
        &self.slots.queue
    }

    pub(crate) fn is_lost(&self) -> bool {
        let now = self.slots.client.uptime();
        !self.slots.ledger.read(|ledger| ledger.holds(self.receipt, now))
            || self.slots.node().cancels_jobs()
    }

    pub(crate) async fn lost(&self) {
        while !self.is_lost() && self.slots.node().sleep(TICK).await {}
    }

    /// Ends the delivery, whether or not the result is awaited.
    pub(crate) fn finish(&self, report: Report) -> BoxFuture<'static, Result<()>> {
        let (reply, result) = oneshot::channel();
        self.end(Some((report, reply)));
        result
            .map(|it| it.unwrap_or_else(|_| Err(unknown_outcome("this node has shut down"))))
            .boxed()
    }

    /// Records that a transaction has ended the delivery.
    pub(crate) fn on_ended(&self) {
        self.end(None);
    }

    fn end(&self, ending: Option<(Report, Reply)>) {
        if !self.has_ended.swap(true, Ordering::Relaxed) {
            self.slots.ledger.change(|ledger| ledger.end(self.receipt, ending));
        } else if let Some((_, reply)) = ending {
            _ = reply.send(Err(job_lost()));
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !*self.has_ended.get_mut() {
            // A job that a deployment interrupts needs no backoff.
            drop(self.finish(Report::Drop(self.slots.node().is_stopping().then_some(0))));
        }
    }
}

impl Drop for WorkerGuard {
    fn drop(&mut self) {
        self.0.ledger.change(Ledger::close);
    }
}

fn job_lost() -> Error {
    Error::new(ErrorKind::Conflict, "this worker no longer holds the job; nothing changed")
}
