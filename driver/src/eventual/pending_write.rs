//! The future of one write, which applies the rules on write order (GRP-70).

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use mosaik_proto::{eventual::Write, groups::Rejection};

use super::write_queue::{Failure, Outcome, Submitted, WriteQueue};
use crate::{
    groups::WriteScope,
    sync::{budget::Budget, watch::lock},
};

/// A write that was queued when this future was created. Dropping it does not cancel the write.
#[derive(Debug)]
pub struct PendingWrite {
    queue: Arc<WriteQueue>,
    scope: WriteScope,
    budget: Arc<Budget>,
    /// `None` once the future has resolved.
    submitted: Option<Submitted>,
    /// The position of this future's waker in its batch, once it has been polled.
    waker: Option<usize>,
    /// The number of the next write, if this one failed before it was queued.
    number: u64,
    /// True once the future was polled, so that its failure is not passed on.
    is_awaited: bool,
}

impl PendingWrite {
    pub(super) fn new(
        queue: &Arc<WriteQueue>,
        scope: &WriteScope,
        budget: Arc<Budget>,
        write: Write,
        growth: impl Fn(Write) -> i64,
    ) -> Self {
        let scope = scope.share();
        let submitted = queue.submit(&scope, write, growth);
        let number = if let Submitted::Failed(_) = submitted { queue.next_number() } else { 0 };
        let (queue, submitted) = (Arc::clone(queue), Some(submitted));
        Self { queue, scope, budget, submitted, waker: None, number, is_awaited: false }
    }

    fn outcome(&mut self, cx: &Context<'_>) -> Option<Outcome> {
        let (outcomes, index) = match self.submitted.as_ref().expect("the write has not resolved") {
            Submitted::Queued(outcomes, index) => (outcomes, *index),
            Submitted::AfterGap(..) => {
                self.scope.on_reported(Rejection::EarlierWriteFailed);
                return Some(Err(Failure::Refused(Rejection::EarlierWriteFailed)));
            }
            Submitted::Failed(failure) => {
                if let Failure::Refused(why) = failure {
                    self.scope.on_reported(*why);
                }
                return Some(Err(failure.clone()));
            }
        };
        if outcomes.of(index).is_none() {
            let mut waiters = lock(&outcomes.waiters);
            if outcomes.of(index).is_none() {
                let at = *self.waker.get_or_insert(waiters.wakers.len());
                match waiters.wakers.get_mut(at) {
                    Some(waker) => {
                        let previous = std::mem::replace(waker, cx.waker().clone());
                        drop((waiters, previous));
                    }
                    None => waiters.wakers.push(cx.waker().clone()),
                }
                return None;
            }
        }
        Some(match outcomes.of(index)? {
            // The caller must not conclude that its earlier writes succeeded too.
            Ok(_) if self.scope.follows_failure(outcomes.first + index as u64) => {
                Err(Failure::Unknown)
            }
            outcome => outcome.clone(),
        })
    }
}

impl Future for PendingWrite {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        self.is_awaited = true;
        let is_waiting = matches!(&self.submitted, Some(Submitted::Queued(outcomes, index)) if outcomes.of(*index).is_none());
        if !is_waiting {
            std::task::ready!(self.budget.poll(cx));
        }
        let Some(outcome) = self.outcome(cx) else { return Poll::Pending };
        self.submitted = None;
        Poll::Ready(outcome)
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        let mut submitted = self.submitted.take().filter(|_| !self.is_awaited);
        // A write that is never awaited cannot report the earlier failure, so it is queued after all.
        if let Some(Submitted::AfterGap(write, refusal)) = submitted {
            self.number = self.queue.next_number();
            submitted = Some(self.queue.readmit(&self.scope, *write, refusal));
        }
        match submitted {
            Some(Submitted::Queued(outcomes, index)) => outcomes.abandon(index, &self.scope),
            // The scope refuses writes until its caller has received this error.
            Some(Submitted::Failed(Failure::Refused(Rejection::QueueFull))) => {}
            Some(Submitted::Failed(failure)) => {
                self.scope.on_failure(self.number, false, &format_args!("{failure:?}"));
            }
            Some(Submitted::AfterGap(..)) => {
                self.scope.on_failure(self.number, false, &"an earlier write failed");
            }
            None => {}
        }
    }
}
