//! Producers of streams.

pub(crate) mod builder;
pub(crate) mod cell;
mod sending;
mod turns;

use std::{
    fmt,
    marker::PhantomData,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use event_listener::EventListener;
use futures_util::Sink;
use mosaik_proto::ids::StreamId;

use self::{
    cell::{ProducerCell, Refusal, error},
    sending::Sending,
    turns::Line,
};
use super::{
    registry::Registry,
    subscriptions::{ChannelInfo, StreamEvent},
    when::When,
};
use crate::{
    datum::Datum,
    shared::SearchTrigger,
    sync::{broadcast::Events, lane::Refused},
};

pub use mosaik_proto::streams::ProducerConfig;

pub use self::builder::{BuilderError, ProducerBuilder as Builder};
pub use super::error::Error;

/// Sends the items of one stream to all its consumers.
///
/// Clones send into the same stream. When the last one is dropped, accepted items are still sent,
/// the stream is no longer advertised and its consumers are told.
pub struct Producer<D: Datum> {
    cell: Arc<ProducerCell>,
    registry: Arc<Registry>,
    when: When,
    /// Listeners of a sink that waits in `poll_ready`: for room, or for online.
    parked: Option<EventListener>,
    parked_online: Option<EventListener>,
    /// True if a place in the lane is held for the next `start_send`.
    reserved: bool,
    closed: bool,
    line: Line,
    datum: PhantomData<fn(D) -> D>,
}

impl<D: Datum> Producer<D> {
    /// A handle of a cell that was [adopted](ProducerCell::adopt).
    pub(crate) fn of(cell: Arc<ProducerCell>, registry: Arc<Registry>) -> Self {
        let when =
            When::new(Arc::clone(&cell.channels.status), SearchTrigger::of(&registry.shared));
        Self {
            cell,
            registry,
            when,
            parked: None,
            parked_online: None,
            reserved: false,
            closed: false,
            line: Line::default(),
            datum: PhantomData,
        }
    }

    /// The stream.
    #[must_use]
    pub fn stream_id(&self) -> &StreamId {
        &self.cell.channels.stream
    }

    /// The configuration of the producer.
    #[must_use]
    pub fn config(&self) -> &ProducerConfig {
        &self.cell.config
    }

    /// Futures that wait for a state of the producer.
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// The events of the subscriptions (connections, gaps, restarts) from now on, or from the start
    /// ([`with_history`](Events::with_history)). They come beside the items, not among them.
    #[must_use]
    pub fn events(&self) -> Events<StreamEvent> {
        self.cell.channels.events.subscribe()
    }

    /// Number of items that were missed, over all consumers so far.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.cell.channels.missed()
    }

    /// True if items are accepted: the `online_when` condition is met.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.cell.channels.is_online()
    }

    /// The present subscriptions.
    pub fn consumers(&self) -> impl Iterator<Item = ChannelInfo> + use<D> {
        self.cell.channels.list().into_iter()
    }

    /// Sends an item: waits until the producer is online and has room. `Ok` means that it is
    /// accepted, and will be delivered to every consumer that is connected and keeps up.
    /// Cancel safe: an item is accepted or still in the future.
    ///
    /// Concurrent sends through one handle are accepted in the order in which they were first polled. A waiting send that
    /// is no longer polled holds later ones for a few seconds, and is then passed. Tasks that need no common order are
    /// faster with a clone each.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Encoding`], [`Error::TooLarge`]; each gives the item back.
    #[inline]
    pub fn send(&self, item: D) -> impl Future<Output = Result<(), Error<D>>> {
        Sending::new(self, item, Self::send_later)
    }

    /// Sends an item that was refused, if waiting helps.
    async fn send_later(&self, item: D, refusal: Refusal<D>) -> Result<(), Error<D>> {
        let mut item = match error(item, refusal) {
            Error::Full(back) => back,
            Error::Offline(back) => self.cell.check(back)?,
            error => return Err(error),
        };
        if self.closed {
            return Err(Error::Closed(Some(item)));
        }
        let turn = self.cell.turns.join(&self.line);
        let _waits = self.cell.waits.begin(|| self.cell.announce());
        let (mut room, mut online) = (None, None);
        loop {
            let ready = std::future::poll_fn(|cx| {
                std::task::ready!(turn.poll(cx));
                self.poll_room(&mut room, &mut online, false, cx)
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

    /// Waits until every consumer has all items accepted so far, by any handle of this producer.
    /// Bound it with a timeout of your own; cancel safe.
    ///
    /// "Has" means that the item is in the memory of the consumer's process, where its application
    /// gets it whatever happens to this one: a program may end right behind it. Only the
    /// application can tell what it has done with an item, by a stream in the other direction or a
    /// group's command. Consumers are those of the moment. One that leaves or is cut off meanwhile
    /// is not waited for, and [`events`](Self::events) reports what it missed; one that loses the
    /// link has ten seconds to come back. Of a node of the first release it is only known that
    /// everything was sent; [`Network::shutdown`](crate::Network::shutdown) makes sure there too.
    ///
    /// This method takes the place of `flush` in [`SinkExt`](futures_util::SinkExt), which is ready
    /// at once.
    ///
    /// # Errors
    /// [`Error::Closed`] if the node ended before, also if it ended with jobs that no worker had confirmed.
    pub async fn flush(&self) -> Result<(), Error<D>> {
        let upto = self.cell.accepted();
        if self.cell.receipts.expect(upto) {
            self.cell.announce();
        }
        let arrived = self.cell.receipts.until(upto).await;
        if arrived { Ok(()) } else { Err(Error::Closed(None)) }
    }

    /// Sends an item if that is possible at once.
    ///
    /// # Errors
    /// [`Error`] names the reason, and gives the item back.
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
                self.cell.lane.release();
            }
            return Err(Refused::Ended);
        }
        if self.cell.push(item, reserved)? {
            self.cell.announce();
        }
        Ok(())
    }

    /// Ready with `true` when the lane has room for an item, with `false` at the end.
    fn poll_room(
        &self,
        room: &mut Option<EventListener>,
        online: &mut Option<EventListener>,
        reserve: bool,
        cx: &mut Context<'_>,
    ) -> Poll<bool> {
        let status = &self.cell.channels.status;
        let closed = self.closed;
        let alive = status.poll_until(online, cx, |status| {
            let closed = status.closed || status.closing || closed;
            (status.online || closed).then_some(!closed)
        });
        match alive {
            Poll::Ready(true) => self.cell.lane.poll_room(room, reserve, cx),
            Poll::Ready(false) => alive,
            Poll::Pending => {
                self.registry.shared.start_search();
                alive
            }
        }
    }
}

impl<D: Datum> Clone for Producer<D> {
    fn clone(&self) -> Self {
        self.cell.lane.join();
        Self::of(Arc::clone(&self.cell), Arc::clone(&self.registry))
    }
}

impl<D: Datum> Drop for Producer<D> {
    fn drop(&mut self) {
        if self.reserved {
            self.cell.lane.release();
        }
        if self.cell.lane.leave() {
            self.registry.forget_producer(&self.cell);
            self.cell.announce();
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

/// `poll_flush` is ready at once, because accepted items are sent without being asked for.
/// `poll_close` closes this handle only.
impl<D: Datum> Sink<D> for Producer<D> {
    type Error = Error<D>;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error<D>>> {
        if self.reserved {
            return Poll::Ready(Ok(()));
        }
        let (mut room, mut online) = (self.parked.take(), self.parked_online.take());
        let poll = self.poll_room(&mut room, &mut online, true, cx);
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
            self.cell.lane.release();
        }
        Poll::Ready(Ok(()))
    }
}
