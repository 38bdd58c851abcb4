//! [`Consumer`], the receiving side of a stream.

pub(crate) mod builder;
mod reader;
pub(crate) mod shared_state;
mod stage_input;

use std::{
    fmt,
    marker::PhantomData,
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{Stream, stream::FusedStream};
use mosaik_proto::{
    PeerId,
    ids::{StreamId, SubscriptionId},
    internal::RECEIVE_BUFFER_BYTES,
    streams::item,
};

use self::{shared_state::ConsumerState, stage_input::CurrentJob};
use super::{
    registry::Registry,
    subscriptions::{ChannelInfo, Stats, StreamEvent},
    wait_conditions::When,
};
use crate::{
    datum::{Datum, decode_as_slice},
    sync::{broadcast::Events, budget::Budget},
    telemetry::trace::{self, Operation, Span},
};

#[doc(hidden)]
pub use mosaik_proto::streams::ConsumerConfig;

pub use self::builder::ConsumerBuilder as Builder;

/// The size from which an item of the type [`Bytes`] shares the buffer in which it has arrived. A
/// smaller one is copied, because it would keep too much memory allocated (MEM-30).
const SHARED_ITEM_BYTES: usize = RECEIVE_BUFFER_BYTES / 4;

/// The received batch that the consumer is currently reading items from.
#[derive(Debug)]
struct CurrentBatch {
    subscription: SubscriptionId,
    data: Bytes,
    at: usize,
    /// Items read from this batch that have not been added to the subscription's totals yet.
    items: u64,
    bytes: u64,
}

impl CurrentBatch {
    /// Takes and counts the next item, and returns its position in the batch.
    #[inline(always)]
    fn next(&mut self, stats: &Stats) -> Option<Range<usize>> {
        if self.is_done() {
            return None;
        }
        let (start, length) =
            item::locate(&self.data, self.at).expect("the core delivers only complete items");
        self.at = start + length;
        self.items += 1;
        self.bytes += length as u64;
        stats.add(1, length as u64);
        Some(start..self.at)
    }

    #[inline(always)]
    fn decode<D: Datum>(&self, item: Range<usize>) -> Option<D> {
        let encoding = &self.data[item];
        if encoding.len() >= SHARED_ITEM_BYTES
            && let Some(bytes) = decode_as_slice(&self.data, encoding)
        {
            return Some(bytes);
        }
        D::decode_or_none(encoding)
    }

    #[inline]
    const fn is_done(&self) -> bool {
        self.at == self.data.len()
    }
}

/// Identifies an item by its producer and its sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Sender {
    /// The peer that produced the item.
    pub peer: PeerId,
    /// The item's sequence number, counted from 0 since the producer started. A skipped number was
    /// not sent to this consumer, or was missed by it.
    pub number: u64,
}

/// The error returned by `try_recv` when no item is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TryRecvError {
    /// No item has arrived; more may come.
    #[error("no item is available")]
    Empty,
    /// The network has shut down or the consumer is closed, and all items have been read.
    #[error("the network has shut down, or the consumer is closed")]
    Disconnected,
}

/// Receives the items of one stream from all its producers.
///
/// Items from one producer arrive in order; items from different producers interleave. Each
/// producer may send ahead only as much as the consumer's flow-control window allows. A consumer
/// that is not read therefore uses bounded memory and applies backpressure to its producers, until
/// they disconnect it as too slow. Dropping the consumer ends all its subscriptions, and discards
/// its unread items; [`close`](Self::close) keeps them. A [shutdown](crate::Network::shutdown) gives
/// a consumer that is being read time to finish.
///
/// An item of the type [`Bytes`] with 64 KiB or more is not copied. It keeps the buffer in which it
/// has arrived allocated, which has at most four times its size.
///
/// # Examples
/// ```no_run
/// # async fn example(network: mosaik::Network) {
/// let mut consumer = network.streams().consumer::<String>().with_stream_id("lines").build();
/// while let Some(line) = consumer.next().await {
///     println!("{line}");
/// }
/// # }
/// ```
pub struct Consumer<D: Datum> {
    state: Arc<ConsumerState>,
    registry: Arc<Registry>,
    when: When,
    budget: Budget,
    stats: Stats,
    open: Option<CurrentBatch>,
    job: CurrentJob,
    /// The subscription of the last batch, and the offset from the count of items read to that
    /// producer's sequence numbers.
    origin: (SubscriptionId, u64),
    /// A quarter of the flow-control window, in items and bytes: the interval for granting credit.
    quarter: (u64, u64),
    /// The tracing span of the most recently received item.
    span: Span,
    finished: bool,
    datum: PhantomData<fn() -> D>,
}

impl<D: Datum> Consumer<D> {
    pub(crate) fn of(state: Arc<ConsumerState>, registry: Arc<Registry>) -> Self {
        let when = When::new(Arc::clone(&state.subscriptions.status), &registry.shared);
        let budget = Budget::new(&registry.shared.monitor).with_backlog();
        let stats = state.taken.clone();
        let (open, origin) = (None, (SubscriptionId(0), 0));
        let quarter =
            (state.config.window_items.div_ceil(4), state.config.window_bytes.div_ceil(4));
        Self {
            state,
            registry,
            when,
            budget,
            stats,
            open,
            job: CurrentJob::default(),
            origin,
            quarter,
            span: Span::default(),
            finished: false,
            datum: PhantomData,
        }
    }

    pub(in crate::streams) const fn state(&self) -> &Arc<ConsumerState> {
        &self.state
    }

    pub(in crate::streams) const fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Returns the id of the stream.
    #[must_use]
    pub fn stream_id(&self) -> &StreamId {
        &self.state.subscriptions.stream
    }

    /// The configuration of the consumer.
    #[must_use]
    pub fn config(&self) -> &ConsumerConfig {
        &self.state.config
    }

    /// Returns futures that wait for the consumer to reach a state, such as being subscribed.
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

    /// Returns the number of items that producers accepted after this consumer had subscribed and
    /// that it will not get, plus one for each [gap of unknown size](Self::unknown_gaps).
    ///
    /// Items are counted before any later item of their producer is returned. Zero therefore means
    /// that nothing is missing, except from a producer that was lost in the last few seconds. The
    /// count falls by one when an unknown gap turns out to be empty.
    ///
    /// A worker counts the items that its whole consumer group missed just before one of its jobs,
    /// so they may be counted again if that job is redelivered.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.state.subscriptions.missed()
    }

    /// Returns how many times this consumer has lost a producer without learning how many items it
    /// missed. While this is zero, [`missed`](Self::missed) is exact.
    ///
    /// Each is reported as [`StreamEvent::UnknownGap`]. It is no longer counted once the
    /// subscription resumes with the same run of the producer.
    #[must_use]
    pub fn unknown_gaps(&self) -> u64 {
        self.state.subscriptions.unknown_gaps()
    }

    /// Returns how many times this consumer has subscribed to a new run of a producer that it had
    /// subscribed to before.
    #[must_use]
    pub fn restarts(&self) -> u64 {
        self.state.subscriptions.restarts()
    }

    /// True if the `online_when` condition is met, and the node's event loop has run in the last 3 s.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.when.is_online()
    }

    /// Returns the current subscriptions, including those that are still connecting.
    pub fn producers(&self) -> impl Iterator<Item = ChannelInfo> + use<D> {
        self.state.subscriptions.list().into_iter()
    }

    /// Returns the counts of items that the application has received. The uptime is measured from
    /// the consumer's creation.
    #[must_use]
    pub const fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Receives the next item from any producer, waiting until one arrives.
    ///
    /// Returns `None` only when the network has shut down or the consumer is [closed](Self::close),
    /// and all received items have been read.
    /// When producers close or disconnect, it keeps waiting for new ones. Items that cannot be
    /// decoded are skipped and reported in [`events`](Self::events).
    ///
    /// # Cancel safety
    /// This method is cancel safe. If the future is dropped before it resolves, for example in
    /// `select!`, no item is lost.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: &mosaik_driver::Network) {
    /// let mut consumer = network.streams().consumer::<String>().with_stream_id("lines").build();
    /// while let Some(line) = consumer.next().await {
    ///     println!("{line}");
    /// }
    /// # }
    /// ```
    #[inline]
    #[allow(clippy::should_implement_trait, reason = "`Stream` is implemented")]
    pub fn next(&mut self) -> impl Future<Output = Option<D>> {
        Next(self)
    }

    /// Alias of [`next`](Self::next).
    #[doc(hidden)]
    #[inline]
    pub fn recv(&mut self) -> impl Future<Output = Option<D>> {
        Next(self)
    }

    /// Like [`next`](Self::next), but also returns the item's producer and sequence number. Cancel
    /// safe.
    pub async fn recv_from(&mut self) -> Option<(D, Sender)> {
        let item = self.recv().await?;
        let peer = self.peer();
        Some((item, Sender { peer, number: self.number() }))
    }

    /// Returns the trace context of the most recently received item, to use as the parent of the
    /// spans that process it. It is empty if the item was sent outside of a sampled span.
    #[cfg(feature = "otel")]
    #[must_use]
    pub fn trace_context(&self) -> opentelemetry::Context {
        self.span.context()
    }

    /// Records a receive span in the trace of the item that was just read.
    #[inline]
    fn trace(&mut self) {
        if trace::ENABLED {
            self.span = self.state.subscriptions.tracer.resume(
                Operation::Receive,
                self.origin.0.0,
                self.number(),
            );
            self.span.end(None);
        }
    }

    /// Returns the producer of the most recently received item.
    fn peer(&self) -> PeerId {
        self.job.sender().unwrap_or_else(|| self.state.sender(self.origin.0))
    }

    /// Returns the sequence number of the most recently received item.
    fn number(&self) -> u64 {
        self.origin.1.wrapping_add(self.stats.datums()).wrapping_sub(1)
    }

    /// Returns the next item without waiting or yielding.
    ///
    /// # Errors
    /// Returns [`TryRecvError::Empty`] if no item is available, or [`TryRecvError::Disconnected`]
    /// if the network has shut down or the consumer is closed, and all items have been read.
    pub fn try_recv(&mut self) -> Result<D, TryRecvError> {
        match self.poll_recv(None) {
            Poll::Ready(Some(item)) => Ok(item),
            Poll::Ready(None) => Err(TryRecvError::Disconnected),
            Poll::Pending => Err(TryRecvError::Empty),
        }
    }

    /// Ends all subscriptions, and keeps the items that have been received. [`next`](Self::next)
    /// returns those, and then `None`. Closing again has no effect.
    ///
    /// Items can arrive until the node's event loop has run, so [`try_recv`](Self::try_recv) may
    /// still return [`Empty`](TryRecvError::Empty). Later items do not count as
    /// [`missed`](Self::missed). A stage of a named corridor returns its unread items to their
    /// producers instead.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(mut consumer: mosaik_driver::streams::consumer::Consumer<String>) {
    /// consumer.close();
    /// while let Some(line) = consumer.next().await {
    ///     println!("{line}");
    /// }
    /// # }
    /// ```
    pub fn close(&mut self) {
        self.state.close();
    }

    /// Explains the end of the items, if the program has not asked for it.
    pub(super) fn on_end(&self) {
        self.registry.shared.warn_if_dropped();
    }

    #[inline(always)]
    fn poll_recv(&mut self, mut cx: Option<&mut Context<'_>>) -> Poll<Option<D>> {
        if let Some(cx) = &cx {
            ready!(self.budget.poll(cx));
        }
        loop {
            let Some(open) = &mut self.open else {
                if !ready!(self.poll_batch(cx.as_deref_mut())) {
                    self.on_end();
                    return Poll::Ready(None);
                }
                continue;
            };
            let Some(position) = open.next(&self.stats) else {
                self.report_consumed();
                continue;
            };
            if let Some(item) = open.decode(position) {
                if open.items >= self.quarter.0 || open.bytes >= self.quarter.1 || open.is_done() {
                    self.report_consumed();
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

    /// Starts reading the next batch. Resolves to `false` if no more batches will arrive.
    #[inline(never)]
    fn poll_batch(&mut self, cx: Option<&mut Context<'_>>) -> Poll<bool> {
        let next = match self.state.stage() {
            Some(_) => self.job.poll_next(&self.state, cx),
            None => self.state.next_batch(cx),
        };
        let Some(batch) = ready!(self.budget.track(next)) else {
            self.finished = true;
            self.budget.on_drained();
            return Poll::Ready(false);
        };
        let (subscription, data) = (batch.subscription, batch.data);
        self.origin = (subscription, batch.first.wrapping_sub(self.stats.datums()));
        self.open = Some(CurrentBatch { subscription, data, at: 0, items: 0, bytes: 0 });
        Poll::Ready(true)
    }

    /// Skips and reports items that cannot be decoded, and returns the next decodable item in this
    /// batch.
    #[cold]
    fn skip(&mut self) -> Option<D> {
        let mut skipped = 1;
        let open = self.open.as_mut()?;
        let next = loop {
            match open.next(&self.stats).map(|item| D::decode(&open.data[item])) {
                Some(Err(_)) => skipped += 1,
                Some(Ok(item)) => break Some(item),
                None => break None,
            }
        };
        let last = self.number() - u64::from(next.is_some());
        let peer = self.peer();
        self.state.undecodable(self.origin.0, peer, skipped, last, std::any::type_name::<D>());
        self.state.notify_loop();
        self.report_consumed();
        next
    }

    /// Adds the items read to the subscription's totals, so that the producer gets new credit.
    /// Called at the end of a batch and after each quarter of the window. For slow applications,
    /// the event loop also reads the counts periodically.
    #[inline(never)]
    fn report_consumed(&mut self) {
        let Some(open) = &mut self.open else { return };
        let (subscription, items, bytes) = (open.subscription, open.items, open.bytes);
        open.items = 0;
        open.bytes = 0;
        if open.is_done() {
            self.open = None;
        }
        if items > 0 {
            self.state.subscriptions.metrics.taken(items, bytes);
            if self.state.count(subscription, items, bytes) {
                self.state.notify_loop();
            }
        }
    }
}

/// The future returned by `recv`. Unlike an `async fn` it can be inlined, so the item is decoded at
/// the call site.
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
        self.registry.forget_consumer(&self.state);
        self.job.abandon(&self.state);
        self.state.leave();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mem_30_only_large_bytes_share_the_buffer_of_their_batch() {
        for (length, is_shared) in [(60_000, false), (SHARED_ITEM_BYTES, true)] {
            let value: Bytes = (0..length).map(|at| at as u8).collect();
            let encoding = value.encode().expect("bytes can be encoded");
            let data = Bytes::from([&b"before"[..], &encoding, b"after"].concat());
            let item = 6..6 + encoding.len();
            let subscription = SubscriptionId(1);
            let batch = CurrentBatch { subscription, data, at: 0, items: 0, bytes: 0 };
            let decoded = batch.decode::<Bytes>(item.clone()).expect("it is valid");
            assert_eq!(decoded, value);
            assert_eq!(batch.data.as_ptr_range().contains(&decoded.as_ptr()), is_shared);
            assert_eq!(batch.decode::<Vec<u8>>(item.clone()), Some(value.to_vec()));
            assert_eq!(batch.decode::<Bytes>(item.start..item.end + 1), None, "a further byte");
        }
    }
}
