//! The operations by which operators see and steer the jobs of a `Queue`.

use std::time::UNIX_EPOCH;

use futures::StreamExt;
use mosaik_collections::{DeadLetter, JobId, JobInfo, JobState, Queue, Undecodable, Value};
use mosaik_proto::{collections::queue::Command, limits};

use super::{
    super::{Request, Response, Write, versioned, watch, write},
    millis, new_jobs, receipt,
};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::Result,
};

/// The number of jobs in a page, unless the request says otherwise.
const PAGE: usize = 100;
const STATES: [(&str, JobState); 5] = [
    ("ready", JobState::Ready),
    ("delayed", JobState::Delayed),
    ("blocked", JobState::Blocked),
    ("running", JobState::Running),
    ("dead", JobState::Dead),
];

pub(super) fn list<T: Value + Json, const W: bool>(
    queue: &Queue<T, W>,
    arguments: &Arguments<'_>,
) -> Result<Response> {
    let state = if arguments.has("state") { state(arguments)? } else { None };
    let limit = arguments.optional("limit")?.unwrap_or(PAGE);
    // A shorter page would look like the last one.
    if limit > limits::QUEUE_PAGE {
        let why = format_args!("must be at most {}; continue with `after`", limits::QUEUE_PAGE);
        return Err(arguments.invalid("limit", why));
    }
    let jobs = queue.scan_jobs(state, arguments.optional("after")?);
    Ok(Response::streamed(jobs.take(limit).map(line)))
}

fn line<T: Json>(job: JobInfo<T>) -> Result<String> {
    let state = STATES.iter().find(|(_, state)| *state == job.state).map(|(name, _)| name);
    let line = Object::of("id", &job.id)
        .with("state", &state)
        .with("deliveries", &job.deliveries)
        .with("crashes", &job.crashes)
        .with("due_ms", &millis(job.due.duration_since(UNIX_EPOCH).unwrap_or_default()))
        .with_some("node", job.node.map(|node| node.to_string()))
        .with_some("cause", job.cause.map(|cause| cause.to_string()));
    with_job(line, &job.job).finish()
}

pub(super) fn watch_dead_letters<T: Value + Json, const W: bool>(
    queue: &Queue<T, W>,
    request: &Request<'_>,
) -> Result<Response> {
    let shape = |line: Object, id: &JobId, letter: &DeadLetter<T>| {
        let line = line.with("id", id).with("deliveries", &letter.deliveries);
        with_job(line.with("cause", &letter.cause.to_string()), &letter.job)
    };
    watch::raft::<JobId, DeadLetter<T>>(request, queue.version(), queue.clone(), shape)
}

/// A job of a newer program still has to be found, and removed.
fn with_job<T: Json>(line: Object, job: &Result<T, Undecodable>) -> Object {
    match job {
        Ok(value) => line.with("value", value),
        Err(why) => line.with("undecodable", &why.to_string()),
    }
}

pub(super) fn postpone<T: Value>(queue: Queue<T>, arguments: &Arguments<'_>) -> Result<Write> {
    let delay = arguments.millis("delay_ms")?;
    let delay_ms = millis(delay.ok_or_else(|| arguments.invalid("delay_ms", "missing"))?);
    let command = Command::Postpone { receipt: receipt(arguments)?, delay_ms };
    write(move || queue.execute(command), |(version, _)| versioned(version))
}

pub(super) fn replace<T: Value + Json>(
    queue: Queue<T>,
    arguments: &Arguments<'_>,
) -> Result<Write> {
    let job = new_jobs(arguments)?.pop().ok_or_else(|| arguments.invalid("value", "missing"))?;
    arguments.required::<String>("once")?;
    write(move || queue.replace(job), |id| Ok(Object::of("id", &id)))
}

pub(super) fn purge<T: Value>(queue: Queue<T>, arguments: &Arguments<'_>) -> Result<Write> {
    let state = state(arguments)?;
    write(move || queue.purge(state), |count| Ok(Object::of("count", &count)))
}

/// Reads `state`, which is `None` for "all".
fn state(arguments: &Arguments<'_>) -> Result<Option<JobState>> {
    let name: String = arguments.required("state")?;
    match STATES.iter().find(|(known, _)| *known == name) {
        Some((_, state)) => Ok(Some(*state)),
        None if name == "all" => Ok(None),
        None => {
            Err(arguments
                .invalid("state", "expected ready, delayed, blocked, running, dead or all"))
        }
    }
}
