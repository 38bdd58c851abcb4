//! A call of one or several commands, and how it ends.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
};

use mosaik_proto::groups::{Index, Outcome, Rejection};

use super::gap::Gap;
use crate::{groups::answers::Heard, sync::answer::Answer};

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Committed, from the first index to the last.
    Committed(Index, Index),
    /// Committed at this index, with the state machine's result if that is known.
    Answered(Box<Heard>),
    /// Not committed.
    Rejected(Rejection),
    /// Not committed: the group was left, or its state machine failed for the given reason.
    Closed(Option<Arc<str>>),
    /// Some of the commands may have been committed.
    Unknown,
    /// Committed, but not applied by this member's state machine.
    Fenced(Index, Index),
}

impl Ending {
    /// The ending as the error of a span, unless all went well.
    pub(crate) fn error(&self) -> Option<&dyn std::fmt::Debug> {
        (!matches!(self, Self::Committed(..) | Self::Answered(_))).then_some(self)
    }

    /// The ending of a call whose parts ended like this.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Committed(first, _), Self::Committed(_, last)) => Self::Committed(first, last),
            (
                first @ (Self::Rejected(_) | Self::Closed(_)),
                Self::Rejected(_) | Self::Closed(_),
            ) => first,
            (
                Self::Fenced(first, _) | Self::Committed(first, _),
                Self::Fenced(_, last) | Self::Committed(_, last),
            ) => Self::Fenced(first, last),
            _ => Self::Unknown,
        }
    }
}

/// The event that a call waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// The leader has the command in its log.
    Taken,
    /// The outcome of the command.
    Applied,
    /// The outcome of the command and the state machine's result.
    Answered,
}

/// A call of one or several commands. A caller that gives up drops the call; its commands stay
/// under way.
///
/// The answer has a lock of its own, which nobody else wants: callers meet at the lock of all calls
/// only to hand over a command.
#[derive(Debug)]
pub(crate) struct Call {
    pub(super) until: Until,
    answer: Answer<Ending>,
    /// True once the caller has polled. A caller that stops waiting knows that the outcome is open.
    awaited: AtomicBool,
    /// Where to record a failure if the call is dropped without having been awaited.
    failed: OnceLock<(Arc<Gap>, u64)>,
}

impl Call {
    pub(crate) fn new(commands: usize, until: Until) -> Arc<Self> {
        let (answer, awaited) = (Answer::new(commands), AtomicBool::new(false));
        Arc::new(Self { until, answer, awaited, failed: OnceLock::new() })
    }

    /// The ending of the call, when all of its commands ended.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<Ending> {
        self.set_awaited();
        self.answer.poll(cx)
    }

    /// Leaves a failure of this call to its caller.
    pub(super) fn set_awaited(&self) {
        self.awaited.store(true, Ordering::Relaxed);
    }

    /// Notes that this many commands of the call ended like this.
    pub(super) fn note(&self, commands: usize, ending: Ending) -> Option<Waker> {
        self.answer.add(commands, ending, Ending::and)
    }

    /// Gives up this many commands of the call, which were not handed over.
    pub(crate) fn close(&self, commands: usize) {
        // The only one to wake is the caller itself.
        drop(self.note(commands, Ending::Closed(None)));
    }

    /// Notes that the command with this number failed.
    pub(super) fn fail(&self, gap: &Arc<Gap>, number: u64) {
        self.failed.get_or_init(|| (Arc::clone(gap), number));
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some((gap, number)) = self.failed.get()
            && !*self.awaited.get_mut()
        {
            gap.open(*number, &"it was rejected or timed out");
        }
    }
}

/// The outcome of a range of commands.
#[derive(Clone, Debug)]
pub(crate) struct Word {
    pub(crate) outcome: Outcome,
    /// True if this member's machine did not apply the commands.
    pub(crate) fenced: bool,
    /// The reason why the group takes no more commands, if that is the outcome.
    pub(crate) closed: Option<Arc<str>>,
}

impl Word {
    /// The ending of some of the commands; `places` gives their first and last index.
    pub(super) fn ending(&self, places: impl FnOnce(Index) -> (Index, Index)) -> Ending {
        match self.outcome {
            Outcome::Committed { index } => {
                let (first, last) = places(index);
                if self.fenced {
                    Ending::Fenced(first, last)
                } else {
                    Ending::Committed(first, last)
                }
            }
            Outcome::Rejected(Rejection::Closed) => Ending::Closed(self.closed.clone()),
            Outcome::Rejected(why) => Ending::Rejected(why),
            Outcome::Unknown => Ending::Unknown,
        }
    }
}
