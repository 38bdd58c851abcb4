//! The conditions and steps that each kind of collection has in a transaction, and its batches.

use std::future::ready;

use futures::{FutureExt, future::BoxFuture};
use mosaik_collections::{
    self as collections, Cell, Counter, Key, Log, OrderedKey, PriorityQueue, Queue,
    StoreTransaction, Transactional, Value,
    internal::{Batch, ClientClaim, ClientClaims},
};
use mosaik_proto::{
    collections::table::{Condition, Step},
    groups::Index,
    ids::GroupId,
};

use super::{
    super::{
        Request,
        locks::not_held,
        maps::{Served, insertion},
        queue::{new_jobs, receipt},
        sequences::{pushed_values, put_values, ranked_entries},
    },
    Participant, Term,
};
use crate::{
    arguments::{Arguments, Json},
    error::Result,
    operations::{
        Verb,
        subsets::{CellStep, CounterStep, KeyStep, LogStep, QueueStep, Subset, VecStep},
    },
};

/// Implements the methods that are the same for all collections.
macro_rules! in_store {
    () => {
        fn group(&self) -> GroupId {
            *self.group_id()
        }

        fn begin(&self) -> Option<StoreTransaction> {
            self.store_transaction()
        }
    };
}

impl Participant for Served {
    fn group(&self) -> GroupId {
        *self.map.admin().id()
    }

    fn begin(&self) -> Option<StoreTransaction> {
        self.map.store_transaction()
    }

    fn prepare(&self) -> BoxFuture<'_, ()> {
        if self.codec.is_set { ready(()).boxed() } else { self.try_enable_versions().boxed() }
    }

    fn condition(&self, arguments: &Arguments<'_>) -> Result<Term> {
        let Some(compared) = ["value", "version", "exists"]
            .into_iter()
            .find(|name| if self.codec.is_set { *name == "exists" } else { arguments.has(name) })
        else {
            let why = "expected one of `value`, `version` and `exists`";
            return Err(arguments.invalid("value", why));
        };
        arguments.only(&["name", "key", "key_text", compared])?;
        let key = (self.codec.key)(arguments)?;
        let served = self.clone();
        if let Some(expected) = (self.codec.expected)(arguments, "value")? {
            return Ok(Box::new(move |transaction, comparisons| {
                let bytes = expected(comparisons, served.map.get(&key))?;
                Ok(served.map.add_condition(transaction, Condition::Is(key.clone(), Some(bytes))))
            }));
        }
        let condition = match compared {
            "version" => Condition::Version(key, Index(arguments.required("version")?)),
            _ if arguments.required("exists")? => Condition::Present(key),
            _ => Condition::Is(key, None),
        };
        Ok(Box::new(move |transaction, _| {
            if compared == "version" {
                served.check_versions("if")?;
            }
            Ok(served.map.add_condition(transaction, condition.clone()))
        }))
    }

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        let verb = step_in(verb, arguments)?;
        arguments.only(match verb {
            KeyStep::Put if self.codec.is_set => &["name", "op", "key", "key_text", "ttl_ms"],
            KeyStep::Put => &["name", "op", "key", "key_text", "value", "ttl_ms"],
            KeyStep::Del | KeyStep::Touch => &["name", "op", "key", "key_text"],
        })?;
        let ttl = arguments.lifetime("ttl_ms")?;
        let key = (self.codec.key)(arguments)?;
        let step = match verb {
            KeyStep::Put => insertion(key, (self.codec.value)(arguments)?, ttl),
            KeyStep::Del => Step::Remove(key),
            KeyStep::Touch => Step::Renew(key),
        };
        let map = self.map.clone();
        Ok(Box::new(move |transaction, _| Ok(map.add_step(transaction, step.clone()))))
    }

    fn batch(&self, request: &Request<'_>) -> Result<Option<Batch>> {
        if !is_batch(request, Verb::Put, "entries") {
            return Ok(None);
        }
        let entries = self.new_entries(&request.arguments)?.into_iter();
        Ok(self.map.batch(entries.map(|(key, value, ttl)| insertion(key, value, ttl)).collect()))
    }
}

impl<T: Value + Json> Participant for collections::Vec<T> {
    in_store!();

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        let VecStep::Push = step_in(verb, arguments)?;
        Ok(then(self, only_value(arguments)?))
    }

    fn batch(&self, request: &Request<'_>) -> Result<Option<Batch>> {
        let values = if is_batch(request, Verb::Put, "entries") {
            put_values(&request.arguments)?
        } else if is_batch(request, Verb::Push, "values") {
            pushed_values(&request.arguments)?
        } else {
            return Ok(None);
        };
        Ok(Batch::of_vec(self, &values))
    }
}

impl<T: Value + Json> Participant for Log<T> {
    in_store!();

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        let LogStep::Append = step_in(verb, arguments)?;
        Ok(then(self, only_value(arguments)?))
    }

    fn batch(&self, request: &Request<'_>) -> Result<Option<Batch>> {
        if !is_batch(request, Verb::Append, "values") {
            return Ok(None);
        }
        Ok(Batch::of_log(self, &request.arguments.values()?))
    }
}

impl<T: Value + Json> Participant for Cell<T> {
    in_store!();

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        match step_in(verb, arguments)? {
            CellStep::Put => Ok(then(self, Some(only_value(arguments)?))),
            CellStep::Del => arguments.only(&["name", "op"]).map(|()| then(self, None)),
        }
    }
}

impl Participant for Counter {
    in_store!();

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        let CounterStep::Add = step_in(verb, arguments)?;
        arguments.only(&["name", "op", "value"])?;
        Ok(then(self, arguments.optional("value")?.unwrap_or(1)))
    }
}

impl<T: Value + Json> Participant for Queue<T> {
    in_store!();

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        match step_in(verb, arguments)? {
            QueueStep::Push => {
                arguments.only(&["name", "op", "value", "delay_ms", "order_key", "once"])?;
                let job = new_jobs::<T>(arguments)?.pop();
                Ok(then(self, job.ok_or_else(|| arguments.invalid("value", "missing"))?))
            }
            QueueStep::Confirm => {
                arguments.only(&["name", "op", "receipt"])?;
                let receipt = receipt(arguments)?;
                let queue = self.clone();
                Ok(Box::new(move |transaction, _| {
                    Ok(transaction.confirming_receipt(&queue, receipt))
                }))
            }
            QueueStep::Release => {
                arguments.only(&["name", "op", "receipt", "reason"])?;
                let receipt = receipt(arguments)?;
                let reason: String = arguments.optional("reason")?.unwrap_or_default();
                let queue = self.clone();
                Ok(Box::new(move |transaction, _| {
                    Ok(transaction.failing_receipt(&queue, receipt, &reason))
                }))
            }
        }
    }

    fn batch(&self, request: &Request<'_>) -> Result<Option<Batch>> {
        if !is_batch(request, Verb::Push, "values") {
            return Ok(None);
        }
        Ok(Batch::of_queue(self, &new_jobs(&request.arguments)?))
    }
}

impl<P, K, V, const CAP: u64> Participant for PriorityQueue<P, K, V, CAP>
where
    P: OrderedKey + Json,
    K: Key + Json,
    V: Value + Json,
{
    in_store!();

    fn step(&self, _: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        Err(arguments.invalid("name", "a priority queue has no steps in a transaction"))
    }

    fn batch(&self, request: &Request<'_>) -> Result<Option<Batch>> {
        if !is_batch(request, Verb::Put, "entries") {
            return Ok(None);
        }
        Ok(Batch::of_priority_queue(self, &ranked_entries(&request.arguments)?))
    }
}

impl Participant for ClientClaims {
    fn group(&self) -> GroupId {
        *self.lock().group_id()
    }

    fn begin(&self) -> Option<StoreTransaction> {
        self.lock().store_transaction()
    }

    fn condition(&self, arguments: &Arguments<'_>) -> Result<Term> {
        arguments.only(&["name", "token"])?;
        let token = arguments.required("token")?;
        let claims = self.clone();
        Ok(Box::new(move |transaction, _| {
            let claim = claims.find(token).filter(ClientClaim::is_first).ok_or_else(not_held)?;
            Ok(transaction.when_claimed(&claim))
        }))
    }

    fn step(&self, _: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        Err(arguments.invalid("name", "a lock can only be a condition"))
    }
}

fn is_batch(request: &Request<'_>, verb: Verb, argument: &str) -> bool {
    request.verb == verb && request.arguments.has(argument)
}

fn only_value<T: Json>(arguments: &Arguments<'_>) -> Result<T> {
    arguments.only(&["name", "op", "value"])?;
    arguments.required("value")
}

fn then<C>(collection: &C, step: C::Step) -> Term
where
    C: Transactional + Clone + Send + Sync + 'static,
    C::Step: Clone + Send + Sync,
{
    let collection = collection.clone();
    Box::new(move |transaction, _| Ok(transaction.then(&collection, step.clone())))
}

/// Returns the verb as one of the steps that a kind has.
fn step_in<S: Subset>(verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<S> {
    verb.and_then(S::of).ok_or_else(|| {
        let names: Vec<_> = S::VERBS.iter().map(|verb| verb.name()).collect();
        let known = match &names[..] {
            [others @ .., last] if !others.is_empty() => format!("{} or {last}", others.join(", ")),
            _ => names.concat(),
        };
        arguments.invalid("op", format_args!("expected {known} for this kind of collection"))
    })
}
