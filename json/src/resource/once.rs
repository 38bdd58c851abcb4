//! Executes a write that has an id, or answers it from its record (JSON-39, JSON-40).

use std::time::Duration;

use mosaik_collections::{
    Version,
    internal::{Attempt, Progress, RequestId, Retention},
};

use super::{
    Replica, Request, Resource, Write, locks::not_held, transaction::has_step, versioned,
    write_error,
};
use crate::{
    error::{
        Error, ErrorKind, KEY_FIELD, NO_STORE, Reason, Result, unknown_for_good, unknown_outcome,
    },
    operations::Verb,
    wait::TICK,
    wire::{NO_JOB, WriteId},
};

/// How often a request begins again because another node executes it too.
const RESTARTS: usize = 8;
/// For how many ticks a `purge` or `drop` waits for progress of the node that has begun it.
const PATIENCE_TICKS: usize = 10;
/// How the recorded response of a failed request begins.
const FAILED: &str = r#"{"error":"#;

/// A write with an id.
pub(crate) struct Once<'a> {
    pub(crate) resource: &'a Resource,
    pub(crate) request: &'a Request<'a>,
    pub(crate) id: &'a WriteId,
    pub(crate) fingerprint: [u8; 16],
    /// For how long the client still waits.
    pub(crate) remaining: Duration,
}

impl Once<'_> {
    /// Runs `write`, which is the converted request.
    pub(crate) async fn run(self, mut write: Write) -> Result<String> {
        let Self { resource, request, id, fingerprint, remaining } = self;
        // LOCK-10: the lock itself knows the id for as long as the claim lasts.
        let is_brief = request.verb == Verb::Lock && !id.is_chosen;
        let random = if is_brief { Retention::Brief } else { Retention::Hour };
        let retention = if id.is_chosen { Retention::Lasting } else { random };
        let attempt = |id| match &resource.replica {
            Replica::Raft(_, when) => {
                Attempt::new(when, RequestId { id, fingerprint, remaining, retention })
            }
            Replica::Eventual(_) | Replica::None => None,
        };
        let scoped = request.header.token.as_ref().and_then(|token| attempt(id.scoped_hash(token)));
        let Some(shared) = attempt(id.hash()) else {
            return if is_brief { write.await } else { Err(no_store(request.verb)) };
        };
        for _ in 0..RESTARTS {
            let (attempt, begun) = match &scoped {
                Some(scoped) => Self::begin_either(scoped, &shared),
                None => (&shared, shared.begin()),
            };
            let (progress, version) = begun.ok_or_else(reused)?;
            let failed =
                |_| Error::unavailable("the store could not evict old ids; nothing changed");
            let buffers = &request.context.buffers;
            if !attempt.make_room(buffers.free_bytes()).await.map_err(failed)? {
                let why = "the store has too many recent writes with ids; nothing changed";
                return if is_brief { write.await } else { Err(Error::unavailable(why)) };
            }
            // JSON-43: the record of a random id expires, and a full node must take removals.
            if !attempt.fits(buffers.free_bytes(), self.stores()) {
                return Err(buffers.full(
                    "to remember another idempotency key; nothing changed. Remove entries, raise the \
                     memory limit, or write without a key",
                ));
            }
            let result = match progress {
                Progress::Done(line) if line.starts_with(FAILED) => {
                    return Err(Error::from_json(&line));
                }
                Progress::Done(line) => return Ok(line),
                Progress::Forgotten if request.verb == Verb::Lock => return Err(not_held()),
                Progress::Forgotten => {
                    let why = "the request was executed before, and its result is no longer stored";
                    return Err(unknown_for_good(why));
                }
                Progress::Applied(note) => self.resume(attempt, write, version, note).await,
                Progress::Open => attempt.run(write).await,
            };
            let result = self.end(attempt, result).await;
            if !attempt.is_overtaken() {
                return result;
            }
            write = resource.convert(request)?;
        }
        Err(unknown_outcome("other nodes are executing it too"))
    }

    /// JSON-44: begins the attempt under a token's own id, unless the one that all callers share has
    /// a result, as stored data may.
    fn begin_either<'a>(
        scoped: &'a Attempt,
        shared: &'a Attempt,
    ) -> (&'a Attempt, Option<(Progress, Version)>) {
        let own = scoped.begin();
        let common = shared.begin();
        scoped.yield_to(shared);
        shared.yield_to(scoped);
        let has_result = |begun: &Option<_>| !matches!(begun, None | Some((Progress::Open, _)));
        if has_result(&own) || !has_result(&common) { (scoped, own) } else { (shared, common) }
    }

    /// Returns true if the request stores a value.
    fn stores(&self) -> bool {
        let storing = [Verb::Put, Verb::Push, Verb::Append, Verb::Add, Verb::Replace];
        match self.request.verb {
            Verb::Txn => storing.into_iter().any(|verb| has_step(self.request, verb)),
            verb => storing.contains(&verb),
        }
    }

    /// Continues after the command that another attempt has applied at `version`.
    async fn resume(
        &self,
        attempt: &Attempt,
        write: Write,
        version: Version,
        note: u64,
    ) -> Result<String> {
        attempt.replay(version, note);
        match self.request.verb {
            // A transaction is recorded only if its conditions hold.
            Verb::Txn => versioned(version)?.finish(),
            Verb::Unlock => match attempt.take_applied().and_then(|applied| applied.matched) {
                Some(true) => versioned(version)?.finish(),
                Some(false) => Err(not_held()),
                None => Err(no_response()),
            },
            Verb::DelPrefix => versioned(version)?.with("count", &note).finish(),
            // These take several writes, and would now remove what was added since the first.
            Verb::Purge | Verb::Drop => {
                for _ in 0..PATIENCE_TICKS {
                    self.request.context.clock.sleep(TICK).await;
                    if attempt.refresh() {
                        break;
                    }
                }
                // Recording this stops the other node.
                Err(unknown_for_good("the request has begun, and may be incomplete"))
            }
            _ => attempt.run(write).await,
        }
    }

    /// Records a result, if another attempt may be in flight or may follow.
    async fn end(&self, attempt: &Attempt, result: Result<String>) -> Result<String> {
        let WriteId { is_chosen, is_repeated, .. } = *self.id;
        if attempt.is_overtaken() || !(is_chosen || is_repeated) {
            return result;
        }
        let progress = match &result {
            // The result of a `lock` is the state of its claim, which changes.
            _ if self.request.verb == Verb::Lock => return self.unrecorded(attempt, result).await,
            // A client that waits for a job asks again with the same key.
            Ok(line) if line == NO_JOB && (is_repeated || attempt.has_record()) => Progress::Open,
            Ok(line) if line != NO_JOB => Progress::Done(line.clone()),
            Err(error) if is_recorded(error) => Progress::Done(error.to_json()),
            _ => return self.unrecorded(attempt, result).await,
        };
        let has_taken_effect = result.is_ok() && attempt.has_record() && progress != Progress::Open;
        match attempt.end(progress, self.request.context.buffers.free_bytes()).await {
            Err(error) if !has_taken_effect => Err(write_error(error)),
            _ => result,
        }
    }

    /// Checks a result that no command vouches for. The replica may have lacked the record when the attempt began.
    async fn unrecorded(&self, attempt: &Attempt, result: Result<String>) -> Result<String> {
        // A success follows a write or a read barrier, but a refusal may be local.
        if let Err(error) = &result
            && !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::UnknownOutcome)
        {
            self.resource.replica.sync().await?;
        }
        _ = attempt.refresh();
        result
    }
}

/// Returns true if an error is final for the id of its write. After any other, a repetition may succeed.
pub(crate) fn is_recorded(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotFound)
        || error.has(Reason::KeyUsedUp)
}

/// Returns the error of a node that lacks the response to another node's command (COL-44).
pub(super) fn no_response() -> Error {
    unknown_outcome("the serving node no longer has its result")
}

fn reused() -> Error {
    Error::invalid(KEY_FIELD, "this key was used for a different request")
}

fn no_store(verb: Verb) -> Error {
    let hint = if verb == Verb::Call { ", and a call has the argument `once`" } else { "" };
    Error::invalid(
        KEY_FIELD,
        format_args!(
            "{NO_STORE}{hint}; no request with this key has changed anything here, so send it without one"
        ),
    )
}
