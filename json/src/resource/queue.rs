//! The operations of `Queue`. A job is taken without a worker, under a deadline (JSON-11).

mod steering;
mod workers;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, lock::Mutex, stream};
use mosaik_collections::{
    JobId, JobState, NewJob, Queue, ReadError, Value,
    internal::{Attempt, Reopenable},
};
use mosaik_driver::LocalNode;
use mosaik_proto::{
    collections::{
        Blob,
        queue::{Answer, Command, Delivery, Failure, Receipt},
    },
    limits,
};

use super::{
    Line, Replica, Request, Resource, Response, Write, rust_type, versioned, write, write_error,
};
use crate::{
    arguments::{Arguments, Json},
    convert::{Object, ObjectWriter, elements},
    error::{Error, ErrorKind, Result},
    memory::{Buffers, MEMORY_PATIENCE, Step, cost::COPIES},
    operations::{
        Kind,
        subsets::{QueueRead, QueueWrite},
    },
    wait::{SECOND, TICK},
    wire::{JobKey, MAX_REQUEST_BYTES, NO_JOB, WORKER},
};

/// The time in which a job must be confirmed, unless `take` says otherwise.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The least size of a job in a command: a byte for each field.
const JOB_LEAST_BYTES: usize = 8;

impl<T: Value + Json> From<Queue<T, false>> for Resource {
    fn from(queue: Queue<T, false>) -> Self {
        reads(queue.clone()).reopens(queue, Queue::reopen)
    }
}

impl<T: Value + Json> From<Queue<T>> for Resource {
    fn from(queue: Queue<T>) -> Self {
        let waiters = Arc::new(Waiters { queue: queue.clone(), turn: Mutex::new(Arc::default()) });
        let written = queue.clone();
        let mut resource = reads(queue.clone())
            .writes(move |verb, request| any_write(written.clone(), verb, request))
            .in_transactions(Arc::new(queue.clone()))
            .reopens(queue, Queue::reopen);
        resource.wait = Some(Box::new(move |clock, _| Arc::clone(&waiters).wait(clock)));
        resource
    }
}

/// The clients that wait for a job. A job wakes one of them, so that not all send a command for it.
struct Waiters<T: Value> {
    queue: Queue<T>,
    /// Locked by the client that is next. Each client that was woken holds a clone of the `Arc`.
    turn: Mutex<Arc<()>>,
}

impl<T: Value> Waiters<T> {
    fn wait(self: Arc<Self>, clock: LocalNode) -> Response {
        let lines = stream::unfold((self, clock, None), |(this, clock, woken)| async move {
            // A client ends its request once it has the job. One that has stalled gives it up here.
            if let Some(_woken) = woken {
                clock.sleep(SECOND).await;
            }
            let woken = this.next_job(&clock).await;
            Some((Line(Object::default().finish(), None), (this, clock, Some(woken))))
        });
        Response::following(None, lines)
    }

    async fn next_job(&self, clock: &LocalNode) -> Arc<()> {
        let turn = self.turn.lock().await;
        loop {
            let updated = self.queue.when().updated();
            let ready = takeable(&self.queue);
            if ready >= Arc::strong_count(&turn) as u64 {
                return Arc::clone(&turn);
            }
            // No write shows that a woken client has left without its job.
            if ready == 0 || !clock.sleep(TICK).await {
                updated.await;
            }
        }
    }
}

fn reads<T: Value + Json, const W: bool>(queue: Queue<T, W>) -> Resource {
    let replica = Replica::Raft(queue.admin(), queue.when().clone());
    let resource =
        Resource::new(Kind::Queue, rust_type::<(T,)>("Queue"), replica).marks(queue.clone());
    resource.reads(move |verb, request| match verb {
        QueueRead::Stats => Response::one(stats(&queue).map_err(Error::unavailable)?),
        QueueRead::DeadLetters => dead_letters(&queue, &request.arguments),
        QueueRead::Jobs => steering::list(&queue, &request.arguments),
        QueueRead::Watch => steering::watch_dead_letters(&queue, request),
    })
}

fn stats<T: Value, const W: bool>(queue: &Queue<T, W>) -> Result<Object, ReadError> {
    let stats = queue.try_stats()?;
    Ok(Object::of("ready", &stats.ready)
        .with("delayed", &stats.delayed)
        .with("blocked", &stats.blocked)
        .with("running", &stats.running)
        .with("dead", &stats.dead)
        .with("bytes", &stats.bytes)
        .with("workers", &stats.workers)
        .with("oldest_ms", &stats.oldest.map(millis))
        .with_some("paused", queue.try_is_paused()?.then_some(true)))
}

fn dead_letters<T: Value + Json, const W: bool>(
    queue: &Queue<T, W>,
    arguments: &Arguments<'_>,
) -> Result<Response> {
    let letters = queue.scan_jobs(Some(JobState::Dead), None).take(arguments.limit()?);
    Ok(Response::streamed(letters.map(|letter| {
        let job = letter.job.map_err(|why| {
            Error::new(ErrorKind::Unconvertible, why).with_key(Some(letter.id.to_string()))
        })?;
        let line = Object::of("id", &letter.id).with("deliveries", &letter.deliveries);
        let cause = letter.cause.map(|cause| cause.to_string());
        line.with("cause", &cause).with("value", &job).finish()
    })))
}

fn any_write<T: Value + Json>(
    queue: Queue<T>,
    verb: QueueWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let arguments = &request.arguments;
    let command = match verb {
        QueueWrite::Take if arguments.has(WORKER) => return workers::take(queue, request),
        QueueWrite::Confirm if arguments.has(WORKER) => return workers::report(queue, request),
        QueueWrite::Push => return push(queue, arguments),
        QueueWrite::Postpone => return steering::postpone(queue, arguments),
        QueueWrite::Replace => return steering::replace(queue, arguments),
        QueueWrite::Pause => return write(move || queue.pause(), versioned),
        QueueWrite::Resume => return write(move || queue.resume(), versioned),
        QueueWrite::Purge => return steering::purge(queue, arguments),
        QueueWrite::Take => {
            let timeout = arguments.lifetime("timeout_ms")?.unwrap_or(TIMEOUT);
            arguments.wait()?;
            return Ok(take(queue, timeout, Arc::clone(&request.context.buffers)).boxed());
        }
        QueueWrite::Revive => {
            let id = arguments.required("id")?;
            let result = |id: Option<JobId>| {
                Ok(Object::of("id", &id.ok_or_else(|| Error::not_found("no such dead letter"))?))
            };
            return write(move || queue.revive(id), result);
        }
        QueueWrite::Remove => {
            let id = arguments.required("id")?;
            let result = |existed: bool| {
                existed.then(Object::default).ok_or_else(|| Error::not_found("no such job"))
            };
            return write(move || queue.remove(id), result);
        }
        QueueWrite::Confirm => Command::Confirm(receipt(arguments)?),
        QueueWrite::Extend => {
            let time_ms = millis(arguments.lifetime("timeout_ms")?.unwrap_or(TIMEOUT));
            Command::Extend { receipt: receipt(arguments)?, time_ms }
        }
        QueueWrite::Reject => {
            let reason: String = arguments.optional("reason")?.unwrap_or_default();
            Command::Release {
                receipt: receipt(arguments)?,
                cause: rejection(&reason),
                delay_ms: None,
            }
        }
        QueueWrite::Release => {
            let delay_ms = arguments.millis("delay_ms")?.map(millis);
            Command::Release { receipt: receipt(arguments)?, cause: Failure::Retried, delay_ms }
        }
    };
    write(move || queue.execute(command), |(version, _)| versioned(version))
}

fn push<T: Value + Json>(queue: Queue<T>, arguments: &Arguments<'_>) -> Result<Write> {
    let is_batch = arguments.has("values");
    let jobs = new_jobs(arguments)?;
    write(
        move || queue.push_many(jobs),
        move |ids| {
            Ok(if is_batch { Object::of("ids", &ids) } else { Object::of("id", &ids.first()) })
        },
    )
}

pub(super) fn new_jobs<T: Json>(arguments: &Arguments<'_>) -> Result<Vec<NewJob<T>>> {
    let delay = arguments.millis("delay_ms")?.unwrap_or_default();
    let keys = [job_key(arguments, "order_key")?, job_key(arguments, "once")?];
    if arguments.has("values") && arguments.has("once") {
        return Err(arguments.invalid("once", "cannot be combined with `values`"));
    }
    check_count(arguments)?;
    let job = |value: T| NewJob::new(value).after(delay).with_keys(keys.clone());
    Ok(arguments.values()?.into_iter().map(job).collect())
}

/// Reads a key, which is a string, or comes encoded from a typed client.
fn job_key(arguments: &Arguments<'_>, name: &str) -> Result<Option<Blob>> {
    if arguments.text(name).is_some_and(|text| text.starts_with('{')) {
        return Ok(Some(arguments.required::<JobKey>(name)?.encoded.into()));
    }
    let key = if name == "once" { arguments.once()? } else { arguments.optional(name)? };
    Ok(key.map(|key| mosaik_proto::wire::encode(&key).into()))
}

fn rejection(reason: &str) -> Failure {
    Failure::Rejected(reason[..reason.floor_char_boundary(limits::QUEUE_REASON_BYTES)].into())
}

/// Refuses a push that no command can hold, before its jobs take a hundred times the size of their text.
pub(crate) fn check_count(arguments: &Arguments<'_>) -> Result<()> {
    let Some(values) = arguments.text("values") else { return Ok(()) };
    let key_bytes = job_key(arguments, "order_key")?.map_or(0, |key| key.len());
    let most = limits::COMMAND_BYTES / (JOB_LEAST_BYTES + key_bytes);
    let may_exceed = values.len() / 2 > most && !arguments.is_dry_run();
    if may_exceed && elements(values).is_some_and(|mut values| values.nth(most).is_some()) {
        let limit = limits::COMMAND_BYTES;
        let why = format_args!(
            "so many jobs exceed the limit of {limit} bytes for a write; nothing changed"
        );
        return Err(Error::new(ErrorKind::TooLarge, why));
    }
    Ok(())
}

/// Returns the mean size of the jobs, or zero if none is ready.
fn expected_job_bytes<T: Value>(queue: &Queue<T>) -> u64 {
    let stats = queue.try_stats().unwrap_or_default();
    let jobs = stats.ready + stats.delayed + stats.blocked + stats.running + stats.dead;
    if stats.ready == 0 { 0 } else { stats.bytes / jobs }
}

/// Returns the number of jobs that a `take` can get.
fn takeable<T: Value>(queue: &Queue<T>) -> u64 {
    if queue.try_is_paused() == Ok(true) { 0 } else { queue.try_stats().map_or(0, |it| it.ready) }
}

/// A client that polls an empty queue writes nothing, so the replica must be current.
async fn sync_if_empty<T: Value>(queue: &Queue<T>) -> Result<()> {
    if takeable(queue) > 0 {
        return Ok(());
    }
    Replica::Raft(queue.admin(), queue.when().clone()).sync().await
}

async fn take<T: Value + Json>(
    queue: Queue<T>,
    timeout: Duration,
    buffers: Arc<Buffers>,
) -> Result<String> {
    sync_if_empty(&queue).await?;
    let is_replaying = Attempt::current().is_some_and(|it| it.is_replaying());
    // A refusal would say that nothing has changed.
    let is_charged = !is_replaying && buffers.memory().is_limited();
    let bytes = if is_charged { COPIES * expected_job_bytes(&queue) } else { 0 };
    let _reserved = buffers.admit(Step::Delivery, bytes, MEMORY_PATIENCE).await?;
    // An earlier attempt at this request may have taken the last job.
    while takeable(&queue) > 0 || Attempt::current().is_some_and(|it| it.is_replaying()) {
        let command = Command::Take { count: 1, timeout_ms: millis(timeout) };
        let (_, answer) = queue.execute(command).await.map_err(write_error)?;
        let Answer::Taken(deliveries) = answer else { break };
        let Some(delivery) = deliveries.first() else { break };
        match job::<T>(delivery) {
            Ok(line) => return Ok(line),
            Err(error) => return_unconvertible(&queue, delivery.receipt, &error).await,
        }
    }
    Ok(NO_JOB.into())
}

fn job<T: Value + Json>(delivery: &Delivery) -> Result<String> {
    let Receipt { id, token, .. } = delivery.receipt;
    let job = Object::of("id", &id)
        .with("receipt", &format!("{id}-{token}"))
        .with("token", &token)
        .with("deliveries", &delivery.deliveries);
    Object::default().with_json("job", &with_value::<T, false>(job, delivery)?).finish()
}

fn with_value<T: Value + Json, const EXACT: bool>(
    job: ObjectWriter<EXACT>,
    delivery: &Delivery,
) -> Result<String> {
    let value =
        T::decode(&delivery.payload).map_err(|why| Error::new(ErrorKind::Unconvertible, why))?;
    let job = job.with("value", &value).finish()?;
    if job.len() > MAX_REQUEST_BYTES {
        return Err(Error::new(ErrorKind::Unconvertible, "the job's JSON is too large"));
    }
    Ok(job)
}

/// JSON-09: counts a failed delivery, as a Rust worker does for a job that it cannot decode.
async fn return_unconvertible<T: Value>(queue: &Queue<T>, receipt: Receipt, error: &Error) {
    tracing::error!(job = receipt.id.0, %error, "returning a job that has no JSON form");
    let release = Command::Release { receipt, cause: Failure::Undecodable, delay_ms: None };
    // If this fails, the job's deadline returns it.
    let _ = queue.execute(release).await;
}

pub(super) fn receipt(arguments: &Arguments<'_>) -> Result<Receipt> {
    let text: String = arguments.required("receipt")?;
    let parse = |(id, token): (&str, &str)| {
        let fields = (id.parse::<u64>().ok()?, token.parse::<u64>().ok()?);
        mosaik_proto::wire::decode(&mosaik_proto::wire::encode(&fields)).ok()
    };
    let receipt = text.split_once('-').and_then(parse);
    receipt.ok_or_else(|| arguments.invalid("receipt", "expected the receipt that `take` returned"))
}

fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}
