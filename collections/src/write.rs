//! Submits writes to the group and converts their outcomes to results.

use std::{pin::Pin, sync::Arc};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{Answering, CallError, CallFuture, ExecuteFuture, Group, StateMachine, WriteOptions},
};

use crate::{
    Error, Version,
    content::Content,
    key::EncodeError,
    store_binding::{Binding, Refusal},
    store_machine::{self, DECLARED, StoreMachine},
};

/// A pending write. Resolves when the write is committed and applied on this node, so that local
/// reads see it.
///
/// Writes are queued when the method is called and are applied in call order. If a write fails
/// whose future was dropped without being polled, the next awaited write fails with
/// [`Error::Refused`], so it is enough to await the last of a series. Writes are refused while more
/// than [`COMMANDS_QUEUED_BYTES`](mosaik_proto::limits::COMMANDS_QUEUED_BYTES) are queued.
///
/// A write therefore also starts in a `select!` branch whose condition is false. Wrap it in an
/// `async` block to start it when it is polled.
///
/// # Cancel safety
/// Dropping the future does not cancel the write: it may still be committed, and its result is
/// lost.
pub type WriteFuture<T, R = Version> =
    Pin<Box<dyn Future<Output = Result<R, Error<T>>> + Send + Sync + 'static>>;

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
    response.is_some_and(|response| StoreMachine::check_response(&response, ()).is_err())
}

/// Sends a command that has no response.
pub(crate) fn execute<M: StateMachine, T: Send + Sync + 'static>(
    group: &Group<M>,
    input: T,
    command: Result<M::Command, EncodeError>,
    options: WriteOptions,
) -> WriteFuture<T>
where
    ExecuteFuture<M>: Send + Sync,
{
    let sent = match command {
        Ok(command) => group.execute_with(command, options),
        Err(why) => return Refusal::Encoding(why).fail(group, input),
    };
    Box::pin(
        async move { sent.await.map(Version).map_err(|error| Error::of_command(error, input)) },
    )
}

/// Awaits a command's response and converts it with `result`.
pub(crate) async fn call_result<M: Answering, T, R>(
    input: T,
    sent: CallFuture<M, M::Answer>,
    result: impl FnOnce(Version, M::Answer, T) -> Result<R, Error<T>>,
) -> Result<R, Error<T>> {
    match sent.await {
        Ok((at, answer)) => result(Version(at), answer, input),
        Err(error) => Err(Error::of_call(error, input)),
    }
}

/// Like [`call_result`], for a store. A command has no response if it was skipped, which is the case if
/// one of its collections was `deleted` before its version.
pub(crate) async fn store_result<T, R>(
    input: T,
    sent: CallFuture<StoreMachine, Bytes>,
    deleted: impl Fn(Version) -> bool,
    result: impl FnOnce(Version, Bytes, T) -> Result<R, Error<T>>,
) -> Result<R, Error<T>> {
    match sent.await {
        Ok((at, answer)) => result(Version(at), answer, input),
        Err(CallError::Unheard(at)) if deleted(Version(at)) => Err(Error::Deleted(input)),
        Err(error) => Err(Error::of_call(error, input)),
    }
}

/// Writes to a collection in a store.
impl Binding {
    /// Sends a command, together with the type declaration if the store lacks it. `result` receives
    /// the encoded response, or `None` if the response is unavailable.
    pub(crate) fn call<C: Content, T: Send + Sync + 'static, R: 'static>(
        self: &Arc<Self>,
        input: T,
        command: Result<C::Command, EncodeError>,
        result: impl FnOnce(Version, Option<&[u8]>, T) -> Result<R, Error<T>> + Send + Sync + 'static,
    ) -> WriteFuture<T, R> {
        let mut options = options::<C>(&command);
        let command = command.and_then(|command| Ok(command.encode()?)).map_err(Refusal::Encoding);
        let (since, generation) = (self.last_deletion(), Arc::clone(&self.generation));
        let (command, declares) = match command.and_then(|it| Ok((it, self.target()?))) {
            Ok((command, (part, None))) => (store_machine::Command::Write(part, command), None),
            Ok((command, (part, Some(declaration)))) => (
                store_machine::Command::declaring(declaration, part, command),
                Some(Arc::downgrade(self)),
            ),
            Err(refusal) => return refusal.fail(&self.group, input),
        };
        options.is_refusal = match (options.is_refusal, &declares) {
            (Some(_), Some(_)) => Some(is_declared_refusal::<C>),
            (Some(_), None) => Some(is_part_refusal::<C>),
            (None, Some(_)) => Some(is_store_refusal),
            (None, None) => None,
        };
        let sent = self.group.call_with(command.since(since), options);
        let deleted = move |version| generation.ended_before(version);
        Box::pin(store_result(input, sent, deleted, move |version, answer: Bytes, input| {
            let Some(binding) = declares else { return result(version, Some(&answer), input) };
            let input = StoreMachine::check_response(&answer, input).inspect_err(|_| {
                binding.upgrade().inspect(|binding| binding.review());
            })?;
            // A snapshot from release 0.1.1 has another response for this command.
            result(version, answer.strip_prefix(&[DECLARED]), input)
        }))
    }

    /// Like [`execute`](Self::execute), without waiting for a response that could only refuse the types.
    pub(crate) fn execute_declared<C: Content, T: Send + Sync + 'static>(
        &self,
        input: T,
        command: Result<C::Command, EncodeError>,
    ) -> WriteFuture<T> {
        let options = options::<C>(&command);
        let sent = match command.map_err(Refusal::Encoding).and_then(|it| self.write(&it)) {
            Ok(command) => self.group.execute_with(command, options),
            Err(refusal) => return refusal.fail(&self.group, input),
        };
        let generation = Arc::clone(&self.generation);
        Box::pin(async move {
            match sent.await.map(Version) {
                Ok(version) if generation.ended_before(version) => Err(Error::Deleted(input)),
                sent => sent.map_err(|error| Error::of_command(error, input)),
            }
        })
    }

    /// Like [`call`](Self::call), for a command without a response.
    pub(crate) fn execute<C: Content, T: Send + Sync + 'static>(
        self: &Arc<Self>,
        input: T,
        command: Result<C::Command, EncodeError>,
    ) -> WriteFuture<T> {
        let (sent, this) = (
            self.call::<C, _, _>(input, command, |version, _, _| Ok(version)),
            Arc::downgrade(self),
        );
        Box::pin(async move {
            match sent.await {
                Err(Error::Unheard(Some(version)))
                    if this.upgrade().is_some_and(|this| this.mismatch().is_none()) =>
                {
                    Ok(version)
                }
                outcome => outcome,
            }
        })
    }
}

impl Refusal {
    /// Returns a future that fails with this error. If it is never polled, the next awaited write
    /// fails instead.
    pub(crate) fn fail<T: Send + Sync + 'static, R>(
        self,
        group: &Group<impl StateMachine>,
        input: T,
    ) -> WriteFuture<T, R> {
        // A deletion must not fail the writes to other collections, whether or not this one is awaited.
        if matches!(self, Self::Deleted) {
            return finished(group.when(), || Err(Error::Deleted(input)));
        }
        unsent(group, self.into_error(input))
    }

    pub(crate) fn into_error<T>(self, input: T) -> Error<T> {
        match self {
            Self::Deleted => Error::Deleted(input),
            Self::Encoding(why) => Error::Encoding(input, why),
            Self::Mismatch(why) => Error::Unavailable(input, why),
        }
    }
}

/// Returns a future that fails with `error`. If it is never polled, the next awaited write fails
/// instead.
pub(crate) fn unsent<T: Send + Sync + 'static, R>(
    group: &Group<impl StateMachine>,
    error: Error<T>,
) -> WriteFuture<T, R> {
    let unsent = group.unsent_write();
    finished(group.when(), move || {
        unsent.report();
        Err(error)
    })
}

/// Returns the future of a write that has ended before it was submitted.
pub(crate) fn finished<T: Send + Sync + 'static, R>(
    when: &mosaik_driver::groups::When,
    result: impl FnOnce() -> Result<R, Error<T>> + Send + Sync + 'static,
) -> WriteFuture<T, R> {
    let budget = Arc::clone(when.budget());
    Box::pin(async move {
        budget.proceed().await;
        result()
    })
}
