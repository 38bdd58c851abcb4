//! The future of [`Producer::send`].
//!
//! It is written by hand because the body of an `async fn` cannot be inlined, and copies the item
//! and a result that could hold it. Those copies take longer than encoding a small item.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use super::{Error, Producer, shared_state::Refusal};
use crate::{datum::Datum, sync::send_queue::Refused};

/// The future that queues one item. If the item is refused, `wait` creates the slow-path future
/// `F`.
pub(super) struct SendFuture<'a, D: Datum, W, F> {
    producer: &'a Producer<D>,
    item: Option<D>,
    wait: W,
    waiting: Option<Pin<Box<F>>>,
}

impl<'a, D, W, F> SendFuture<'a, D, W, F>
where
    D: Datum,
    W: Fn(&'a Producer<D>, D, Refusal<D>) -> F,
    F: Future,
{
    #[inline]
    pub(super) const fn new(producer: &'a Producer<D>, item: D, wait: W) -> Self {
        Self { producer, item: Some(item), wait, waiting: None }
    }

    #[cold]
    #[inline(never)]
    fn on_refused(&mut self, refusal: Refusal<D>) {
        let item = self.item.take();
        self.waiting = item.map(|item| Box::pin((self.wait)(self.producer, item, refusal)));
    }

    #[cold]
    #[inline(never)]
    fn poll_waiting(&mut self, cx: &mut Context<'_>) -> Poll<F::Output> {
        self.waiting.as_mut().map_or(Poll::Pending, |waiting| waiting.as_mut().poll(cx))
    }
}

impl<D: Datum, W, F> Unpin for SendFuture<'_, D, W, F> {}

impl<'a, D, W, F> Future for SendFuture<'a, D, W, F>
where
    D: Datum,
    W: Fn(&'a Producer<D>, D, Refusal<D>) -> F,
    F: Future<Output = Result<(), Error<D>>>,
{
    type Output = F::Output;

    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if let Some(item) = &self.item {
            let Producer { handle_waiters, budget, state, .. } = self.producer;
            // A send that has to yield waits like one that finds the queue full.
            let waits = !handle_waiters.is_empty()
                || budget.is_spent(cx.waker()) && state.subscriptions.is_online();
            let offered = if waits { Err(Refused::Full) } else { self.producer.offer(item, false) };
            let Err(refusal) = offered else {
                self.item = None;
                return Poll::Ready(Ok(()));
            };
            self.on_refused(refusal);
        }
        self.poll_waiting(cx)
    }
}
