//! `txn`: conditions and writes on several names of one store (JSON-24).

mod batch;
mod participants;

use std::{collections::BTreeMap, sync::Arc};

use futures::{FutureExt, future::BoxFuture};
use mosaik_collections::{StoreTransaction, internal::Batch};
use mosaik_proto::ids::GroupId;

use super::{
    Replica, Request, Resource, Write,
    comparison::{self, Comparisons},
    matched,
};
use crate::{
    arguments::Arguments,
    error::{Error, ErrorKind, Result},
    operations::{
        Verb,
        subsets::{StoreWrite, Subset},
    },
};

/// The conditions and steps of one transaction, together.
const TERMS: usize = 1_000;

/// A writer handle that transactions can use.
pub(crate) trait Participant: Send + Sync + 'static {
    fn group(&self) -> GroupId;

    /// Returns `None` for a standalone collection.
    fn begin(&self) -> Option<StoreTransaction>;

    /// Runs before a transaction that has this participant.
    fn prepare(&self) -> BoxFuture<'_, ()> {
        std::future::ready(()).boxed()
    }

    fn condition(&self, arguments: &Arguments<'_>) -> Result<Term> {
        Err(arguments.invalid("name", "only a map, a set or a lock can have a condition"))
    }

    /// `verb` is `None` if the step has an `op` that does not exist.
    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term>;

    /// Converts a batch of an import. Returns `None` if this handle or operation has none.
    fn batch(&self, _request: &Request<'_>) -> Result<Option<Batch>> {
        Ok(None)
    }
}

/// A converted condition or step, which adds itself to each attempt at the transaction.
pub(crate) type Term =
    Box<dyn Fn(StoreTransaction, &mut Comparisons) -> Result<StoreTransaction> + Send + Sync>;

/// Returns the participant that the same `Api`, and so the same audience, has under a name now.
pub(crate) type Directory = Arc<dyn Fn(&str) -> Result<Option<Arc<dyn Participant>>> + Send + Sync>;

/// The participants of one transaction.
struct Participants<'a> {
    /// The one that the request was sent to.
    addressed: Arc<dyn Participant>,
    others: BTreeMap<String, Arc<dyn Participant>>,
    directory: &'a Directory,
    /// The name that was not found.
    missing: Option<String>,
}

impl Resource {
    /// Adds `txn` and batches to the writes, and lets the transactions of other names use this one.
    pub(super) fn in_transactions(mut self, participant: Arc<dyn Participant>) -> Self {
        self.participant = Some(Arc::clone(&participant));
        let replica = self.replica.clone();
        let other_write = self.write.take().expect("a participant is a writer");
        self.write = Some(Box::new(move |request| {
            if let Some(header) = &request.batch {
                return batch::convert(Arc::clone(&participant), header, request);
            }
            match StoreWrite::of(request.verb) {
                Some(StoreWrite::Txn) => {
                    convert(Arc::clone(&participant), replica.clone(), request)
                }
                None => other_write(request),
            }
        }));
        self
    }
}

fn convert(
    addressed: Arc<dyn Participant>,
    replica: Replica,
    request: &Request<'_>,
) -> Result<Write> {
    let conditions = request.arguments.objects("if")?;
    let steps = request.arguments.objects("then")?;
    let condition_count = request.arguments.count("if");
    let count = condition_count + request.arguments.count("then");
    if count > TERMS {
        let why = format_args!(
            "the transaction has {count} conditions and steps, limit {TERMS}; nothing changed"
        );
        return Err(Error::new(ErrorKind::TooLarge, why));
    }
    if addressed.begin().is_none() {
        return Err(standalone());
    }
    let directory = &request.context.directory;
    let mut participants =
        Participants { addressed, others: BTreeMap::new(), directory, missing: None };
    // A lock is looked up in the local replica. So is a job that fails or has follow-ups, which the client
    // may have taken through another node.
    let reads_replica = condition_count > 0
        || has_step(request, Verb::Release)
        || has_step(request, Verb::Confirm) && has_step(request, Verb::Push);
    let terms = match (participants.terms(conditions, steps), participants.missing.take()) {
        (Err(error), Some(name)) if !request.arguments.flag("dry_run")? => {
            return Ok(confirm_missing(name, error, replica, Arc::clone(directory)).boxed());
        }
        (terms, _) => terms?,
    };
    let Participants { addressed, others, .. } = participants;
    Ok(async move {
        addressed.prepare().await;
        for participant in others.values() {
            participant.prepare().await;
        }
        if reads_replica {
            replica.sync().await?;
        }
        let prepare = |comparisons: &mut Comparisons| {
            let transaction = addressed.begin().ok_or_else(standalone)?;
            terms.iter().try_fold(transaction, |transaction, term| term(transaction, comparisons))
        };
        matched(comparison::commit(prepare, StoreTransaction::commit).await?)?.finish()
    }
    .boxed())
}

pub(super) fn has_step(request: &Request<'_>, verb: Verb) -> bool {
    let mut steps = request.arguments.objects("then").into_iter().flatten().flatten();
    steps.any(|step| verb_of(&step).is_ok_and(|found| found == Some(verb)))
}

fn verb_of(step: &Arguments<'_>) -> Result<Option<Verb>> {
    Ok(step.required::<String>("op")?.parse().ok())
}

/// Fails with `error` only if a current replica lacks the name too. One that is behind or cut off does
/// not know of a name that was just created, and the client would not try another node.
async fn confirm_missing(
    name: String,
    error: Error,
    replica: Replica,
    directory: Directory,
) -> Result<String> {
    replica.sync().await?;
    Err(if directory(&name)?.is_some() { not_open(&name) } else { error })
}

pub(crate) fn not_open(name: &str) -> Error {
    Error::unavailable(format_args!(
        "the serving node has not opened `{name}` yet; nothing changed"
    ))
}

fn standalone() -> Error {
    let why = "a transaction needs the collections of a `Store`, and this one is standalone; \
        nothing changed";
    Error::new(ErrorKind::Invalid, why)
}

impl Participants<'_> {
    fn terms<'a>(
        &mut self,
        conditions: impl Iterator<Item = Result<Arguments<'a>>>,
        steps: impl Iterator<Item = Result<Arguments<'a>>>,
    ) -> Result<Vec<Term>> {
        let mut terms = Vec::new();
        for condition in conditions {
            let condition = condition?;
            terms.push(self.find(&condition)?.condition(&condition)?);
        }
        for step in steps {
            let step = step?;
            terms.push(self.find(&step)?.step(verb_of(&step)?, &step)?);
        }
        Ok(terms)
    }

    /// Returns the participant that a condition or step names.
    fn find(&mut self, term: &Arguments<'_>) -> Result<Arc<dyn Participant>> {
        let Some(name) = term.optional::<String>("name")? else {
            return Ok(Arc::clone(&self.addressed));
        };
        let Some(participant) = (self.directory)(&name)? else {
            self.missing = Some(name.clone());
            let why = format_args!(
                "`{name}` is no map, set, vector, cell, counter, queue, log or lock that the same \
                 `Api` serves for writing"
            );
            return Err(term.invalid("name", why));
        };
        if participant.group() != self.addressed.group() {
            return Err(term.invalid("name", format_args!("`{name}` is not in the same `Store`")));
        }
        self.others.insert(name, Arc::clone(&participant));
        Ok(participant)
    }
}
