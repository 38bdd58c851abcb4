//! The future of one write, which applies the rules on write order (GRP-70).

use std::{
    pin::Pin,
    sync::{Arc, atomic::AtomicU8},
    task::{Context, Poll},
};

use mosaik_proto::{collections::NetChange, eventual::Write, groups::Rejection};

use super::write_queue::{Failure, Outcome, Submitted, WriteQueue};
use crate::{
    groups::{Mark, WriteLoad, WriteOrigin, WriteScope},
    sync::{budget::Budget, watch::lock},
};

/// A write that was queued when this future was created. Dropping it does not cancel the write.
#[derive(Debug)]
pub struct PendingWrite {
    origin: WriteOrigin,
    budget: Arc<Budget>,
    /// `None` once the future has resolved.
    submitted: Option<Submitted>,
    /// The position of this future's waker in its batch, once it has been polled.
    waker: Option<usize>,
    /// The mark under which the write is held if it fails before its first poll.
    held: Mark,
    /// True once the future was polled, so that its failure is not passed on.
    is_awaited: bool,
    /// See [`WriteOrigin::poll_held`].
    yields: AtomicU8,
}

impl PendingWrite {
    pub(super) fn new(
        queue: &WriteQueue,
        scope: &WriteScope,
        budget: Arc<Budget>,
        write: Write,
        growth: impl Fn(Write) -> NetChange,
    ) -> Self {
        let origin = scope.origin(false);
        let submitted = queue.submit(&origin, write, growth);
        let held = match &submitted {
            Submitted::Queued(outcomes, index) => outcomes.mark(*index),
            Submitted::Failed(_) => {
                let at = origin.mark(queue.next_number());
                origin.hold(at);
                at
            }
        };
        Self {
            origin,
            budget,
            submitted: Some(submitted),
            waker: None,
            held,
            is_awaited: false,
            yields: AtomicU8::new(0),
        }
    }

    /// Ends the hold on a failure, because its future is polled.
    fn release(&self) {
        let has_failed = match &self.submitted {
            Some(Submitted::Queued(outcomes, index)) => matches!(outcomes.of(*index), Some(Err(_))),
            unsent => unsent.is_some(),
        };
        if has_failed {
            self.origin.release(self.held);
        }
    }

    fn outcome(&mut self, cx: &Context<'_>) -> Option<Outcome> {
        let (outcomes, index) = match self.submitted.as_ref().expect("the write has not resolved") {
            Submitted::Queued(outcomes, index) => (outcomes, *index),
            Submitted::Failed(failure) => {
                if matches!(failure, Failure::Refused(Rejection::QueueFull)) {
                    self.origin.on_overflow_reported();
                }
                return Some(Err(failure.clone()));
            }
        };
        if outcomes.of(index).is_none() {
            let mut waiters = lock(&outcomes.waiters);
            if outcomes.of(index).is_none() {
                let at = *self.waker.get_or_insert(waiters.wakers.len());
                match waiters.wakers.get_mut(at) {
                    Some((_, waker)) => {
                        let previous = std::mem::replace(waker, cx.waker().clone());
                        drop((waiters, previous));
                    }
                    None => waiters.wakers.push((index, cx.waker().clone())),
                }
                return None;
            }
        }
        Some(match outcomes.of(index)? {
            Ok(_) if self.origin.poll_held(self.held.number, &self.yields, cx).is_pending() => {
                return None;
            }
            // The caller must not conclude that its earlier writes succeeded too.
            Ok(_) if self.origin.ends_as_unknown(self.held.number) => Err(Failure::Unknown),
            outcome => outcome.clone(),
        })
    }
}

impl Future for PendingWrite {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        self.is_awaited = true;
        let is_waiting = matches!(&self.submitted, Some(Submitted::Queued(outcomes, index)) if outcomes.of(*index).is_none());
        let yields = !is_waiting && self.budget.poll(cx).is_pending();
        let outcome = if yields { None } else { self.outcome(cx) };
        self.release();
        let Some(outcome) = outcome else { return Poll::Pending };
        self.submitted = None;
        Poll::Ready(outcome)
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        let Some(submitted) = self.submitted.take().filter(|_| !self.is_awaited) else {
            return;
        };
        if self.origin.is_in_batch() {
            let write = Self {
                origin: self.origin.clone(),
                budget: Arc::clone(&self.budget),
                submitted: Some(submitted),
                is_awaited: true,
                yields: AtomicU8::new(0),
                ..*self
            };
            return WriteLoad::adopt(async move { write.await.is_ok() });
        }
        match submitted {
            Submitted::Queued(outcomes, index) => return outcomes.abandon(index, &self.origin),
            // The origin has recorded this itself.
            Submitted::Failed(Failure::Refused(Rejection::QueueFull)) => {}
            Submitted::Failed(failure) => {
                self.origin.on_failure(self.held.number, false, &format_args!("{failure:?}"));
            }
        }
        self.origin.release(self.held);
    }
}
