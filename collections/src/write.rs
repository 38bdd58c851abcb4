//! Submits writes to the group and converts their outcomes to results.

use std::{
    pin::Pin,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use futures_util::{FutureExt as _, future::Either};
use mosaik_driver::{
    Datum,
    groups::{CallError, CallFuture, ExecuteFuture, Group, Index, StateMachine},
    internal::{IsRefusal, LocalMember, WriteOptions, WriteScope},
};
use mosaik_proto::collections::{queue, store::Part};

use crate::{
    Error, Version,
    content::Content,
    held::Held,
    key::{EncodeError, encode_command},
    refusal::Refusal,
    replica::Replica,
    request_ids::Attempt,
    store_binding::Binding,
    store_machine::{self, DECLARED, StoreMachine},
    store_typed::Targets,
};

/// A pending write. Resolves when the write is committed and applied on this node, so that local
/// reads see it.
///
/// Writes are queued when the method is called and are applied in call order. Await each one,
/// add it to a [`WriteBatch`](crate::WriteBatch), or make it with [`best_effort`](crate::best_effort).
/// Otherwise its failure [fails later writes](Group#write-order). Writes are refused while more than
/// [`COMMANDS_QUEUED_BYTES`](mosaik_proto::limits::COMMANDS_QUEUED_BYTES) are queued.
///
/// A write therefore also starts in a `select!` branch whose condition is false. Wrap it in an
/// `async` block to start it when it is polled.
///
/// # Cancel safety
/// Dropping the future after it was polled, as a timeout does, [gives the write up](Group#dropping-a-write):
/// it takes effect if the leader is reachable, but waits for no other and is not sent again. A write
/// that was sent may still be committed, so use [`with_deadline`](crate::with_deadline) if it must not land late.
pub type WriteFuture<T, R = Version> =
    Pin<Box<dyn Future<Output = Result<R, Error<T>>> + Send + Sync + 'static>>;

/// COL-58: how often a write is sent while it cannot be decided that its key is absent.
pub(crate) const LOOKUPS: usize = 16;

/// Returns the options for a write to a collection whose response is not wrapped.
pub(crate) fn options<C: Content>(command: &Result<C::Command, EncodeError>) -> WriteOptions {
    let mut options = WriteOptions::default();
    if let Ok(command) = command {
        options.of_session = C::is_of_session(command);
        options.is_refusal = C::may_refuse(command).then_some(is_refusal::<C>);
    }
    options
}

/// A lost response may have been a refusal.
fn is_refusal<C: Content>(response: Option<&[u8]>) -> bool {
    response.and_then(C::Answer::decode_or_none).is_none_or(|answer| C::is_refusal(&answer))
}

/// Like [`is_refusal`], for a collection in a store, whose responses are byte strings.
fn is_part_refusal<C: Content>(response: Option<&[u8]>) -> bool {
    is_refusal::<C>(response.and_then(Bytes::decode_or_none).as_deref())
}

/// Like [`is_part_refusal`], for a write that also declares its types.
fn is_declared_refusal<C: Content>(response: Option<&[u8]>) -> bool {
    let response = response.and_then(Bytes::decode_or_none);
    is_refusal::<C>(response.as_deref().and_then(|response| response.strip_prefix(&[DECLARED])))
}

/// Returns true if a store has refused a transaction, or the types that a write declares.
pub(crate) fn is_store_refusal(response: Option<&[u8]>) -> bool {
    let response = response.and_then(Bytes::decode_or_none);
    response.is_some_and(|response| StoreMachine::check_response(&response).is_err())
}

/// A queued write without its input. Only [`with_input`] depends on the type of the input, so
/// that applications compile the rest once for each collection, and not for each method.
pub(crate) trait Pending<A>:
    Future<Output = Result<A, Error<()>>> + Send + Sync + 'static
{
}

impl<A, F: Future<Output = Result<A, Error<()>>> + Send + Sync + 'static> Pending<A> for F {}

/// Converts the outcome of a write with `result`, or returns `input` in its error.
pub(crate) fn with_input<A, T: Send + Sync + 'static, R>(
    pending: impl Pending<A>,
    input: T,
    result: impl FnOnce(A, T) -> Result<R, Error<T>> + Send + Sync + 'static,
) -> WriteFuture<T, R> {
    Box::pin(async move {
        match pending.await {
            Ok(outcome) => result(outcome, input),
            Err(error) => Err(error.with_input(input)),
        }
    })
}

/// Sends a command that has no response.
///
/// Write step 1 ends here. This is not an `async fn`: the command is queued before it returns, so
/// writes keep the order of their calls, in whatever order their futures are polled. Next: `Stage::new`
/// in the driver's `groups/client/execute.rs`, which runs steps 2 and 3.
pub(crate) fn execute<M: StateMachine>(
    group: &Group<M>,
    scope: &WriteScope,
    command: Result<M::Command, EncodeError>,
    options: WriteOptions,
) -> impl Pending<Version> + use<M>
where
    ExecuteFuture<M>: Send + Sync,
{
    let sent = match command {
        Ok(command) => group.execute_with(scope, command, options),
        Err(why) => return Either::Right(Refusal::Encoding(why).fail(group.member(), scope)),
    };
    Either::Left(sent.map(|sent| sent.map(Version).map_err(Error::of_command)))
}

/// Sends a command that has a response to a standalone collection.
pub(crate) fn call<C: Content>(
    group: &Group<Replica<C>>,
    scope: &WriteScope,
    command: Result<C::Command, EncodeError>,
    options: WriteOptions,
) -> impl Pending<(Version, C::Answer)> + use<C> {
    let sent = match command {
        Ok(command) => group.call_with(scope, command, options),
        Err(why) => return Either::Right(Refusal::Encoding(why).fail(group.member(), scope)),
    };
    Either::Left(sent.map(|sent| match sent {
        Ok((at, answer)) => Ok((Version(at), answer)),
        Err(error) => Err(Error::of_call(error)),
    }))
}

/// Converts the outcome of a call to a store. A command has no response if it was skipped, which is
/// the case if one of its collections was `deleted` before its version.
pub(crate) fn store_result(
    outcome: Result<(Index, Bytes), CallError<StoreMachine, Bytes>>,
    deleted: impl FnOnce(Version) -> bool,
) -> Result<(Version, Bytes), Error<()>> {
    match outcome {
        Ok((at, answer)) => Ok((Version(at), answer)),
        Err(CallError::Unheard(at)) if deleted(Version(at)) => Err(Error::Deleted(())),
        Err(error) => Err(Error::of_call(error)),
    }
}

/// Writes to a collection in a store.
impl Binding {
    /// Sends a command, together with the type declaration if the store lacks it. Resolves to the
    /// encoded response, or `None` if the response is unavailable.
    pub(crate) fn call<C: Content>(
        self: &Arc<Self>,
        scope: &WriteScope,
        command: Result<C::Command, EncodeError>,
        is_held: bool,
    ) -> impl Pending<(Version, Option<Bytes>)> + use<C> {
        let options = options::<C>(&command);
        self.call_encoded(
            scope,
            encode_command(command),
            options,
            is_held,
            is_part_refusal::<C>,
            is_declared_refusal::<C>,
        )
    }

    fn call_encoded(
        self: &Arc<Self>,
        scope: &WriteScope,
        command: Result<Bytes, EncodeError>,
        mut options: WriteOptions,
        is_held: bool,
        is_part_refusal: IsRefusal,
        is_declared_refusal: IsRefusal,
    ) -> impl Pending<(Version, Option<Bytes>)> + use<> {
        let command = command.map_err(Refusal::Encoding);
        let since = self.last_deletion();
        let (command, (part, declaration)) = match command.and_then(|it| Ok((it, self.target()?))) {
            Ok(addressed) => addressed,
            Err(refusal) => return Either::Right(refusal.fail(self.group.member(), scope)),
        };
        let declares = declaration.is_some().then(|| Arc::downgrade(self));
        let command = store_machine::Command::write(part, declaration, command).since(since);
        let held = is_held.then_some(part);
        if let Some(attempt) = Attempt::of(&self.group) {
            return Either::Right(self.call_once(attempt, scope, command, options, held));
        }
        options.is_refusal = match (options.is_refusal, &declares) {
            (Some(_), Some(_)) => Some(is_declared_refusal),
            (Some(_), None) => Some(is_part_refusal),
            (None, Some(_)) => Some(is_store_refusal),
            (None, None) => None,
        };
        let held = self.hold(held, &command, &mut options);
        Either::Left(
            held.explain(self.response(self.group.call_with(scope, command, options), declares)),
        )
    }

    /// COL-43: sends the command of a request that has an id.
    fn call_once(
        self: &Arc<Self>,
        attempt: Attempt,
        scope: &WriteScope,
        mut command: store_machine::Command,
        mut options: WriteOptions,
        held: Option<Part>,
    ) -> WriteFuture<(), (Version, Option<Bytes>)> {
        if let Some(result) = attempt.take_replay() {
            return Box::pin(async move { Ok(result) });
        }
        attempt.record(&mut command);
        let held = self.hold(held, &command, &mut options);
        // Its response has the form of a write that declares its types.
        let sent = self.response(self.group.call_with(scope, command, options), Some(Weak::new()));
        Box::pin(held.explain(sent).map(move |result| attempt.on_applied().and(result)))
    }

    /// Holds a command if there is a `part`, which is the id under which it addresses this collection.
    fn hold(
        self: &Arc<Self>,
        part: Option<Part>,
        command: &store_machine::Command,
        options: &mut WriteOptions,
    ) -> Held {
        let Some(part) = part else { return Held::default() };
        let mut targets = Targets::default();
        targets.add(part, self);
        targets.hold(command, options)
    }

    /// Awaits the response to a command. `declares` is this binding if the command declares its types.
    fn response(
        &self,
        sent: CallFuture<StoreMachine, Bytes>,
        declares: Option<Weak<Self>>,
    ) -> impl Pending<(Version, Option<Bytes>)> + use<> {
        let generation = Arc::clone(&self.generation);
        sent.map(move |sent| {
            let (version, answer) = store_result(sent, |version| generation.ended_before(version))?;
            let Some(binding) = declares else { return Ok((version, Some(answer))) };
            StoreMachine::check_response(&answer).inspect_err(|_| {
                binding.upgrade().inspect(|binding| binding.review());
            })?;
            // A stored snapshot may have a response to this command without that byte.
            Ok((version, answer.starts_with(&[DECLARED]).then(|| answer.slice(1..))))
        })
    }

    /// Like [`call`](Self::call), for a command without a response.
    pub(crate) fn execute<C: Content>(
        self: &Arc<Self>,
        scope: &WriteScope,
        command: Result<C::Command, EncodeError>,
        is_held: bool,
    ) -> impl Pending<Version> + use<C> {
        if is_held || !self.is_declared() || Attempt::of(&self.group).is_some() {
            return Either::Right(self.execute_declaring::<C>(scope, command, is_held));
        }
        // A response could only refuse the types, so none is awaited.
        let options = options::<C>(&command);
        match command.map_err(Refusal::Encoding).and_then(|it| self.write(&it)) {
            Ok(command) => {
                Either::Left(self.committed(self.group.execute_with(scope, command, options)))
            }
            Err(refusal) => Either::Right(refusal.fail(self.group.member(), scope)),
        }
    }

    fn committed(&self, sent: ExecuteFuture<StoreMachine>) -> impl Pending<Version> + use<> {
        let generation = Arc::clone(&self.generation);
        sent.map(move |sent| match sent.map(Version) {
            Ok(version) if generation.ended_before(version) => Err(Error::Deleted(())),
            sent => sent.map_err(Error::of_command),
        })
    }

    fn execute_declaring<C: Content>(
        self: &Arc<Self>,
        scope: &WriteScope,
        command: Result<C::Command, EncodeError>,
        is_held: bool,
    ) -> WriteFuture<()> {
        let sent = self.call::<C>(scope, command, is_held);
        let this = Arc::downgrade(self);
        Box::pin(async move {
            match sent.await {
                Ok((version, _)) => Ok(version),
                Err(Error::Unheard(Some(version)))
                    if this.upgrade().is_some_and(|this| this.mismatch().is_none()) =>
                {
                    Ok(version)
                }
                Err(error) => Err(error),
            }
        })
    }
}

impl Refusal {
    /// Returns a future that fails with this error. If it is never polled, the next awaited write
    /// fails instead.
    #[cold]
    #[inline(never)]
    fn fail<R: 'static>(self, member: &LocalMember, scope: &WriteScope) -> WriteFuture<(), R> {
        // A deletion must not fail the writes to other collections, whether or not this one is awaited.
        if matches!(self, Self::Deleted) {
            return finished(member, || Err(Error::Deleted(())));
        }
        unsent(member, scope, self.into_error(()))
    }

    pub(crate) fn into_error<T>(self, input: T) -> Error<T> {
        match self {
            Self::Deleted => Error::Deleted(input),
            Self::Encoding(why) => Error::Encoding(input, why),
            Self::TooLarge(bytes) => Error::TooLarge(input, bytes),
            Self::Overflow => Error::of_refusal(queue::Refusal::Overflow, input),
            Self::Unchecked => Error::Unavailable(input, "the members were not checked".into()),
            Self::Mismatch(why) => Error::Unavailable(input, why),
        }
    }
}

/// Returns a future that fails with `error`. If it is never polled, the next awaited write fails
/// instead.
pub(crate) fn unsent<T: Send + Sync + 'static, R: 'static>(
    member: &LocalMember,
    scope: &WriteScope,
    error: Error<T>,
) -> WriteFuture<T, R> {
    let mut unsent = member.unsent_write(scope);
    let result = finished(member, move || Err(error));
    Box::pin(async move {
        unsent.report();
        result.await
    })
}

/// Returns the future of a write that has ended before it was submitted.
pub(crate) fn finished<T: Send + Sync + 'static, R>(
    member: &LocalMember,
    result: impl FnOnce() -> Result<R, Error<T>> + Send + Sync + 'static,
) -> WriteFuture<T, R> {
    let budget = Arc::clone(member.budget());
    Box::pin(async move {
        budget.proceed().await;
        result()
    })
}
