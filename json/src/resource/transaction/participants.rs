//! The conditions and steps that each kind of collection has in a transaction, and its batches.

use futures::{FutureExt, future::BoxFuture};
use mosaik_collections::{
    self as collections, Cell, Condition, Counter, Key, Log, Map, OrderedKey, PriorityQueue, Queue,
    Set, Step, StoreTransaction, Transactional, Value, Version,
    internal::{Batch, ClientClaim, ClientClaims, InStore, TransactionReceipts},
};
use mosaik_proto::{groups::Index, ids::GroupId};

use super::{
    super::{
        Request,
        locks::not_held,
        maps::{
            MAP_FIELDS, SET_FIELDS, check_versions, insertion, new_entries, try_enable_versions,
        },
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

impl<K: Key + Json, V: Value + Json> Participant for Map<K, V> {
    in_store!();

    fn prepare(&self) -> BoxFuture<'_, ()> {
        try_enable_versions(self).boxed()
    }

    fn condition(&self, arguments: &Arguments<'_>) -> Result<Term> {
        let map = self.clone();
        if arguments.has("value") {
            let key: K = key_of_condition(arguments, "value")?;
            let expected: V = arguments.required("value")?;
            return Ok(Box::new(move |transaction, comparisons| {
                let bytes = comparisons.bytes(&expected, map.stored_bytes(&key))?;
                Ok(transaction.when_stored(&map, &key, bytes))
            }));
        }
        if arguments.has("version") {
            let key: K = key_of_condition(arguments, "version")?;
            let version = Version(Index(arguments.required("version")?));
            return Ok(Box::new(move |transaction, _| {
                check_versions(&map, "if")?;
                Ok(transaction.when_version(&map, key.clone(), Some(version)))
            }));
        }
        if !arguments.has("exists") {
            return Err(
                arguments.invalid("value", "expected one of `value`, `version` and `exists`")
            );
        }
        existence(map, arguments)
    }

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        let step = key_step(verb, arguments, || {
            arguments.only(&["name", "op", "key", "key_text", "value", "ttl_ms"])?;
            let ttl = arguments.lifetime("ttl_ms")?;
            Ok(insertion(arguments.key()?, arguments.required("value")?, ttl))
        })?;
        Ok(then(self, step))
    }

    fn batch(&self, request: &Request<'_>) -> Result<Option<Batch>> {
        entry_batch(self, request, MAP_FIELDS, |entry| entry.required("value"))
    }
}

impl<K: Key + Json> Participant for Set<K> {
    in_store!();

    fn condition(&self, arguments: &Arguments<'_>) -> Result<Term> {
        existence(self.as_map(), arguments)
    }

    fn step(&self, verb: Option<Verb>, arguments: &Arguments<'_>) -> Result<Term> {
        let step = key_step(verb, arguments, || {
            arguments.only(&["name", "op", "key", "key_text", "ttl_ms"])?;
            Ok(insertion(arguments.key()?, (), arguments.lifetime("ttl_ms")?))
        })?;
        Ok(then(self, step))
    }

    fn batch(&self, request: &Request<'_>) -> Result<Option<Batch>> {
        entry_batch(&self.as_map(), request, SET_FIELDS, |_| Ok(()))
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

fn entry_batch<K: Key + Json, V: Value>(
    map: &Map<K, V>,
    request: &Request<'_>,
    fields: &[&str],
    value: fn(&Arguments<'_>) -> Result<V>,
) -> Result<Option<Batch>> {
    if !is_batch(request, Verb::Put, "entries") {
        return Ok(None);
    }
    let entries = new_entries(&request.arguments, fields, value)?.into_iter();
    let steps: Vec<_> = entries.map(|(key, value, ttl)| insertion(key, value, ttl)).collect();
    Ok(Batch::of_map(map, &steps))
}

/// Returns the key of a condition that compares the field `compared`, and nothing else.
fn key_of_condition<K: Json>(arguments: &Arguments<'_>, compared: &str) -> Result<K> {
    arguments.only(&["name", "key", "key_text", compared])?;
    arguments.key()
}

fn existence<K: Key + Json, V: Value>(map: Map<K, V>, arguments: &Arguments<'_>) -> Result<Term> {
    let key = key_of_condition(arguments, "exists")?;
    let exists: bool = arguments.required("exists")?;
    let condition = if exists { Condition::Present(key) } else { Condition::Absent(key) };
    Ok(Box::new(move |transaction, _| Ok(transaction.when(&map, condition.clone()))))
}

/// Converts a step of a map or a set. `put` converts the one in which they differ.
fn key_step<K: Json, V>(
    verb: Option<Verb>,
    arguments: &Arguments<'_>,
    put: impl FnOnce() -> Result<Step<K, V>>,
) -> Result<Step<K, V>> {
    let step: fn(K) -> Step<K, V> = match step_in(verb, arguments)? {
        KeyStep::Put => return put(),
        KeyStep::Del => Step::Remove,
        KeyStep::Touch => Step::Touch,
    };
    arguments.only(&["name", "op", "key", "key_text"])?;
    Ok(step(arguments.key()?))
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
