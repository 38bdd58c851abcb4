//! The requests of a worker without a replica, each of which concerns many jobs (JSON-80).

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::join_all};
use mosaik_collections::{Queue, Value};
use mosaik_driver::LocalNode;
use mosaik_proto::collections::queue::{Answer, Command, Delivery, Failure, Receipt, SLOTS};
use serde::de::DeserializeOwned;

use super::{
    super::{Request, Write, write_error},
    rejection, return_unconvertible, sync_if_empty, takeable, with_value,
};
use crate::{
    arguments::Json,
    convert::{ExactObject, Object},
    error::{Error, ErrorKind, Result, unknown_outcome},
    memory::{MEMORY_PATIENCE, Step, cost::COPIES},
    wait::before,
    wire::{Demand, MAX_REQUEST_BYTES, Report, WORKER},
};

/// The size beyond which a `take` adds no further job.
const TAKE_BYTES: usize = 1 << 20;
/// The reports in one request. A worker renews the jobs in its slots, and as many that are ending.
const REPORTS: usize = 2 * SLOTS as usize;
const CUT_OFF_AFTER: Duration = Duration::from_secs(2);
const NO_QUORUM: &str = "the leader or the quorum was lost";

pub(super) fn take<T: Value + Json>(queue: Queue<T>, request: &Request<'_>) -> Result<Write> {
    let Demand { count, timeout_ms } = argument(request)?;
    let buffers = Arc::clone(&request.context.buffers);
    Ok(async move {
        sync_if_empty(&queue).await?;
        if takeable(&queue) == 0 {
            return respond(&queue, &[]).await;
        }
        let (count, bytes) = batch(&queue, count.min(SLOTS as usize));
        let bytes = if buffers.memory().is_limited() { COPIES * bytes as u64 } else { 0 };
        let _reserved = buffers.admit(Step::Delivery, bytes, MEMORY_PATIENCE).await?;
        let command = Command::Take { count: count as u32, timeout_ms };
        match queue.execute(command).await.map_err(write_error)? {
            (_, Answer::Taken(deliveries)) => respond(&queue, &deliveries).await,
            _ => respond(&queue, &[]).await,
        }
    }
    .boxed())
}

/// Applies each report by itself. The error for lost jobs has their positions as its value.
pub(super) fn report<T: Value>(queue: Queue<T>, request: &Request<'_>) -> Result<Write> {
    let reports: Vec<(Receipt, Report)> = argument(request)?;
    if reports.len() > REPORTS {
        return Err(Error::invalid("arguments", format_args!("more than {REPORTS} reports")));
    }
    let clock = request.context.clock.clone();
    Ok(async move {
        let writes = reports.into_iter().map(|(receipt, it)| queue.execute(command(receipt, it)));
        let results = before(cut_off(&queue, &clock), join_all(writes)).await;
        let results = results.ok_or_else(|| unknown_outcome(NO_QUORUM))?.into_iter();
        conclude(&Vec::from_iter(results.map(|result| result.err().map(write_error))))
    }
    .boxed())
}

/// Resolves when this node has lacked a quorum for longer than an election takes. Its writes would wait
/// for the client's whole timeout, while other nodes may have one.
async fn cut_off<T: Value>(queue: &Queue<T>, clock: &LocalNode) {
    loop {
        queue.when().offline().await;
        if before(clock.sleep(CUT_OFF_AFTER), queue.when().online()).await.is_none() {
            return;
        }
    }
}

fn argument<T: DeserializeOwned>(request: &Request<'_>) -> Result<T> {
    // The record of an id follows one write at a time.
    if request.header.id.is_some() {
        return Err(Error::invalid("arguments", "the request of a worker cannot have an id"));
    }
    let text = request.arguments.text(WORKER).unwrap_or_default();
    serde_json::from_str(text).map_err(|why| Error::invalid("arguments", why))
}

/// Returns how many jobs to take, and their expected size.
fn batch<T: Value>(queue: &Queue<T>, wanted: usize) -> (usize, usize) {
    let mut bytes = 0;
    for (count, size) in queue.ready_sizes(wanted).into_iter().enumerate() {
        if count > 0 && bytes + size > TAKE_BYTES {
            return (count, bytes);
        }
        bytes += size;
    }
    (wanted, bytes)
}

/// Converts the jobs, and returns those to the queue that the response cannot have.
async fn respond<T: Value + Json>(queue: &Queue<T>, deliveries: &[Delivery]) -> Result<String> {
    let mut jobs = Vec::new();
    let mut bytes = 0;
    let mut returns = Vec::new();
    for delivery in deliveries {
        let receipt = delivery.receipt;
        // A delivery that has ended already is left out.
        let Some(is_last_attempt) = queue.is_last_attempt(receipt) else { continue };
        let job = ExactObject::of("receipt", &receipt)
            .with("deliveries", &delivery.deliveries)
            .with("is_last_attempt", &is_last_attempt);
        match with_value::<T, true>(job, delivery) {
            Ok(job) if bytes + job.len() <= MAX_REQUEST_BYTES => {
                bytes += job.len();
                jobs.push(job);
            }
            Ok(_) => {
                // If this fails, the job's deadline returns it.
                let postponed = queue.execute(Command::Postpone { receipt, delay_ms: 0 });
                returns.push(postponed.map(drop).boxed());
            }
            Err(error) => {
                returns.push(
                    async move { return_unconvertible(queue, receipt, &error).await }.boxed(),
                );
            }
        }
    }
    join_all(returns).await;
    Ok(format!("[{}]", jobs.join(",")))
}

fn command(receipt: Receipt, report: Report) -> Command {
    let release = |cause, delay_ms| Command::Release { receipt, cause, delay_ms };
    match report {
        Report::Confirm => Command::Confirm(receipt),
        Report::Renew => Command::Extend { receipt, time_ms: 0 },
        Report::Postpone(delay_ms) => Command::Postpone { receipt, delay_ms },
        Report::RetryAfter(delay_ms) => release(Failure::Retried, Some(delay_ms)),
        Report::Drop(delay_ms) => release(Failure::Dropped, delay_ms),
        Report::Reject(reason) => release(rejection(&reason), None),
    }
}

/// Returns the result of a request from the error of each of its writes.
fn conclude(errors: &[Option<Error>]) -> Result<String> {
    let is_lost = |error: &Error| error.kind() == ErrorKind::Conflict;
    if let Some(failure) = errors.iter().flatten().find(|error| !is_lost(error)) {
        // After any other error, a repetition would call the jobs lost that this attempt has ended.
        let may_be_applied = |error: &Option<Error>| {
            error.as_ref().is_none_or(|error| error.kind() == ErrorKind::UnknownOutcome)
        };
        if errors.iter().any(may_be_applied) {
            return Err(unknown_outcome(NO_QUORUM));
        }
        return Err(failure.clone());
    }
    let lost: Vec<_> = (0..errors.len()).filter(|at| errors[*at].is_some()).collect();
    if lost.is_empty() {
        return Object::default().finish();
    }
    Err(Error::new(ErrorKind::Conflict, "a job was lost").with_value(format!("{lost:?}")))
}
