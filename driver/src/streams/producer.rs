//! [`Producer`], the sending side of a stream.

pub(crate) mod builder;
mod send_future;
pub(crate) mod shared_state;
mod waiter_queue;

use std::{
    fmt,
    marker::PhantomData,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use event_listener::EventListener;
use futures_util::Sink;
use mosaik_proto::ids::StreamId;

use self::{
    send_future::SendFuture,
    shared_state::{ProducerState, Refusal, error},
    waiter_queue::HandleWaiters,
};
use super::{
    registry::Registry,
    subscriptions::{ChannelInfo, StreamEvent},
    wait_conditions::When,
};
use crate::{
    datum::Datum,
    sync::{broadcast::Events, budget::Budget, send_queue::Refused},
};

#[doc(hidden)]
pub use mosaik_proto::streams::ProducerConfig;

pub use self::builder::{BuilderError, ProducerBuilder as Builder};
pub use super::error::Error;

/// Sends the items of one stream to all its consumers.
///
/// Clones send to the same stream. When the last clone is dropped, accepted items are still
/// delivered, the stream is no longer advertised, and its consumers are notified. A producer with
/// items stays until it is a second old, for the consumers that were waiting for it.
///
/// # Examples
/// ```no_run
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let producer = network.streams().producer::<String>().with_stream_id("lines").build()?;
/// producer.send("hello".to_owned()).await?; // Waits for the first consumer.
/// # Ok(())
/// # }
/// ```
pub struct Producer<D: Datum> {
    state: Arc<ProducerState>,
    registry: Arc<Registry>,
    when: When,
    /// Boxed, because a [`BuilderError`] holds a producer and should stay small.
    budget: Box<Budget>,
    /// The listeners that `poll_ready` waits on: for room in the send queue, and for being online.
    parked: Option<EventListener>,
    parked_online: Option<EventListener>,
    /// True if a slot in the send queue is reserved for the next `start_send`.
    reserved: bool,
    closed: bool,
    handle_waiters: HandleWaiters,
    datum: PhantomData<fn(D) -> D>,
}

impl<D: Datum> Producer<D> {
    /// Creates a handle that [`try_add_handle`](ProducerState::try_add_handle) has already counted.
    pub(crate) fn of(state: Arc<ProducerState>, registry: Arc<Registry>) -> Self {
        let when = When::new(Arc::clone(&state.subscriptions.status), &registry.shared);
        let budget = Box::new(Budget::new(&registry.shared.monitor));
        Self {
            state,
            registry,
            when,
            budget,
            parked: None,
            parked_online: None,
            reserved: false,
            closed: false,
            handle_waiters: HandleWaiters::default(),
            datum: PhantomData,
        }
    }

    pub(in crate::streams) const fn state(&self) -> &Arc<ProducerState> {
        &self.state
    }

    /// Returns the id of the stream.
    #[must_use]
    pub fn stream_id(&self) -> &StreamId {
        &self.state.subscriptions.stream
    }

    /// The configuration of the producer.
    #[must_use]
    pub fn config(&self) -> &ProducerConfig {
        &self.state.config
    }

    /// Returns futures that wait for the producer to reach a state, such as being online.
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// Subscribes to connection, gap and restart events from now on, or from the start with
    /// [`with_history`](Events::with_history). Events are delivered separately from items.
    #[must_use]
    pub fn events(&self) -> Events<StreamEvent> {
        self.state.subscriptions.events.subscribe().with_budget(self.budget.for_handle())
    }

    /// Returns the number of items that the producer skipped or gave up, summed over its consumers
    /// and consumer groups: [gaps](StreamEvent::Gap), undecodable items, dead letters, and items
    /// that a consumer had not acknowledged when the producer or its node ended.
    ///
    /// The last kind is an upper bound, because items in transit may still arrive. It includes the
    /// consumers of the stream's earlier producers that have not reached this one. The log and the
    /// metric `mosaik.streams.producer.items.missed` have the count after the last handle is gone.
    ///
    /// A gap that is reported again is counted once. The count can be inexact if several consumers
    /// on one node reconnect together, or after a subscription request has timed out. A consumer
    /// that was permanently disconnected before the producer closed is not counted.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.state.subscriptions.missed()
    }

    /// True if the `online_when` condition is met, so that items are accepted, and the node's event
    /// loop has run in the last 3 s.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.when.is_online()
    }

    /// Returns the current subscriptions, one per consumer.
    pub fn consumers(&self) -> impl Iterator<Item = ChannelInfo> + use<D> {
        self.state.subscriptions.list().into_iter()
    }

    /// Sends an item, waiting until the producer is online and its send queue has room.
    ///
    /// By default a producer is online while it has at least one consumer. `Ok` means that the item
    /// is accepted: it is queued for every connected consumer that keeps up, and a consumer that was
    /// waiting for this producer gets it when it subscribes. Use
    /// [`flush`](Self::flush) to wait until it has arrived.
    ///
    /// Concurrent sends through one handle are accepted in the order in which they were first
    /// polled. A waiting send that is no longer polled blocks later ones for a few seconds and is
    /// then skipped. Tasks that need no common order are faster with one clone each.
    ///
    /// A task that has kept the node's event loop waiting for 1 ms yields before the item is queued,
    /// except in `now_or_never`.
    ///
    /// # Cancel safety
    /// If the future is dropped before it resolves, the item is dropped and is guaranteed not to
    /// have been sent.
    ///
    /// # Errors
    /// Returns [`Error::Closed`] if this handle is closed or the node is shutting down, and
    /// [`Error::Encoding`] or [`Error::TooLarge`] if the item cannot be sent. Each error contains
    /// the item.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: &mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let producer = network.streams().producer::<String>().with_stream_id("lines").build()?;
    /// producer.send("hello".to_owned()).await?; // Waits for the first consumer.
    /// producer.flush().await?; // Waits until the consumers have received it.
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    pub fn send(&self, item: D) -> impl Future<Output = Result<(), Error<D>>> {
        SendFuture::new(self, item, Self::send_slow)
    }

    /// The slow path of `send`: waits and retries if the item was refused for a temporary reason.
    async fn send_slow(&self, item: D, refusal: Refusal<D>) -> Result<(), Error<D>> {
        let mut item = match error(item, refusal) {
            Error::Full(back) => back,
            Error::Offline(back) => self.state.check(back)?,
            error => {
                self.budget.proceed_if_stopping().await;
                return Err(error);
            }
        };
        if self.closed {
            self.budget.proceed_if_stopping().await;
            return Err(Error::Closed(Some(item)));
        }
        let turn = self.state.waiters.join(&self.handle_waiters);
        let _waits = self.state.blocked_senders.begin(|| self.state.notify_loop());
        let (mut room, mut online) = (None, None);
        loop {
            let ready = std::future::poll_fn(|cx| {
                ready!(turn.poll(cx));
                // Yielding with the turn keeps later sends behind this one.
                ready!(self.budget.poll(cx));
                self.state.poll_capacity(&mut room, &mut online, false, self.closed, cx)
            })
            .await;
            if !ready {
                return Err(Error::Closed(Some(item)));
            }
            match self.try_send(item) {
                // Another handle took the room first.
                Err(Error::Full(back) | Error::Offline(back)) => item = back,
                result => return result,
            }
        }
    }

    /// Waits until every consumer has received all items accepted so far, through any clone of this
    /// producer. It has no timeout of its own.
    ///
    /// A received item is in the memory of the consumer's process, so this program can exit without
    /// losing it. It may not have been processed yet: to learn that, use a stream in the other
    /// direction or a group command.
    ///
    /// Workers must also have confirmed their jobs, unless their group is
    /// [abandoned](super::worker::Worker#failing-and-abandoned-jobs) for blocking other consumers.
    ///
    /// Only current consumers count, and not for items that they [missed](Self::missed). One that
    /// leaves or is disconnected as too slow is no longer waited for. One that loses its
    /// connection has ten seconds to reconnect.
    ///
    /// This method shadows `flush` of [`SinkExt`](futures_util::SinkExt), which resolves
    /// immediately.
    ///
    /// # Cancel safety
    /// This method is cancel safe. Dropping the future does not affect delivery.
    ///
    /// # Errors
    /// Returns [`Error::Closed`] if the node shuts down first, including with jobs that no worker
    /// has confirmed.
    pub async fn flush(&self) -> Result<(), Error<D>> {
        let upto = self.state.accepted();
        self.registry.shared.budget.proceed().await;
        if self.state.receipts.expect(upto) {
            self.state.notify_loop();
        }
        let arrived = self.state.receipts.until(upto).await;
        if arrived { Ok(()) } else { Err(Error::Closed(None)) }
    }

    /// Sends an item without waiting or yielding.
    ///
    /// # Errors
    /// Returns [`Error::Full`] or [`Error::Offline`] where [`send`](Self::send) would wait, and
    /// otherwise fails as `send` does. Each error contains the item.
    #[inline]
    pub fn try_send(&self, item: D) -> Result<(), Error<D>> {
        self.push(item, false)
    }

    #[inline]
    fn push(&self, item: D, reserved: bool) -> Result<(), Error<D>> {
        self.offer(&item, reserved).map_err(|refusal| error(item, refusal))
    }

    fn offer(&self, item: &D, reserved: bool) -> Result<(), Refusal<D>> {
        if self.closed {
            if reserved {
                self.state.queue.release();
            }
            return Err(Refused::Ended);
        }
        if self.state.push(item, reserved)? {
            self.state.notify_loop();
        }
        Ok(())
    }
}

impl<D: Datum> Clone for Producer<D> {
    fn clone(&self) -> Self {
        self.state.queue.join();
        Self::of(Arc::clone(&self.state), Arc::clone(&self.registry))
    }
}

impl<D: Datum> Drop for Producer<D> {
    fn drop(&mut self) {
        if self.reserved {
            self.state.queue.release();
        }
        if self.state.queue.leave() {
            self.state.seal();
            self.registry.forget_producer(&self.state);
            self.state.notify_loop();
        }
    }
}

impl<D: Datum> fmt::Debug for Producer<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("stream", self.stream_id())
            .field("online", &self.is_online())
            .finish_non_exhaustive()
    }
}

impl<D: Datum> Unpin for Producer<D> {}

/// `poll_flush` is always ready, because accepted items are sent without an explicit flush.
/// `poll_close` closes only this handle.
impl<D: Datum> Sink<D> for Producer<D> {
    type Error = Error<D>;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error<D>>> {
        if self.reserved {
            return Poll::Ready(Ok(()));
        }
        ready!(self.budget.poll(cx));
        let (mut room, mut online) = (self.parked.take(), self.parked_online.take());
        let poll = self.state.poll_capacity(&mut room, &mut online, true, self.closed, cx);
        let poll = self.budget.track(poll);
        self.parked = room;
        self.parked_online = online;
        self.reserved = poll == Poll::Ready(true);
        poll.map(|alive| if alive { Ok(()) } else { Err(Error::Closed(None)) })
    }

    fn start_send(mut self: Pin<&mut Self>, item: D) -> Result<(), Error<D>> {
        let reserved = std::mem::take(&mut self.reserved);
        self.push(item, reserved)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), Error<D>>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), Error<D>>> {
        self.closed = true;
        if std::mem::take(&mut self.reserved) {
            self.state.queue.release();
        }
        Poll::Ready(Ok(()))
    }
}
