//! The futures of commands.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    slice,
    sync::Arc,
    task::{Context, Poll, ready},
};

use mosaik_proto::groups::{Index, IndexRange, Rejection};

use super::{
    answers::Heard,
    cell::GroupCell,
    commands::{Call, Ending, Refused, UnsentWrite, Until},
    encoding::{Unsendable, write},
    error::CommandError,
    machine::StateMachine,
};
use crate::trace::{Operation, Span};

/// A submitted command. Resolves to its log index.
///
/// Dropping it does not withdraw the command. Cancel safe.
#[must_use = "await it to learn whether the command was committed"]
pub struct ExecuteFuture<M: StateMachine> {
    command: Option<M::Command>,
    stage: Stage<M>,
    span: Span,
}

impl<M: StateMachine> ExecuteFuture<M> {
    pub(super) fn new(
        cell: &Arc<GroupCell>,
        writes: bool,
        until: Until,
        command: M::Command,
    ) -> Self {
        let span = cell.callers.tracer.begin(Operation::Execute);
        let stage = {
            let _entered = span.enter();
            Stage::new(cell, writes, until, slice::from_ref(&command))
        };
        Self { command: Some(command), stage, span }
    }

    /// The index of the command, and the state machine's result if the call asked for it.
    pub(super) fn poll_answer(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Heard, CommandError<M>>> {
        let commands = || self.command.take().into_iter().collect();
        self.stage.poll(cx, &self.span, commands).map_ok(|(heard, _)| heard)
    }
}

impl<M: StateMachine> Future for ExecuteFuture<M> {
    type Output = Result<Index, CommandError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_answer(cx).map_ok(|(at, _)| at)
    }
}

/// Several submitted commands. Resolves to their log indexes.
///
/// Dropping it does not withdraw the commands. Cancel safe.
#[must_use = "await it to learn whether the commands were committed"]
pub struct ExecuteManyFuture<M: StateMachine> {
    commands: Vec<M::Command>,
    stage: Stage<M>,
    span: Span,
}

impl<M: StateMachine> ExecuteManyFuture<M> {
    pub(super) fn new(
        cell: &Arc<GroupCell>,
        writes: bool,
        until: Until,
        commands: Vec<M::Command>,
    ) -> Self {
        let span = cell.callers.tracer.begin(Operation::Execute);
        let stage = {
            let _entered = span.enter();
            Stage::new(cell, writes, until, &commands)
        };
        Self { commands, stage, span }
    }
}

impl<M: StateMachine> Future for ExecuteManyFuture<M> {
    type Output = Result<IndexRange, CommandError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { commands, stage, span } = &mut *self;
        stage.poll(cx, span, || std::mem::take(commands)).map_ok(|((first, _), last)| first..=last)
    }
}

/// The state of a call.
enum Stage<M: StateMachine> {
    /// The commands are queued or in flight. This does not hold the group, because callers on
    /// several threads would contend for its reference count.
    Queued(Arc<Call>),
    /// The commands were not queued.
    Rejected(Rejection),
    /// The queue overflowed.
    Full(Arc<GroupCell>),
    /// An earlier write failed unnoticed. This call reports that if it is polled, and is queued after
    /// all if it is dropped, so that a program which never awaits its writes recovers from an outage.
    AfterGap { cell: Arc<GroupCell>, refusal: u64 },
    /// The command at this position cannot be sent. Those before it are queued.
    Unsendable(Box<(usize, Unsendable<M::Command>, UnsentWrite)>),
    /// There are no commands.
    Empty,
    /// The result was returned.
    Done,
}

impl<M: StateMachine> Stage<M> {
    #[inline]
    fn new(cell: &Arc<GroupCell>, writes: bool, until: Until, commands: &[M::Command]) -> Self {
        if commands.is_empty() {
            Self::Empty
        } else if writes {
            Self::submit(cell, until, commands, true)
        } else {
            Self::Rejected(Rejection::ReadOnly)
        }
    }

    /// Queues the commands in order. `checked` is false for a call that was admitted already.
    #[inline]
    fn submit(cell: &Arc<GroupCell>, until: Until, commands: &[M::Command], checked: bool) -> Self {
        let (queue, tracer) = (&cell.callers.commands, &cell.callers.tracer);
        let call = Call::new(commands.len(), until);
        let mut wake = false;
        let queued = commands.iter().enumerate().try_for_each(|(at, command)| {
            let encode = |batch: &mut _, long| write(command, batch, long, tracer);
            let pushed = if checked && at == 0 {
                queue.submit(&call, encode)
            } else {
                queue.push(&call, encode)
            };
            pushed.map(|first| wake |= first).map_err(|why| (at, why))
        });
        if wake {
            cell.out.announce();
        }
        match queued {
            Ok(()) => Self::Queued(call),
            Err((0, Refused::Ended(why))) => Self::Rejected(why),
            Err((at, Refused::Ended(_))) => {
                call.close(commands.len() - at);
                Self::Queued(call)
            }
            Err((_, Refused::Full)) => Self::Full(Arc::clone(cell)),
            Err((_, Refused::Gap(refusal))) => Self::AfterGap { cell: Arc::clone(cell), refusal },
            Err((at, Refused::Unwritten(why))) => {
                Self::Unsendable(Box::new((at, why, queue.unsent())))
            }
        }
    }

    /// The index of the first command with its result, and the index of the last.
    #[inline]
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        span: &Span,
        commands: impl FnOnce() -> Vec<M::Command>,
    ) -> Poll<Result<(Heard, Index), CommandError<M>>> {
        if let Self::Queued(call) = self {
            let ending = ready!(call.poll(cx));
            *self = Self::Done;
            span.end(ending.error());
            return Poll::Ready(result(ending, commands));
        }
        let reported = |cell: &GroupCell, why| {
            cell.callers.commands.on_reported(why);
            why
        };
        let why = match std::mem::replace(self, Self::Done) {
            Self::Queued(_) | Self::Done => return Poll::Pending,
            Self::Empty => return Poll::Ready(Err(CommandError::NoCommands)),
            Self::Rejected(Rejection::Closed) => {
                return Poll::Ready(Err(CommandError::GroupTerminated));
            }
            Self::Unsendable(failure) => {
                let (at, why, unsent) = *failure;
                unsent.report();
                return Poll::Ready(Err(unsendable(commands().split_off(at), why)));
            }
            Self::Rejected(why) => why,
            Self::Full(cell) => reported(&cell, Rejection::QueueFull),
            Self::AfterGap { cell, .. } => reported(&cell, Rejection::EarlierWriteFailed),
        };
        Poll::Ready(Err(CommandError::Rejected(commands(), why)))
    }

    /// Called when the future is dropped.
    #[inline]
    fn abandon(&self, commands: &[M::Command]) {
        if let Self::AfterGap { cell, refusal } = self
            && cell.callers.commands.readmit(*refusal)
        {
            drop(Self::submit(cell, Until::Applied, commands, false));
        }
    }
}

fn unsendable<M: StateMachine>(
    commands: Vec<M::Command>,
    why: Unsendable<M::Command>,
) -> CommandError<M> {
    match why {
        Unsendable::Encoding(error) => CommandError::Encoding(commands, error),
        Unsendable::Decoding(error) => CommandError::Decoding(commands, error),
        Unsendable::TooLarge(bytes) => CommandError::TooLarge(commands, bytes),
    }
}

fn result<M: StateMachine>(
    ending: Ending,
    commands: impl FnOnce() -> Vec<M::Command>,
) -> Result<(Heard, Index), CommandError<M>> {
    match ending {
        Ending::Committed(first, last) => Ok(((first, None), last)),
        Ending::Answered(answer) => {
            let last = answer.0;
            Ok((*answer, last))
        }
        Ending::Fenced(first, last) => Err(CommandError::Fenced(first..=last)),
        Ending::Rejected(Rejection::Offline) => Err(CommandError::Offline(commands())),
        Ending::Closed(None) => Err(CommandError::GroupTerminated),
        Ending::Closed(Some(why)) => {
            Err(CommandError::MachineFailed(commands(), String::from(&*why)))
        }
        Ending::Rejected(why) => Err(CommandError::Rejected(commands(), why)),
        Ending::Unknown => Err(CommandError::Unknown(commands())),
    }
}

impl<M: StateMachine> Drop for ExecuteFuture<M> {
    fn drop(&mut self) {
        self.stage.abandon(self.command.as_slice());
    }
}

impl<M: StateMachine> Drop for ExecuteManyFuture<M> {
    fn drop(&mut self) {
        self.stage.abandon(&self.commands);
    }
}

impl<M: StateMachine> Unpin for ExecuteFuture<M> {}

impl<M: StateMachine> Unpin for ExecuteManyFuture<M> {}

impl<M: StateMachine> fmt::Debug for ExecuteFuture<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExecuteFuture").finish_non_exhaustive()
    }
}

impl<M: StateMachine> fmt::Debug for ExecuteManyFuture<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExecuteManyFuture").finish_non_exhaustive()
    }
}
