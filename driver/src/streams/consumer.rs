//! Consumers of streams.

pub(crate) mod builder;
pub(crate) mod cell;

use std::{
    fmt,
    marker::PhantomData,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{Stream, stream::FusedStream};
use mosaik_proto::{
    PeerId,
    ids::{StreamId, SubscriptionId},
    streams::item,
};

use self::cell::ConsumerCell;
use super::{
    registry::Registry,
    subscriptions::{ChannelInfo, Stats, StreamEvent},
    when::When,
};
use crate::{
    datum::Datum,
    shared::SearchTrigger,
    sync::broadcast::Events,
    trace::{self, Operation, Span},
};

pub use mosaik_proto::streams::ConsumerConfig;

pub use self::builder::ConsumerBuilder as Builder;

/// A batch from which items are being taken.
#[derive(Debug)]
struct Open {
    subscription: SubscriptionId,
    data: Bytes,
    at: usize,
    /// Items of this batch that were taken and are not counted yet.
    items: u64,
    bytes: u64,
}

impl Open {
    /// Takes and counts the next item.
    #[inline(always)]
    fn next(&mut self, stats: &Stats) -> Option<&[u8]> {
        if self.is_done() {
            return None;
        }
        let (start, length) =
            item::locate(&self.data, self.at).expect("the core delivers whole items");
        self.at = start + length;
        self.items += 1;
        self.bytes += length as u64;
        stats.add(1, length as u64);
        Some(&self.data[start..self.at])
    }

    #[inline]
    const fn is_done(&self) -> bool {
        self.at == self.data.len()
    }
}

/// The origin of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Sender {
    /// The peer that produced it.
    pub peer: PeerId,
    /// The item's number within the life of the producer, from 0 on. A number that is missing was
    /// not sent to this consumer, or missed by it.
    pub number: u64,
}

/// The reason why there is no item now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TryRecvError {
    /// No item has arrived; more may come.
    #[error("no item has arrived")]
    Empty,
    /// The network has shut down and everything that had arrived was taken.
    #[error("the network has shut down")]
    Disconnected,
}

/// Receives the items of one stream from all its producers.
///
/// Items of one producer come in order; those of different producers interleave. Each producer may
/// send ahead only as much as the consumer's window allows. So a consumer that is not read costs
/// bounded memory here and holds its producers back, until they cut it off. Dropping it ends all
/// its subscriptions.
pub struct Consumer<D: Datum> {
    cell: Arc<ConsumerCell>,
    registry: Arc<Registry>,
    when: When,
    stats: Stats,
    open: Option<Open>,
    /// The subscription of the last batch, and the number that its producer would have given to the first
    /// item that was ever taken here.
    origin: (SubscriptionId, u64),
    /// A quarter of the window, in items and bytes.
    quarter: (u64, u64),
    /// The span of the item that was taken last.
    span: Span,
    finished: bool,
    datum: PhantomData<fn() -> D>,
}

impl<D: Datum> Consumer<D> {
    pub(crate) fn of(cell: Arc<ConsumerCell>, registry: Arc<Registry>) -> Self {
        let when =
            When::new(Arc::clone(&cell.channels.status), SearchTrigger::of(&registry.shared));
        let stats = cell.taken.clone();
        let (open, origin) = (None, (SubscriptionId(0), 0));
        let quarter = (cell.config.window_items.div_ceil(4), cell.config.window_bytes.div_ceil(4));
        Self {
            cell,
            registry,
            when,
            stats,
            open,
            origin,
            quarter,
            span: Span::default(),
            finished: false,
            datum: PhantomData,
        }
    }

    pub(in crate::streams) const fn cell(&self) -> &Arc<ConsumerCell> {
        &self.cell
    }

    /// Searches for peers, because the application waits for an item.
    pub(in crate::streams) fn start_search(&self) {
        self.registry.shared.start_search();
    }

    /// The stream.
    #[must_use]
    pub fn stream_id(&self) -> &StreamId {
        &self.cell.channels.stream
    }

    /// The configuration of the consumer.
    #[must_use]
    pub fn config(&self) -> &ConsumerConfig {
        &self.cell.config
    }

    /// Futures that wait for a state of the consumer.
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

    /// Number of items that were missed, over all producers so far.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.cell.channels.missed()
    }

    /// How often producers were found to have started anew, in all.
    #[must_use]
    pub fn restarts(&self) -> u64 {
        self.cell.channels.restarts()
    }

    /// True if the `online_when` condition is met.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.cell.channels.is_online()
    }

    /// The present subscriptions, those that are still connecting included.
    pub fn producers(&self) -> impl Iterator<Item = ChannelInfo> + use<D> {
        self.cell.channels.list().into_iter()
    }

    /// Counts of the items that the application took; the uptime counts from the construction.
    #[must_use]
    pub const fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The next item; `None` once the network has shut down and everything was taken. Cancel safe.
    #[inline]
    pub fn recv(&mut self) -> impl Future<Output = Option<D>> {
        Next(self)
    }

    /// The next item, as [`recv`](Self::recv) returns it. A method of its own, so that no extension
    /// trait is needed.
    #[inline]
    #[allow(clippy::should_implement_trait, reason = "`Stream` is implemented")]
    pub fn next(&mut self) -> impl Future<Output = Option<D>> {
        Next(self)
    }

    /// The next item, as [`recv`](Self::recv) returns it, with its sender.
    pub async fn recv_from(&mut self) -> Option<(D, Sender)> {
        let item = self.recv().await?;
        let peer = self.cell.sender(self.origin.0);
        Some((item, Sender { peer, number: self.number() }))
    }

    /// The trace of the item that was taken last, as the parent for spans of the work on it. Empty if the item was sent
    /// outside of a sampled span.
    #[cfg(feature = "otel")]
    #[must_use]
    pub fn trace_context(&self) -> opentelemetry::Context {
        self.span.context()
    }

    /// Records in its trace that an item was taken.
    #[inline]
    fn trace(&mut self) {
        if trace::ENABLED {
            self.span = self.cell.channels.tracer.resume(
                Operation::Receive,
                self.origin.0.0,
                self.number(),
            );
            self.span.end(None);
        }
    }

    /// The number of the item that was taken last.
    fn number(&self) -> u64 {
        self.origin.1.wrapping_add(self.stats.datums()).wrapping_sub(1)
    }

    /// The next item, if one has arrived.
    ///
    /// # Errors
    /// [`TryRecvError`] if there is none.
    pub fn try_recv(&mut self) -> Result<D, TryRecvError> {
        match self.poll_recv(None) {
            Poll::Ready(Some(item)) => Ok(item),
            Poll::Ready(None) => Err(TryRecvError::Disconnected),
            Poll::Pending => Err(TryRecvError::Empty),
        }
    }

    #[inline(always)]
    fn poll_recv(&mut self, mut cx: Option<&mut Context<'_>>) -> Poll<Option<D>> {
        loop {
            let Some(open) = &mut self.open else {
                if !ready!(self.poll_batch(cx.as_deref_mut())) {
                    return Poll::Ready(None);
                }
                continue;
            };
            let Some(bytes) = open.next(&self.stats) else {
                self.settle();
                continue;
            };
            if let Some(item) = D::decode_or_none(bytes) {
                if open.items >= self.quarter.0 || open.bytes >= self.quarter.1 || open.is_done() {
                    self.settle();
                }
                self.trace();
                return Poll::Ready(Some(item));
            }
            if let Some(item) = self.skip() {
                self.trace();
                return Poll::Ready(Some(item));
            }
        }
    }

    /// Opens the next batch; false if there will be none.
    #[inline(never)]
    fn poll_batch(&mut self, cx: Option<&mut Context<'_>>) -> Poll<bool> {
        if cx.is_some() {
            self.start_search();
        }
        let Some(batch) = ready!(self.cell.next_batch(cx)) else {
            self.finished = true;
            return Poll::Ready(false);
        };
        let (subscription, data) = (batch.subscription, batch.data);
        self.origin = (subscription, batch.first.wrapping_sub(self.stats.datums()));
        self.open = Some(Open { subscription, data, at: 0, items: 0, bytes: 0 });
        Poll::Ready(true)
    }

    /// Skips items that do not decode: returns the next one in this batch that does, and reports
    /// those before it.
    #[cold]
    fn skip(&mut self) -> Option<D> {
        let mut skipped = 1;
        let open = self.open.as_mut()?;
        let next = loop {
            match open.next(&self.stats).map(D::decode) {
                Some(Err(_)) => skipped += 1,
                Some(Ok(item)) => break Some(item),
                None => break None,
            }
        };
        let last = self.number() - u64::from(next.is_some());
        self.cell.undecodable(self.origin.0, skipped, last, std::any::type_name::<D>());
        self.cell.announce();
        self.settle();
        next
    }

    /// Counts the items that were taken: at the end of a batch, and within it after each quarter of
    /// the window. For slow applications the loop itself looks into the open batch.
    #[inline(never)]
    fn settle(&mut self) {
        let Some(open) = &mut self.open else { return };
        let (subscription, items, bytes) = (open.subscription, open.items, open.bytes);
        open.items = 0;
        open.bytes = 0;
        if open.is_done() {
            self.open = None;
        }
        if items > 0 {
            self.cell.channels.metrics.taken(items, bytes);
            if self.cell.count(subscription, items, bytes) {
                self.cell.announce();
            }
        }
    }
}

/// The future of the next item. Unlike that of an `async fn` it can be inlined, so the item is decoded where it is used.
struct Next<'a, D: Datum>(&'a mut Consumer<D>);

impl<D: Datum> Future for Next<'_, D> {
    type Output = Option<D>;

    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<D>> {
        self.0.poll_recv(Some(cx))
    }
}

impl<D: Datum> Stream for Consumer<D> {
    type Item = D;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<D>> {
        self.poll_recv(Some(cx))
    }
}

impl<D: Datum> FusedStream for Consumer<D> {
    fn is_terminated(&self) -> bool {
        self.finished
    }
}

impl<D: Datum> Unpin for Consumer<D> {}

impl<D: Datum> Drop for Consumer<D> {
    fn drop(&mut self) {
        self.registry.forget_consumer(&self.cell);
        self.cell.leave();
    }
}

impl<D: Datum> fmt::Debug for Consumer<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("stream", self.stream_id())
            .field("online", &self.is_online())
            .finish_non_exhaustive()
    }
}
