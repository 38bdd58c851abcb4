//! A bounded broadcast channel. A receiver sees every value, or learns how many it missed.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use event_listener::EventListener;
use futures_util::Stream;

use super::{budget::Budget, watch::Watched};

#[derive(Debug)]
struct Ring<T> {
    /// The newest values; the last has number `next - 1`.
    values: VecDeque<T>,
    next: u64,
    capacity: usize,
    closed: bool,
}

/// The sending half of a broadcast channel.
#[derive(Debug)]
pub(crate) struct Broadcast<T>(Arc<Watched<Ring<T>>>);

impl<T> Broadcast<T> {
    pub(crate) fn new(capacity: usize) -> Self {
        let ring = Ring { values: VecDeque::new(), next: 0, capacity, closed: false };
        Self(Arc::new(Watched::new(ring)))
    }

    pub(crate) fn send(&self, value: T) {
        self.0.change(|ring| {
            if ring.values.len() >= ring.capacity {
                ring.values.pop_front();
            }
            ring.values.push_back(value);
            ring.next += 1;
        });
    }

    pub(crate) fn close(&self) {
        self.0.change(|ring| ring.closed = true);
    }

    /// Returns a receiver of the values that are sent from now on.
    pub(crate) fn subscribe(&self) -> Events<T> {
        let at = self.0.read(|ring| ring.next);
        Events { ring: Arc::clone(&self.0), at, listener: None, budget: None }
    }
}

/// The error of [`Events::recv`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecvError {
    /// The receiver fell behind and missed this many events. It continues with the oldest buffered
    /// one.
    #[error("the receiver fell behind and missed {0} events")]
    Lagged(u64),
    /// The sender is closed, so there will be no more events.
    #[error("the network has shut down")]
    Closed,
}

/// The receiver was too slow and missed this many events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the receiver fell behind and missed {0} events")]
pub struct Lagged(pub u64);

/// A subscription to events, which is also a [`Stream`]. The buffer is bounded: a receiver that
/// falls more than [`with_events_backlog`](crate::discovery::ConfigBuilder::with_events_backlog)
/// events behind learns how many it missed.
#[derive(Debug)]
pub struct Events<T> {
    ring: Arc<Watched<Ring<T>>>,
    at: u64,
    listener: Option<EventListener>,
    budget: Option<Budget>,
}

impl<T> Events<T> {
    /// Makes the receiver yield to the event loop.
    pub(crate) fn with_budget(self, budget: Budget) -> Self {
        Self { budget: Some(budget), ..self }
    }

    /// Rewinds to the first event ever sent, to include events from before the subscription. Those
    /// that are no longer buffered are reported as [`Lagged`](RecvError::Lagged).
    #[must_use]
    pub fn with_history(mut self) -> Self {
        self.at = 0;
        self
    }
}

impl<T: Clone> Events<T> {
    /// Waits for the next event. Cancel safe.
    ///
    /// # Errors
    /// [`RecvError::Lagged`] once after events were missed, and [`RecvError::Closed`] after the
    /// last event.
    pub async fn recv(&mut self) -> Result<T, RecvError> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Returns the next event if one is buffered, without waiting.
    ///
    /// # Errors
    /// As [`recv`](Self::recv).
    pub fn try_recv(&mut self) -> Result<Option<T>, RecvError> {
        match self.poll_recv(&mut Context::from_waker(std::task::Waker::noop())) {
            Poll::Ready(result) => result.map(Some),
            Poll::Pending => Ok(None),
        }
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<T, RecvError>> {
        if let Some(budget) = &self.budget {
            ready!(budget.poll(cx));
        }
        let at = &mut self.at;
        let next = self.ring.poll_until(&mut self.listener, cx, |ring| {
            let oldest = ring.next - ring.values.len() as u64;
            if *at < oldest {
                let missed = oldest - *at;
                *at = oldest;
                return Some(Err(RecvError::Lagged(missed)));
            }
            match ring.values.get((*at - oldest) as usize) {
                Some(value) => {
                    *at += 1;
                    Some(Ok(value.clone()))
                }
                None => ring.closed.then_some(Err(RecvError::Closed)),
            }
        });
        match &self.budget {
            Some(budget) => budget.track(next),
            None => next,
        }
    }
}

impl<T> Unpin for Events<T> {}

impl<T: Clone> Stream for Events<T> {
    type Item = Result<T, Lagged>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_recv(cx).map(|result| match result {
            Ok(value) => Some(Ok(value)),
            Err(RecvError::Lagged(missed)) => Some(Err(Lagged(missed))),
            Err(RecvError::Closed) => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_history_replays_the_buffered_events() {
        let events = Broadcast::new(2);
        (0..3).for_each(|n| events.send(n));
        let (mut live, mut whole) = (events.subscribe(), events.subscribe().with_history());
        events.send(3);
        assert_eq!(live.try_recv(), Ok(Some(3)));
        assert_eq!(whole.try_recv(), Err(RecvError::Lagged(2)));
        assert_eq!((whole.try_recv(), whole.try_recv()), (Ok(Some(2)), Ok(Some(3))));
        assert_eq!(whole.try_recv(), Ok(None));
    }

    #[test]
    fn slow_receivers_learn_what_they_missed() {
        let sender = Broadcast::new(2);
        let mut receiver = sender.subscribe();
        assert_eq!(receiver.try_recv(), Ok(None));
        (1..=5).for_each(|n| sender.send(n));
        assert_eq!(receiver.try_recv(), Err(RecvError::Lagged(3)));
        assert_eq!(receiver.try_recv(), Ok(Some(4)));
        sender.close();
        assert_eq!(receiver.try_recv(), Ok(Some(5)));
        assert_eq!(receiver.try_recv(), Err(RecvError::Closed));
    }
}
