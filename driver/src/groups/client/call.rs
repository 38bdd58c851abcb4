//! [`Group::call`]: commands that return the state machine's response.

use std::{
    fmt,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll, ready},
};

use mosaik_proto::groups::Index;

use super::{
    command_queue::Until, execute::ExecuteFuture, write_options::WriteOptions,
    write_scope::WriteScope,
};
use crate::{
    datum::Datum,
    groups::{
        apply::response_cache::EncodedResponse,
        error::CommandError,
        group::Group,
        state_machine::{Answering, StateMachine},
    },
};

/// The error of [`Group::call`].
#[non_exhaustive]
pub enum CallError<M: StateMachine, A: Datum> {
    /// The command failed, as it can with [`Group::execute`].
    Command(CommandError<M>),
    /// **The command was committed** at this log index, but its response is unavailable. Either the
    /// state machine gave none, it was too large or could not be encoded, or this member skipped
    /// the command by installing a snapshot that no longer holds the response.
    Unheard(Index),
    /// **The command was committed** at this log index, but its response cannot be decoded.
    Decoding(Index, A::DecodeError),
}

impl<M: StateMachine, A: Datum> fmt::Display for CallError<M, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(error) => error.fmt(f),
            Self::Unheard(at) => {
                write!(
                    f,
                    "the command was committed at index {at}, but its response is unavailable on this member"
                )
            }
            Self::Decoding(at, error) => {
                write!(
                    f,
                    "the command was committed at index {at}, but its response cannot be decoded: {error}"
                )
            }
        }
    }
}

impl<M: StateMachine, A: Datum> fmt::Debug for CallError<M, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(error) => f.debug_tuple("Command").field(error).finish(),
            Self::Unheard(at) => f.debug_tuple("Unheard").field(at).finish(),
            Self::Decoding(at, error) => {
                f.debug_tuple("Decoding").field(at).field(&error.to_string()).finish()
            }
        }
    }
}

impl<M: StateMachine, A: Datum> std::error::Error for CallError<M, A> {}

/// The future of [`Group::call`]. Resolves to the command's log index and the state machine's
/// response.
///
/// Dropping it does not undo the command, but [may give it up](Group#dropping-a-write).
#[must_use = "await it to get the state machine's response"]
#[derive(derive_more::Debug)]
#[debug("CallFuture {{ .. }}")]
pub struct CallFuture<M: StateMachine, A: Datum> {
    command: ExecuteFuture<M>,
    /// Creates the `()` response for a state machine that is not [`Answering`].
    silent: Option<fn() -> A>,
    answer: PhantomData<fn() -> A>,
}

impl<M: StateMachine, A: Datum> CallFuture<M, A> {
    fn new(group: &Group<M>, command: M::Command, silent: Option<fn() -> A>) -> Self {
        let until = if silent.is_some() { Until::Applied } else { Until::Answered };
        Self { command: group.send(until, command), silent, answer: PhantomData }
    }

    fn read(&self, at: Index, response: Option<EncodedResponse>) -> Result<A, CallError<M, A>> {
        match (self.silent, response.flatten()) {
            (Some(nothing), _) => Ok(nothing()),
            (None, Some(bytes)) => {
                A::decode(&bytes).map_err(|error| CallError::Decoding(at, error))
            }
            (None, None) => Err(CallError::Unheard(at)),
        }
    }
}

impl<M: StateMachine, A: Datum> Future for CallFuture<M, A> {
    type Output = Result<(Index, A), CallError<M, A>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let (at, response) = ready!(self.command.poll_answer(cx)).map_err(CallError::Command)?;
        Poll::Ready(self.read(at, response).map(|answer| (at, answer)))
    }
}

impl<M: Answering> Group<M> {
    /// Replicates a command like [`execute`](Self::execute), and also returns the response that the
    /// state machine gave when it applied the command. The response is the same after a leader
    /// change or a snapshot transfer.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Answering, Group};
    /// # async fn reserve<M: Answering<Command = u32, Answer = Option<u32>>>(group: Group<M>) {
    /// let (index, first_seat) = group.call(3).await.unwrap();
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// The command is queued before this method returns. Dropping the future loses the response,
    /// and [may give the command up](Group#dropping-a-write).
    ///
    /// # Errors
    /// [`CallError`] says whether the command was committed.
    pub fn call(&self, command: M::Command) -> CallFuture<M, M::Answer> {
        CallFuture::new(self, command, None)
    }

    /// Like [`call`](Self::call), for the write of a collection.
    #[doc(hidden)]
    pub fn call_with(
        &self,
        scope: &WriteScope,
        command: M::Command,
        options: WriteOptions,
    ) -> CallFuture<M, M::Answer> {
        let command = self.send_with(scope, Until::Answered, options, command);
        CallFuture { command, silent: None, answer: PhantomData }
    }
}

/// Provides `call`, with the response `()`, for groups whose state machine is not [`Answering`].
/// For those that are, the inherent method [`Group::call`] takes precedence.
pub trait Call {
    /// The group's state machine.
    type Machine: StateMachine;

    /// Replicates a command like [`Group::execute`].
    fn call(
        &self,
        command: <Self::Machine as StateMachine>::Command,
    ) -> CallFuture<Self::Machine, ()>;
}

impl<M: StateMachine> Call for Group<M> {
    type Machine = M;

    fn call(&self, command: M::Command) -> CallFuture<M, ()> {
        CallFuture::new(self, command, Some(|| ()))
    }
}
