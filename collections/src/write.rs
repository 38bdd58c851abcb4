//! Sending the command of a write, and turning its outcome into the caller's result.

use std::{pin::Pin, sync::Arc};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{Answering, CallFuture, ExecuteFuture, Group, StateMachine},
};

use crate::{
    Error, Version,
    binding::{Binding, Refusal},
    key::EncodeError,
    shelves::{self, DECLARED, Shelves},
};

/// A pending write. Resolves when it is committed and applied on this node, so that local reads see it.
///
/// The write is queued when the method is called, in call order, and continues if the future is dropped.
/// If a write fails whose future was dropped without being polled, the next awaited write fails with
/// [`Error::Refused`], so it is enough to await the last of a series. Beyond
/// [`COMMANDS_QUEUED_BYTES`](mosaik_proto::limits::COMMANDS_QUEUED_BYTES) writes are refused.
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

/// The result of a command that has a response.
pub(crate) async fn answered<M: Answering, T, R>(
    input: T,
    sent: CallFuture<M, M::Answer>,
    result: impl FnOnce(Version, M::Answer, T) -> Result<R, Error<T>>,
) -> Result<R, Error<T>> {
    match sent.await {
        Ok((at, answer)) => result(Version(at), answer, input),
        Err(error) => Err(Error::of_call(error, input)),
    }
}

/// Writes to a collection in a store.
impl Binding {
    /// Sends a command, with the declaration if that is still needed. `result` gets the encoded
    /// response, or `None` if that is unknown.
    pub(crate) fn call<T: Send + Sync + 'static, R: 'static>(
        self: &Arc<Self>,
        input: T,
        command: Result<impl Datum, EncodeError>,
        result: impl FnOnce(Version, Option<&[u8]>, T) -> Result<R, Error<T>> + Send + Sync + 'static,
    ) -> WriteFuture<T, R> {
        let command = command.and_then(|command| Ok(command.encode()?)).map_err(Refusal::Encoding);
        let (command, declares) = match command.and_then(|it| Ok((it, self.target()?))) {
            Ok((command, (part, None))) => (shelves::Command::Write(part, command), None),
            Ok((command, (part, Some(declaration)))) => (
                shelves::Command::declaring(declaration, part, command),
                Some(Arc::downgrade(self)),
            ),
            Err(refusal) => return refusal.fail(&self.group, input),
        };
        let sent = self.group.call(command);
        Box::pin(answered(input, sent, move |version, answer: Bytes, input| {
            let Some(binding) = declares else { return result(version, Some(&answer), input) };
            if let Some(why) = Shelves::refusal(&answer) {
                binding.upgrade().inspect(|binding| binding.review());
                return Err(Error::Unavailable(input, why));
            }
            // A snapshot from a released version has another response for this command.
            result(version, answer.strip_prefix(&[DECLARED]), input)
        }))
    }

    /// As [`call`](Self::call), for a command without a response.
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
    /// The failed write. If nobody awaits it, the next awaited write fails instead.
    pub(crate) fn fail<T: Send + Sync + 'static, R>(
        self,
        group: &Group<impl StateMachine>,
        input: T,
    ) -> WriteFuture<T, R> {
        let unsent = group.unsent_write();
        let error = match self {
            Self::Encoding(why) => Error::Encoding(input, why),
            Self::Mismatch(why) => Error::Unavailable(input, why),
        };
        Box::pin(async move {
            unsent.report();
            Err(error)
        })
    }
}
