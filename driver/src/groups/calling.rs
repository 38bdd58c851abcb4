//! Commands whose answer the caller waits for.

use std::{
    fmt,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll, ready},
};

use mosaik_proto::groups::Index;

use super::{
    answers::Said,
    commands::Until,
    error::CommandError,
    execute::ExecuteFuture,
    group::Group,
    machine::{Answering, StateMachine},
};
use crate::datum::Datum;

/// Why a call has no answer.
#[non_exhaustive]
pub enum CallError<M: StateMachine, A: Datum> {
    /// The command is not known to be in force: as with [`Group::execute`].
    Command(CommandError<M>),
    /// **The command is in force** at this place, but its answer is not known: the machine gave none or one that
    /// cannot be told, or this member got past the command by a snapshot that does not hold it any more.
    Unheard(Index),
    /// **The command is in force** at this place, but its answer does not decode.
    Decoding(Index, A::DecodeError),
}

impl<M: StateMachine, A: Datum> CallError<M, A> {
    /// The command, where it comes back: see [`CommandError::into_commands`].
    #[must_use]
    pub fn into_command(self) -> Option<M::Command> {
        match self {
            Self::Command(error) => error.into_commands().pop(),
            Self::Unheard(_) | Self::Decoding(..) => None,
        }
    }
}

impl<M: StateMachine, A: Datum> fmt::Display for CallError<M, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(error) => error.fmt(f),
            Self::Unheard(at) => {
                write!(f, "command {at} is in force, but this member does not know its answer")
            }
            Self::Decoding(at, error) => {
                write!(f, "command {at} is in force, but its answer does not decode: {error}")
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

/// A call under way: resolves to the place of the command and what the machine said of it.
///
/// Dropping it does not withdraw the command. Cancel safe.
#[must_use = "the answer comes only to who waits for it"]
pub struct CallFuture<M: StateMachine, A: Datum> {
    command: ExecuteFuture<M>,
    /// Machines that are not [`Answering`] say nothing, which is the answer.
    silent: Option<fn() -> A>,
    answer: PhantomData<fn() -> A>,
}

impl<M: StateMachine, A: Datum> CallFuture<M, A> {
    fn new(group: &Group<M>, command: M::Command, silent: Option<fn() -> A>) -> Self {
        let until = if silent.is_some() { Until::Applied } else { Until::Answered };
        Self { command: group.send(until, command), silent, answer: PhantomData }
    }

    fn read(&self, at: Index, said: Option<Said>) -> Result<A, CallError<M, A>> {
        match (self.silent, said.flatten()) {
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
        let (at, said) = ready!(self.command.poll_answer(cx)).map_err(CallError::Command)?;
        Poll::Ready(self.read(at, said).map(|answer| (at, answer)))
    }
}

impl<M: StateMachine, A: Datum> fmt::Debug for CallFuture<M, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallFuture").finish_non_exhaustive()
    }
}

impl<M: Answering> Group<M> {
    /// As [`execute`](Self::execute), and what the machine said of the command: exactly what it said at that
    /// place of the log, whoever led and however this member got there.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Answering, Group};
    /// # async fn take<M: Answering<Command = u32, Answer = Option<u32>>>(group: Group<M>) {
    /// let (index, first) = group.call(3).await.unwrap();
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CallError`] says whether the command is in force.
    pub fn call(&self, command: M::Command) -> CallFuture<M, M::Answer> {
        CallFuture::new(self, command, None)
    }
}

/// `call` for groups whose machine says nothing of its commands: the answer is `()`. Those that are
/// [`Answering`] have a method of this name, which comes first.
pub trait Call {
    /// The machine of the group.
    type Machine: StateMachine;

    /// As [`Group::execute`].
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
