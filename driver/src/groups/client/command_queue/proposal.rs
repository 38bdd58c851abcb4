//! A proposal of one or more commands, and its result.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
};

use mosaik_proto::groups::{Index, Outcome, Rejection};

use crate::groups::client::{
    write_options::WriteOptions,
    write_scope::{Mark, WriteOrigin},
};
use crate::{
    groups::apply::response_cache::IndexedResponse, sync::multipart_result::MultipartResult,
};

/// No command has this number.
const NONE: u64 = u64::MAX;

/// The result of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Completion {
    /// Committed, from the first index to the last.
    Committed(Index, Index),
    /// Committed at this index, with the state machine's result if that is known.
    Answered(Box<IndexedResponse>),
    /// The commands were rejected and not committed.
    Rejected(Rejection),
    /// Not committed: the group was left, or its state machine failed for the given reason.
    Closed(Option<Arc<str>>),
    /// Some of the commands may have been committed.
    Unknown,
    /// Committed, but not applied by this member's state machine.
    Fenced(Index, Index),
}

impl Completion {
    /// Returns the result as an error for a tracing span, or `None` on success.
    pub(crate) fn error(&self) -> Option<&dyn std::fmt::Debug> {
        (!matches!(self, Self::Committed(..) | Self::Answered(_))).then_some(self)
    }

    /// Combines the results of two consecutive parts of a proposal.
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

/// The event that completes a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// The leader has appended the command to its log.
    Taken,
    /// The command has been applied or has failed.
    Applied,
    /// Like `Applied`, and the caller also wants the state machine's response.
    Answered,
}

/// One or more commands that were submitted together. Dropping a proposal does not cancel them.
///
/// The result has its own uncontended lock, so callers take the queue's lock only to submit.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(super) until: Until,
    pub(super) options: WriteOptions,
    /// `None` for a background command, which neither reports a failure nor leaves one.
    pub(super) origin: Option<WriteOrigin>,
    /// The number of the latest command that has succeeded, or [`NONE`].
    succeeded: AtomicU64,
    answer: MultipartResult<Completion>,
    /// True once the caller has polled. A caller that then stops waiting knows that the outcome is
    /// unknown.
    awaited: AtomicBool,
    /// See [`WriteOrigin::poll_held`].
    yields: AtomicU8,
    /// The failure to record if the proposal is dropped without having been awaited.
    failed: OnceLock<Failed>,
}

/// The first command of a proposal that has failed.
#[derive(Debug)]
struct Failed {
    at: Mark,
    /// True if the command was committed, and the state machine refused it.
    is_committed: bool,
}

impl Proposal {
    pub(crate) fn new(
        commands: usize,
        until: Until,
        options: WriteOptions,
        origin: Option<WriteOrigin>,
    ) -> Arc<Self> {
        let (answer, awaited) = (MultipartResult::new(commands), AtomicBool::new(false));
        let succeeded = AtomicU64::new(NONE);
        Arc::new(Self {
            until,
            options,
            origin,
            succeeded,
            answer,
            awaited,
            yields: AtomicU8::new(0),
            failed: OnceLock::new(),
        })
    }

    /// Polls for the result, which is ready when all commands have completed.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<Completion> {
        self.awaited.store(true, Ordering::Relaxed);
        if let Some(failed) = self.failed.get()
            && let Some(origin) = &self.origin
        {
            origin.release(failed.at);
        }
        self.answer.poll(cx)
    }

    /// Resolves to true if the result has to be "unknown", because it follows a failure that the
    /// caller has not seen. The caller must receive the result then.
    #[inline]
    pub(crate) fn poll_unknown(&self, cx: &Context<'_>) -> Poll<bool> {
        let number = self.succeeded.load(Ordering::Relaxed);
        let Some(origin) = self.origin.as_ref().filter(|_| number != NONE) else {
            return Poll::Ready(false);
        };
        origin.poll_held(number, &self.yields, cx).map(|()| origin.ends_as_unknown(number))
    }

    /// Polls for the success of a write that a batch has adopted. It stays unawaited, so that a
    /// refusing response counts as a failure.
    pub(crate) fn poll_success(&self, cx: &mut Context<'_>) -> Poll<bool> {
        self.answer.poll(cx).map(|it| it.error().is_none() && self.failed.get().is_none())
    }

    /// GRP-199: returns true if the commands are given up when their future or batch is dropped.
    pub(crate) fn ends_with_caller(&self) -> bool {
        let is_awaited = self.unawaited_origin().is_none_or(WriteOrigin::is_in_batch);
        is_awaited && !self.origin.as_ref().is_some_and(WriteOrigin::outlives_caller)
    }

    /// Returns the origin, unless the caller has polled.
    pub(crate) fn unawaited_origin(&self) -> Option<&WriteOrigin> {
        self.origin.as_ref().filter(|_| !self.awaited.load(Ordering::Relaxed))
    }

    /// Returns the origin of an application's proposal.
    pub(crate) fn origin(&self) -> WriteOrigin {
        self.origin.clone().expect("only background commands have no origin")
    }

    /// Records that the command with this number has succeeded.
    pub(super) fn succeed(&self, number: u64) {
        self.succeeded.store(number, Ordering::Relaxed);
    }

    /// Returns true if the command with this number follows a failure that it has to report.
    pub(super) fn follows_failure(&self, number: u64) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.follows_failure(number))
    }

    /// Records the result of this many commands. Returns the caller's waker if they were the last.
    pub(super) fn note(&self, commands: usize, completion: Completion) -> Option<Waker> {
        self.answer.add(commands, completion, Completion::and)
    }

    /// Fails this many commands that could not be queued because the group is closed.
    pub(crate) fn close(&self, commands: usize) {
        // The only one to wake is the caller itself.
        drop(self.note(commands, Completion::Closed(None)));
    }

    /// Records that the command with this number failed.
    pub(super) fn fail(&self, number: u64) {
        self.on_failure(number, false);
    }

    /// Records the response to the command with this number, which may be a refusal.
    pub(super) fn on_response(&self, response: Option<&[u8]>, number: u64) {
        // A caller that waits decodes the response itself.
        let is_refusal = self.options.is_refusal.filter(|_| !self.awaited.load(Ordering::Relaxed));
        if is_refusal.is_some_and(|is_refusal| is_refusal(response)) {
            self.on_failure(number, true);
        }
    }

    fn on_failure(&self, number: u64, is_committed: bool) {
        let Some(origin) = self.unawaited_origin() else {
            return;
        };
        self.failed.get_or_init(|| {
            let at = origin.mark(number);
            origin.hold(at);
            Failed { at, is_committed }
        });
    }
}

impl Drop for Proposal {
    fn drop(&mut self) {
        let Some((failed, origin)) = self.failed.get().zip(self.origin.as_ref()) else { return };
        if !*self.awaited.get_mut() {
            let cause = if failed.is_committed {
                "the collection refused it, for example because a queue is full"
            } else {
                "it was rejected or timed out"
            };
            origin.on_failure(failed.at.number, failed.is_committed, &cause);
        }
        origin.release(failed.at);
    }
}

/// The outcome of a range of commands.
#[derive(Clone, Debug)]
pub(crate) struct RangeOutcome {
    pub(crate) outcome: Outcome,
    /// True if this member's state machine has failed and did not apply the commands.
    pub(crate) fenced: bool,
    /// The reason why the group takes no more commands, if that is the outcome.
    pub(crate) closed: Option<Arc<str>>,
}

impl RangeOutcome {
    /// Converts the outcome to the result of one part. `indexes` gives its first and last log
    /// index.
    pub(super) fn completion(&self, indexes: impl FnOnce(Index) -> (Index, Index)) -> Completion {
        match self.outcome {
            Outcome::Committed { index } => {
                let (first, last) = indexes(index);
                if self.fenced {
                    Completion::Fenced(first, last)
                } else {
                    Completion::Committed(first, last)
                }
            }
            Outcome::Rejected(Rejection::Closed) => Completion::Closed(self.closed.clone()),
            Outcome::Rejected(why) => Completion::Rejected(why),
            Outcome::Unknown => Completion::Unknown,
        }
    }
}
