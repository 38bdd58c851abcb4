//! Transactions across the collections of a store.

use std::{
    fmt,
    future::IntoFuture,
    ops::ControlFlow::{self, Break, Continue},
    sync::Arc,
    vec::Vec,
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use mosaik_driver::{
    Datum,
    groups::Group,
    internal::{WriteOptions, WriteScope},
};
use mosaik_proto::{
    collections::{
        Exchanged, queue, register, sequence,
        store::{Kind, Part},
        table,
    },
    ids::GroupId,
};

use crate::{
    Cell, ClientClaim, Condition, Counter, Error, Exchange, Key, LockGuard, Log, Map, Set, Step,
    Value, Version,
    content::{Content, counter::Flagged},
    handle::Handle,
    held::Held,
    key::{EncodeError, encode_command},
    refusal::Refusal,
    request_ids::Attempt,
    store_binding::Binding,
    store_machine::{Command, StoreMachine},
    store_typed::Targets,
    write::{LOOKUPS, WriteFuture, is_store_refusal, store_result, unsent, with_input},
};

/// A collection that a [`StoreTransaction`] can change.
pub trait Transactional {
    /// One write: a [`Step`] for a map or set, the value to append to a vector or log, the amount to add
    /// to a counter, a [`NewJob`](crate::NewJob) for a queue, or the new content of a cell (`None` clears it).
    type Step;

    /// Encodes a step for the store's log.
    #[doc(hidden)]
    fn step(&self, step: Self::Step) -> Encoded;
}

/// An encoded step or condition with the collection that it addresses, or the encoding error, and the
/// scope of the handle.
#[derive(Debug)]
pub struct Encoded<T = Bytes>(Addressed<T>, WriteScope);

type Addressed<T> = Result<(GroupId, Arc<Binding>, T), EncodeError>;

impl Encoded {
    /// Returns the same step for another attempt at a transaction.
    pub(crate) fn share(&self) -> Self {
        let step = self.0.as_ref().map_err(|error| error.to_string().into());
        Self(step.cloned(), self.1.share())
    }
}

const WRONG_STORE: &str = "the transaction refers to a collection of a different store";

/// A collection whose keys can be conditions of a [`StoreTransaction`]: a map, or a set, whose values are `()`.
pub trait Keyed {
    /// The collection's key type.
    type Key: Key;
    /// The collection's value type.
    type Value: Value;

    /// Encodes a condition for the store's log.
    #[doc(hidden)]
    fn condition(&self, condition: &Condition<Self::Key, Self::Value>)
    -> Encoded<table::Condition>;
}

impl<K: Key, V: Value> Keyed for Map<K, V, true> {
    type Key = K;
    type Value = V;

    fn condition(&self, condition: &Condition<K, V>) -> Encoded<table::Condition> {
        address_to(&self.0, condition.encoded())
    }
}

impl<T: Key> Keyed for Set<T, true> {
    type Key = T;
    type Value = ();

    fn condition(&self, condition: &Condition<T, ()>) -> Encoded<table::Condition> {
        address_to(&self.0, condition.encoded())
    }
}

/// Addresses an encoded step or condition to the collection of `handle`. Fails if the collection is
/// standalone.
fn address_to<C: Content, T>(handle: &Handle<C>, it: Result<T, EncodeError>) -> Encoded<T> {
    address_in(handle.store(), handle.scope(), it)
}

pub(crate) fn address_in<T>(
    store: Option<(&Group<StoreMachine>, &Arc<Binding>)>,
    scope: &WriteScope,
    it: Result<T, EncodeError>,
) -> Encoded<T> {
    let addressed = it.and_then(|it| {
        let (group, part) = store.ok_or(
            "the transaction refers to a standalone collection; open it through the `Store`",
        )?;
        Ok((*group.id(), Arc::clone(part), it))
    });
    Encoded(addressed, scope.share())
}

pub(crate) fn encoded<C: Content>(
    handle: &Handle<C>,
    command: Result<C::Command, EncodeError>,
) -> Encoded {
    address_to(handle, encode_command(command))
}

impl<K: Key, V: Value> Transactional for Map<K, V, true> {
    type Step = Step<K, V>;

    fn step(&self, step: Step<K, V>) -> Encoded {
        let step = step.encoded(&self.0);
        encoded(&self.0, step.map(|step| table::Command::of(Vec::new(), vec![step])))
    }
}

impl<T: Key> Transactional for Set<T, true> {
    type Step = Step<T, ()>;

    fn step(&self, step: Step<T, ()>) -> Encoded {
        let step = step.encoded(&self.0);
        encoded(&self.0, step.map(|step| table::Command::of(Vec::new(), vec![step])))
    }
}

impl<T: Value> Transactional for crate::Vec<T, true> {
    type Step = T;

    fn step(&self, value: T) -> Encoded {
        encoded(
            &self.0,
            crate::key::encode_value(&value).map(|value| sequence::Command::Extend(vec![value])),
        )
    }
}

impl<T: Value> Transactional for Log<T, true> {
    type Step = T;

    fn step(&self, value: T) -> Encoded {
        encoded(&self.0, crate::log::append_command([&value]))
    }
}

impl<T: Value> Transactional for Cell<T, true> {
    type Step = Option<T>;

    fn step(&self, value: Option<T>) -> Encoded {
        let value = value.as_ref().map(crate::key::encode_value).transpose();
        encoded(&self.0, value.map(register::Command::Set))
    }
}

impl Transactional for Counter<true> {
    type Step = i64;

    fn step(&self, by: i64) -> Encoded {
        encoded(&self.0, Ok(Flagged::plain(by)))
    }
}

/// A set of conditions and writes that a [`Store`](crate::Store) evaluates and applies atomically, across its
/// collections.
///
/// Created by [`Store::transact`](crate::Store::transact). Nothing is sent until the transaction is awaited or
/// [committed](Self::commit).
#[must_use = "a transaction is sent when it is awaited"]
#[derive(derive_more::Debug)]
#[debug("StoreTransaction {{ .. }}")]
pub struct StoreTransaction(Box<Inner>);

/// The contents of a [`StoreTransaction`], boxed to keep errors that return it small.
struct Inner {
    group: Group<StoreMachine>,
    when: Vec<(Arc<Binding>, table::Condition)>,
    then: Vec<(Arc<Binding>, Bytes)>,
    or_else: Vec<(Arc<Binding>, Bytes)>,
    /// The first error from adding a condition or step, reported on commit.
    error: Option<String>,
    /// The queue of each job to confirm or fail, with the size limit of the handle that has received it.
    confirms: Vec<(Arc<Binding>, u64)>,
    /// The scopes of the handles that the steps write through, and of the jobs that they confirm.
    scopes: Vec<WriteScope>,
}

impl Inner {
    fn fail(&mut self, error: impl fmt::Display) {
        self.error.get_or_insert_with(|| error.to_string());
    }

    fn step(&mut self, Encoded(step, scope): Encoded) -> Option<(Arc<Binding>, Bytes)> {
        self.scopes.push(scope);
        self.term(step)
    }

    /// Returns a step or a condition, if it was encoded and belongs to this store.
    fn term<T>(&mut self, term: Addressed<T>) -> Option<(Arc<Binding>, T)> {
        match term {
            Ok((group, part, term)) if group == *self.group.id() => return Some((part, term)),
            Ok(_) => self.fail(WRONG_STORE),
            Err(error) => self.fail(error),
        }
        None
    }

    /// Builds the command. Both branches begin with the type declarations that the store still
    /// lacks.
    fn command(&self, targets: &mut Targets) -> Result<Command, Refusal> {
        if let Some(why) = &self.error {
            return Err(Refusal::Encoding(why.as_str().into()));
        }
        let since = self.bindings().next().map(|it| it.last_deletion()).unwrap_or_default();
        let mut declarations = Vec::new();
        let when = addressed(&self.when, &mut declarations, targets)?;
        let mut then = addressed(&self.then, &mut declarations, targets)?;
        let mut or_else = addressed(&self.or_else, &mut declarations, targets)?;
        let source_limits = addressed(&self.confirms, &mut declarations, targets)?;
        // It takes two steps to confirm and to push.
        let queue_steps = then.iter().filter(|(part, _)| part.kind == Kind::Queue).count();
        if !source_limits.is_empty() && queue_steps > 1 {
            let prepared = self.group.read(|it| it.prepare_follow_ups(&mut then, &source_limits));
            prepared.map_err(Refusal::Encoding)?;
        }
        then.splice(..0, declarations.iter().cloned());
        or_else.splice(..0, declarations);
        Ok(Command::Transact { when, then, or_else }.since(since))
    }

    /// Returns the command, which is either prepared or held.
    fn submission(
        &self,
        attempt: Option<&Attempt>,
        options: &mut WriteOptions,
    ) -> Result<(Command, Held), Refusal> {
        let mut targets = Targets::default();
        let mut command = self.command(&mut targets)?;
        attempt.inspect(|attempt| attempt.record(&mut command));
        let must_hold = self.group.member().must_hold();
        let prepared =
            if must_hold { Err(Refusal::Unchecked) } else { targets.prepare(&mut command) };
        let held = match prepared {
            Err(Refusal::Unchecked) => targets.hold(&command, options),
            prepared => prepared.map(|()| Held::default())?,
        };
        Ok((command, held))
    }

    fn bindings(&self) -> impl Iterator<Item = &Arc<Binding>> {
        let steps = self.then.iter().chain(&self.or_else).map(|(binding, _)| binding);
        self.when.iter().map(|(binding, _)| binding).chain(steps)
    }
}

/// Resolves the collection id of each condition or step, and collects the declarations that they need.
fn addressed<T: Clone>(
    terms: &[(Arc<Binding>, T)],
    declarations: &mut Vec<(Part, Bytes)>,
    targets: &mut Targets,
) -> Result<Vec<(Part, T)>, Refusal> {
    let address = |(binding, term): &(Arc<Binding>, T)| {
        let (part, declaration) = binding.target()?;
        targets.add(part, binding);
        let declaration = declaration.map(|declaration| (Part::CATALOG, declaration));
        let new = declaration.filter(|declaration| !declarations.contains(declaration));
        declarations.extend(new);
        Ok((part, term.clone()))
    };
    terms.iter().map(address).collect()
}

impl StoreTransaction {
    pub(crate) fn new(store: &Group<StoreMachine>) -> Self {
        let group = store.with_scope(store.scope().share());
        let (when, then, or_else, confirms, scopes) = Default::default();
        Self(Box::new(Inner { group, when, then, or_else, error: None, confirms, scopes }))
    }

    /// Adds a condition on a map or a set. All conditions must hold.
    pub fn when<C: Keyed>(self, collection: &C, condition: Condition<C::Key, C::Value>) -> Self {
        self.when_encoded(collection.condition(&condition))
    }

    /// Adds a condition on the version of a map entry, as
    /// [`Transaction::when_version`](crate::Transaction::when_version) does.
    pub fn when_version<K: Key, V: Value>(
        self,
        map: &Map<K, V>,
        key: K,
        expected: Option<Version>,
    ) -> Self {
        self.when_encoded(address_to(&map.0, map.0.version_is(&key, expected)))
    }

    /// Adds the condition that `guard` still holds its lock, which must belong to this store. A holder
    /// that has lost the lock, even without noticing, cannot pass it.
    pub fn when_held(self, guard: &LockGuard) -> Self {
        let (lock, condition) = guard.condition();
        self.when_encoded(address_to(lock, Ok(condition)))
    }

    pub(crate) fn when_encoded(mut self, Encoded(condition, _): Encoded<table::Condition>) -> Self {
        let condition = self.0.term(condition);
        self.0.when.extend(condition);
        self
    }

    /// Appends a step that runs if all conditions hold.
    pub fn then<C: Transactional>(self, collection: &C, step: C::Step) -> Self {
        self.then_encoded(collection.step(step))
    }

    /// Appends a step that runs if any condition does not hold.
    pub fn or_else<C: Transactional>(mut self, collection: &C, step: C::Step) -> Self {
        let step = self.0.step(collection.step(step));
        self.0.or_else.extend(step);
        self
    }

    pub(crate) fn then_encoded(mut self, step: Encoded) -> Self {
        let step = self.0.step(step);
        self.0.then.extend(step);
        self
    }

    /// Makes the transaction a write of this scope too.
    pub(crate) fn in_scope(mut self, scope: &WriteScope) -> Self {
        self.0.scopes.push(scope.share());
        self
    }

    /// Appends a step for a job that is confirmed or failed to each branch. `max_bytes` is the limit of its
    /// queue.
    pub(crate) fn in_branches(mut self, then: Encoded, or_else: Encoded, max_bytes: u64) -> Self {
        let then = self.0.step(then);
        self.0.confirms.extend(then.as_ref().map(|(queue, _)| (Arc::clone(queue), max_bytes)));
        self.0.then.extend(then);
        let or_else = self.0.step(or_else);
        self.0.or_else.extend(or_else);
        self
    }

    /// Submits the transaction immediately. [`Exchange::matched`] reports whether the conditions
    /// held.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. [`Error::Encoding`] if a
    /// collection does not belong to this store. [`Error::Full`] if a queue has no room for a job
    /// or a counter would overflow,
    /// and [`Error::JobLost`] if a job to confirm or fail was lost. The error contains the transaction, so that it can
    /// be retried.
    pub fn commit(self) -> WriteFuture<Self, Exchange> {
        let mut sent = self.send();
        Box::pin(async move {
            let mut lookups = 1;
            loop {
                sent = match sent.await? {
                    Continue(this) if lookups < LOOKUPS => this.send(),
                    Continue(this) => {
                        return Err(Error::of_refusal(queue::Refusal::Undecided, this));
                    }
                    Break(exchange) => return Ok(exchange),
                };
                lookups += 1;
            }
        })
    }

    /// Gives the transaction back if it was undecided (COL-58).
    fn send(self) -> WriteFuture<Self, ControlFlow<Exchange, Self>> {
        let scope = self.0.group.scope().joint(&self.0.scopes);
        let mut options = WriteOptions::default();
        options.of_session = !self.0.confirms.is_empty();
        // There is no response if one of the collections was deleted.
        options.is_refusal = Some(|response| response.is_none() || is_store_refusal(response));
        let attempt = Attempt::of(&self.0.group);
        let (sent, held) = match self.0.submission(attempt.as_ref(), &mut options) {
            Ok((command, held)) => (self.0.group.call_with(&scope, command, options), held),
            Err(refusal) => {
                return unsent(
                    &Arc::clone(self.0.group.member()),
                    &scope,
                    refusal.into_error(self),
                );
            }
        };
        let generations: Vec<_> = self.0.bindings().map(|it| Arc::clone(&it.generation)).collect();
        let deleted = move |version| generations.iter().any(|it| it.ended_before(version));
        let pending = sent.map(|sent| {
            attempt.map_or(Ok(()), |attempt| attempt.on_applied())?;
            store_result(sent, deleted)
        });
        with_input(held.explain(pending), self, |(version, answer), this| {
            if StoreMachine::is_undecided(&answer) {
                return Ok(Continue(this));
            }
            StoreMachine::check_response(&answer).map_err(|error| error.with_input(this))?;
            match Exchanged::decode(&answer) {
                Ok(exchanged) => Ok(Break(Exchange { version, exchanged })),
                Err(_) => Err(Error::Unheard(Some(version))),
            }
        })
    }

    /// Adds the condition that a client's claim still exists.
    #[doc(hidden)]
    pub fn when_claimed(self, claim: &ClientClaim) -> Self {
        let (lock, condition) = claim.condition();
        self.when_encoded(address_to(lock, Ok(condition)))
    }
}

impl IntoFuture for StoreTransaction {
    type Output = <Self::IntoFuture as Future>::Output;
    type IntoFuture = WriteFuture<Self, Exchange>;

    fn into_future(self) -> Self::IntoFuture {
        self.commit()
    }
}
