//! The futures returned by `execute`, `feed` and their variants.

use std::{
    future::{self, Future, poll_fn},
    pin::Pin,
    slice,
    sync::Arc,
    task::{Context, Poll, ready},
};

use mosaik_proto::groups::{CommandInput, Index, IndexRange, Rejection};

use super::{
    caller::WriteLoad,
    command_queue::{CommandQueue, Completion, Proposal, Refused, Until},
    encoding::{Unsendable, prepare},
    held,
    proposed::ProposedCommands,
    write_options::WriteOptions,
    write_scope::{UnsentWrite, WriteOrigin, WriteScope},
};
use crate::{
    groups::{
        apply::{machine_lock::MachineLock, response_cache::IndexedResponse},
        error::CommandError,
        member::{LocalMember, outbox::Outbox},
        state_machine::StateMachine,
    },
    sync::budget::Budget,
    telemetry::trace::{Operation, Span},
};

/// A submitted command. Resolves to its log index.
///
/// Dropping it does not undo the command, but may [give it up](crate::groups::Group#dropping-a-write).
#[must_use = "await it to learn whether the command was committed"]
#[derive(derive_more::Debug)]
#[debug("ExecuteFuture {{ .. }}")]
pub struct ExecuteFuture<M: StateMachine> {
    command: Option<M::Command>,
    stage: Stage<M>,
    span: Span,
    budget: Arc<Budget>,
}

// These are not inlined, so that no application compiles them for a store (see `outlined`).
impl<M: StateMachine> ExecuteFuture<M> {
    #[inline(never)]
    pub(crate) fn new(
        member: &Arc<LocalMember>,
        machine: &MachineLock<M>,
        scope: Option<&WriteScope>,
        until: Until,
        options: WriteOptions,
        command: M::Command,
    ) -> Self {
        let span = member.callers.tracer.begin(Operation::Execute);
        let stage = {
            let _entered = span.enter();
            Stage::new(member, machine, scope, until, options, slice::from_ref(&command))
        };
        Self { command: Some(command), stage, span, budget: Arc::clone(&member.published.budget) }
    }

    /// Polls for the command's log index and, if it was requested, the state machine's response.
    #[inline(never)]
    pub(crate) fn poll_answer(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<IndexedResponse, CommandError<M>>> {
        let commands = || self.command.take().into_iter().collect();
        self.stage.poll(cx, &self.budget, &self.span, commands).map_ok(|(response, _)| response)
    }
}

impl<M: StateMachine> Future for ExecuteFuture<M> {
    type Output = Result<Index, CommandError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_answer(cx).map_ok(|(at, _)| at)
    }
}

/// Several submitted commands. Resolves to the range of their log indexes.
///
/// Dropping it does not undo the commands, but may [give them up](crate::groups::Group#dropping-a-write).
#[must_use = "await it to learn whether the commands were committed"]
#[derive(derive_more::Debug)]
#[debug("ExecuteManyFuture {{ .. }}")]
pub struct ExecuteManyFuture<M: StateMachine> {
    commands: Vec<M::Command>,
    stage: Stage<M>,
    span: Span,
    budget: Arc<Budget>,
}

impl<M: StateMachine> ExecuteManyFuture<M> {
    pub(crate) fn new(
        member: &Arc<LocalMember>,
        machine: &MachineLock<M>,
        scope: Option<&WriteScope>,
        until: Until,
        commands: Vec<M::Command>,
    ) -> Self {
        let span = member.callers.tracer.begin(Operation::Execute);
        let stage = {
            let _entered = span.enter();
            Stage::new(member, machine, scope, until, WriteOptions::default(), &commands)
        };
        Self { commands, stage, span, budget: Arc::clone(&member.published.budget) }
    }
}

impl<M: StateMachine> Future for ExecuteManyFuture<M> {
    type Output = Result<IndexRange, CommandError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { commands, stage, span, budget } = &mut *self;
        stage
            .poll(cx, budget, span, || std::mem::take(commands))
            .map_ok(|((first, _), last)| first..=last)
    }
}

/// The state of a write future.
enum Stage<M: StateMachine> {
    /// The commands are queued or in flight. This does not hold the group, because callers on
    /// several threads would contend for its reference count.
    Queued(Queued),
    /// The commands were not queued.
    Rejected(Rejection),
    /// The queue overflowed.
    Full(WriteOrigin),
    /// The commands add data, for which there is no room.
    NoRoom(Rejection, UnsentWrite),
    /// The command confirms a job that may have lost an effect, so it was not queued (GRP-145).
    LostEffect(UnsentWrite),
    /// The command at this position cannot be sent. Those before it are queued.
    Unsendable(Box<(usize, Unsendable<M::Command>, UnsentWrite)>),
    /// There are no commands.
    Empty,
    /// The result was returned.
    Done,
}

/// A proposal in the queue. Dropping it gives it up, if its caller or a batch was waiting (GRP-199).
struct Queued {
    call: Arc<Proposal>,
    /// `None` once the result is known.
    out: Option<Arc<Outbox>>,
    /// The number of its first command, and those of the others. Other threads may queue between them.
    first: u64,
    rest: Vec<u64>,
}

impl Queued {
    /// Polls for the success of a write that a batch awaits in place of the program.
    fn poll_adopted(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        let has_succeeded = ready!(self.call.poll_success(cx));
        self.out = None;
        Poll::Ready(has_succeeded)
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        if let Some(out) = &self.out
            && self.call.ends_with_caller()
        {
            let commands = [&[self.first], &self.rest[..]].concat();
            out.report(CommandInput::Dropped { commands });
        }
    }
}

impl<M: StateMachine> Stage<M> {
    /// Submits the commands. A handle that only reads has no `scope`.
    #[inline]
    fn new(
        member: &Arc<LocalMember>,
        machine: &MachineLock<M>,
        scope: Option<&WriteScope>,
        until: Until,
        options: WriteOptions,
        commands: &[M::Command],
    ) -> Self {
        let (queue, space) = (&member.callers.commands, &member.store.space);
        if commands.is_empty() {
            return Self::Empty;
        }
        let Some(scope) = scope else { return Self::Rejected(Rejection::ReadOnly) };
        let of_session = options.of_session;
        let origin = scope.origin(of_session);
        let proposed = ProposedCommands { queue, machine, commands, of_session };
        if origin.is_in_batch() && space.is_tight(&proposed) {
            WriteLoad::add(0, true);
        }
        // Write steps 2 and 3. Admission may lock the queue and the state machine, so it comes
        // before `submit` takes the queue's lock.
        match space.admit(&proposed) {
            Ok(()) if origin.confirms_lost_effect() => {
                origin.on_not_confirmed();
                Self::LostEffect(queue.unsent(origin))
            }
            Ok(()) => Self::submit(member, origin, until, options, commands),
            // The room of a closed group is no longer updated, and freeing space would not help.
            Err(why) => {
                member.callers.metrics.refused(commands.len());
                queue
                    .end_reason()
                    .map_or_else(|| Self::NoRoom(why, queue.unsent(origin)), Self::Rejected)
            }
        }
    }

    /// Queues the commands in order.
    #[inline]
    fn submit(
        member: &Arc<LocalMember>,
        origin: WriteOrigin,
        until: Until,
        options: WriteOptions,
        commands: &[M::Command],
    ) -> Self {
        let (queue, tracer) = (&member.callers.commands, &member.callers.tracer);
        let is_held = options.revision.is_some();
        let call = Proposal::new(commands.len(), until, options, Some(origin));
        let mut first = 0;
        let mut rest = Vec::new();
        let mut wake = false;
        let result = commands.iter().enumerate().try_for_each(|(at, command)| {
            let push = if at == 0 { CommandQueue::submit } else { CommandQueue::push };
            let pushed = push(queue, &call, prepare(command, tracer));
            let (number, wakes) = pushed.map_err(|why| (at, why))?;
            wake |= wakes;
            match at {
                0 => first = number,
                _ => rest.push(number),
            }
            Ok(())
        });
        // After the commands are queued, or the loop could find nothing and sleep. Also after an
        // error, because the commands before the failed one are queued.
        if wake {
            member.out.notify();
        }
        if is_held {
            held::release_later(member);
        }
        match result {
            Ok(()) => {}
            Err((0, Refused::Ended(why))) => return Self::Rejected(why),
            Err((at, Refused::Ended(_))) => call.close(commands.len() - at),
            Err((_, Refused::Full)) => return Self::Full(call.origin()),
            Err((at, Refused::Unwritten(why))) => {
                return Self::Unsendable(Box::new((at, why, queue.unsent(call.origin()))));
            }
        }
        Self::Queued(Queued { call, out: Some(Arc::clone(&member.out)), first, rest })
    }

    /// Polls for the log index and response of the first command, and the log index of the last.
    #[inline]
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        budget: &Budget,
        span: &Span,
        commands: impl FnOnce() -> Vec<M::Command>,
    ) -> Poll<Result<(IndexedResponse, Index), CommandError<M>>> {
        if let Self::Queued(Queued { call, out, .. }) = self {
            // Write step 12, in the caller's task. Except for a `feed`, a success comes from the
            // executor, after it has applied the command (`CommandQueue::ended`). A local read now
            // sees the write.
            let mut completion = ready!(call.poll(cx));
            *out = None;
            // The proposal keeps its result for the next poll.
            ready!(budget.poll(cx));
            // Last, because this uses up the report of an earlier write's failure (GRP-155). If the
            // future yielded after it and were dropped, nobody would learn of that failure.
            if ready!(call.poll_unknown(cx)) {
                completion = Completion::Unknown;
            }
            *self = Self::Done;
            span.end(completion.error());
            return Poll::Ready(result(completion, commands));
        }
        // A caller that is cancelled while it yields must not leave its failure to another.
        match self {
            Self::NoRoom(_, unsent) => unsent.report(),
            Self::Unsendable(failure) => failure.2.report(),
            _ => {}
        }
        ready!(budget.poll(cx));
        let why = match std::mem::replace(self, Self::Done) {
            Self::Queued(_) | Self::Done => return Poll::Pending,
            Self::Empty => return Poll::Ready(Err(CommandError::NoCommands)),
            Self::Rejected(Rejection::Closed) => {
                return Poll::Ready(Err(CommandError::GroupTerminated));
            }
            Self::Unsendable(failure) => {
                let (at, why, _) = *failure;
                return Poll::Ready(Err(unsendable(commands().split_off(at), why)));
            }
            Self::Rejected(why) | Self::NoRoom(why, _) => why,
            Self::Full(origin) => {
                origin.on_overflow_reported();
                Rejection::QueueFull
            }
            Self::LostEffect(mut unsent) => {
                unsent.report_earlier_failures();
                return Poll::Ready(Err(CommandError::Unknown(commands())));
            }
        };
        Poll::Ready(Err(CommandError::Rejected(commands(), why)))
    }

    /// Called when the future is dropped. Hands a write that was not polled to its batch.
    #[inline]
    fn on_drop(&mut self) {
        match std::mem::replace(self, Self::Done) {
            Self::Queued(mut queued)
                if queued.call.unawaited_origin().is_some_and(WriteOrigin::is_in_batch) =>
            {
                WriteLoad::adopt(poll_fn(move |cx| queued.poll_adopted(cx)));
            }
            Self::Rejected(_) | Self::Full(_) => WriteLoad::adopt(future::ready(false)),
            _ => {}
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
    completion: Completion,
    commands: impl FnOnce() -> Vec<M::Command>,
) -> Result<(IndexedResponse, Index), CommandError<M>> {
    match completion {
        Completion::Committed(first, last) => Ok(((first, None), last)),
        Completion::Answered(answer) => {
            let last = answer.0;
            Ok((*answer, last))
        }
        Completion::Fenced(first, last) => Err(CommandError::Fenced(first..=last)),
        Completion::Rejected(Rejection::Offline) => Err(CommandError::Offline(commands())),
        Completion::Closed(None) => Err(CommandError::GroupTerminated),
        Completion::Closed(Some(why)) => {
            Err(CommandError::MachineFailed(commands(), String::from(&*why)))
        }
        Completion::Rejected(why) => Err(CommandError::Rejected(commands(), why)),
        Completion::Unknown => Err(CommandError::Unknown(commands())),
    }
}

impl<M: StateMachine> Drop for ExecuteFuture<M> {
    fn drop(&mut self) {
        self.stage.on_drop();
    }
}

impl<M: StateMachine> Drop for ExecuteManyFuture<M> {
    fn drop(&mut self) {
        self.stage.on_drop();
    }
}

impl<M: StateMachine> Unpin for ExecuteFuture<M> {}

impl<M: StateMachine> Unpin for ExecuteManyFuture<M> {}
