//! Submits writes to the group and converts their outcomes to results.

use std::{pin::Pin, sync::Arc};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{Answering, CallError, CallFuture, ExecuteFuture, Group, StateMachine},
};

use crate::{
    Error, Version,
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
/// # Cancel safety
/// Dropping the future does not cancel the write: it may still be committed, and its result is
/// lost.
pub type WriteFuture<T, R = Version> =
    Pin<Box<dyn Future<Output = Result<R, Error<T>>> + Send + Sync + 'static>>;

/// Sends a command that has no response.
pub(crate) fn execute<M: StateMachine, T: Send + Sync + 'static>(
    group: &Group<M>,
    input: T,
    command: Result<M::Command, EncodeError>,
) -> WriteFuture<T>
where
    ExecuteFuture<M>: Send + Sync,
{
    let sent = match command {
        Ok(command) => group.execute(command),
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
    pub(crate) fn call<T: Send + Sync + 'static, R: 'static>(
        self: &Arc<Self>,
        input: T,
        command: Result<impl Datum, EncodeError>,
        result: impl FnOnce(Version, Option<&[u8]>, T) -> Result<R, Error<T>> + Send + Sync + 'static,
    ) -> WriteFuture<T, R> {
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
        let sent = self.group.call(command.since(since));
        let deleted = move |version| generation.ended_before(version);
        Box::pin(store_result(input, sent, deleted, move |version, answer: Bytes, input| {
            let Some(binding) = declares else { return result(version, Some(&answer), input) };
            let input = StoreMachine::check_response(&answer, input).inspect_err(|_| {
                binding.upgrade().inspect(|binding| binding.review());
            })?;
            // A snapshot from release R2 has another response for this command.
            result(version, answer.strip_prefix(&[DECLARED]), input)
        }))
    }

    /// Like [`execute`](Self::execute), without waiting for a response that could only refuse the types.
    pub(crate) fn execute_declared<T: Send + Sync + 'static>(
        &self,
        input: T,
        command: Result<impl Datum, EncodeError>,
    ) -> WriteFuture<T> {
        let sent = match command.map_err(Refusal::Encoding).and_then(|it| self.write(&it)) {
            Ok(command) => self.group.execute(command),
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
    pub(crate) fn execute<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        input: T,
        command: Result<impl Datum, EncodeError>,
    ) -> WriteFuture<T> {
        let (sent, this) =
            (self.call(input, command, |version, _, _| Ok(version)), Arc::downgrade(self));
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
        let unsent = (!matches!(self, Self::Deleted)).then(|| group.unsent_write());
        let error = match self {
            Self::Deleted => Error::Deleted(input),
            Self::Encoding(why) => Error::Encoding(input, why),
            Self::Mismatch(why) => Error::Unavailable(input, why),
        };
        Box::pin(async move {
            if let Some(unsent) = unsent {
                unsent.report();
            }
            Err(error)
        })
    }
}
