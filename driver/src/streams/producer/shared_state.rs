//! The state that a producer's handles and the loop share.

use std::{
    any::TypeId,
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use event_listener::EventListener;
use mosaik_proto::{
    discovery::PeerEntryVersion,
    ids::{ProducerId, SubscriptionId},
    internal::Milestone,
    limits,
    streams::{Change, DeadJob, ProducerConfig, Request, Work},
};

use super::waiter_queue::WaiterQueue;
use crate::{
    datum::Datum,
    shared::{Shared, guards::Checks},
    streams::{
        error::Error,
        subscriptions::{Lag, LagSource, Stats, Subscriptions},
        undelivered::Sinks,
    },
    sync::{
        blocked_senders::BlockedSenders,
        event_source::{Inbox, Source},
        framing::frame,
        receipts::Receipts,
        send_queue::{Dequeued, Refused, SendQueue},
        watch::lock,
    },
};

/// The beginnings (STR-54) that can wait for the event loop. Older ones are dropped.
const PENDING_BEGINNINGS: usize = 256;

/// The state of one producer, shared by its handles and the event loop.
#[derive(Debug)]
pub(crate) struct ProducerState {
    pub(crate) id: ProducerId,
    pub(crate) datum: TypeId,
    pub(crate) config: ProducerConfig,
    pub(crate) subscriptions: Subscriptions,
    pub(super) options: Options,
    pub(super) queue: SendQueue,
    pub(super) waiters: WaiterQueue,
    pub(crate) receipts: Receipts,
    pub(crate) blocked_senders: BlockedSenders,
    /// The latest counts of unconfirmed and redelivered jobs.
    work: Mutex<Work>,
    /// True once an encoded item has been decoded successfully, as a check of the item type.
    round_trip_checked: AtomicBool,
    /// True if the producer has stopped accepting items and the core does not know it yet.
    seal_due: AtomicBool,
    /// True once an item has been accepted. The send queue's lock orders all accesses.
    has_items: AtomicBool,
    /// The first item and the changes of the node's credentials, until the core knows of them.
    beginnings: Mutex<VecDeque<Request>>,
    /// True if there may be any. Each turn reads this instead of taking the lock.
    beginnings_due: AtomicBool,
    /// True while the core may expect further subscribers (STR-56).
    pub(crate) lingers: AtomicBool,
    inbox: Arc<Inbox>,
}

/// The settings of a producer that the core does not need.
#[derive(Debug)]
pub(crate) struct Options {
    /// The capacity of the send queue in items.
    pub(super) buffer: usize,
    pub(super) sinks: Sinks,
    pub(super) checks: Checks,
    /// True for a closed producer that stands in for one with other requirements (TKT-24).
    pub(crate) is_refused: bool,
}

impl Options {
    pub(super) fn new(shared: &Shared) -> Self {
        let sinks = Sinks::new(shared.metrics.panics.clone());
        Self { buffer: limits::BUFFER_ITEMS, sinks, checks: Checks::default(), is_refused: false }
    }
}

/// The lag counts all accepted items, including those still in the send queue.
impl LagSource for ProducerState {
    fn lag(&self, _: SubscriptionId, stats: &Stats) -> Lag {
        Lag::between(stats.position(), self.queue.accepted())
    }
}

impl ProducerState {
    pub(crate) fn new(
        id: ProducerId,
        datum: TypeId,
        config: ProducerConfig,
        options: Options,
        subscriptions: Subscriptions,
        shared: &Shared,
    ) -> Self {
        Self {
            id,
            datum,
            config,
            subscriptions,
            queue: SendQueue::new(options.buffer, shared.send_memory.for_queue()),
            options,
            waiters: WaiterQueue::default(),
            receipts: Receipts::default(),
            blocked_senders: BlockedSenders::default(),
            work: Mutex::default(),
            round_trip_checked: AtomicBool::new(false),
            seal_due: AtomicBool::new(false),
            has_items: AtomicBool::new(false),
            beginnings: Mutex::default(),
            beginnings_due: AtomicBool::new(false),
            lingers: AtomicBool::new(false),
            inbox: Arc::clone(&shared.inbox),
        }
    }

    /// Returns the total number of items that the producer has accepted.
    pub(crate) fn accepted(&self) -> u64 {
        self.queue.accepted().0
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Takes the next entry from the send queue; call until it returns [`Dequeued::Nothing`].
    pub(crate) fn take(&self) -> Dequeued {
        self.queue.take(|| self.subscriptions.is_online())
    }

    /// Returns the next report of a beginning for the core.
    pub(crate) fn take_beginning(&self) -> Option<Request> {
        if !self.beginnings_due.load(Ordering::Acquire) {
            return None;
        }
        let mut changes = lock(&self.beginnings);
        self.beginnings_due.store(changes.len() > 1, Ordering::Release);
        changes.pop_front()
    }

    /// Returns, once, the request that tells the core how many items were accepted in all.
    pub(crate) fn take_seal(&self) -> Option<Request> {
        if !self.seal_due.load(Ordering::Acquire) {
            return None;
        }
        self.seal_due.store(false, Ordering::Relaxed);
        self.queue.final_count().map(|total| Request::Seal { producer: self.id, total })
    }

    /// Makes the producer's next turn announce its end to the consumers.
    pub(super) fn seal(&self) {
        self.seal_due.store(true, Ordering::Release);
    }

    /// Publishes all subscription changes from one event to the handles atomically.
    pub(crate) fn apply(&self, changes: Vec<Change>) {
        let came_online = |change: &Change| matches!(change, Change::Online { online: true, .. });
        let came_online = changes.iter().any(came_online);
        if changes.iter().any(|change| matches!(change, Change::Channel { .. })) {
            self.receipts.reset();
        }
        self.subscriptions.apply(changes);
        if came_online && self.queue.has_queued() {
            self.notify_loop();
        }
    }

    /// Sets the total items and bytes that the core allows to be offered.
    pub(crate) fn open_window(&self, items: u64, bytes: u64) {
        self.queue.open_window(items, bytes);
        if self.queue.has_queued() {
            self.notify_loop();
        }
    }

    /// Returns the number of accepted items that the core has had no room for yet.
    pub(crate) fn unoffered(&self) -> u64 {
        self.queue.waiting() as u64
    }

    /// Records the counts of unconfirmed and redelivered jobs, and updates their metrics.
    pub(crate) fn record_work(&self, work: Work) {
        let before = std::mem::replace(&mut *lock(&self.work), work);
        let metrics = &self.subscriptions.metrics;
        metrics.items_unconfirmed.increment(work.unconfirmed as f64 - before.unconfirmed as f64);
        metrics.items_repeated.increment(work.repeated - before.repeated);
    }

    /// Returns the counts of unconfirmed and redelivered jobs.
    pub(crate) fn work(&self) -> Work {
        *lock(&self.work)
    }

    /// Closes the producer because its node has stopped. Unsent items go to the undelivered sink.
    pub(crate) fn end(&self) {
        let left = self.queue.end();
        self.subscriptions.close();
        self.receipts.end();
        self.waiters.end();
        left.into_iter().for_each(|data| self.undelivered(data.freeze()));
    }

    /// Rejects new items because the node is shutting down. Accepted items are still delivered.
    pub(crate) fn close_input(&self) {
        self.queue.close();
        self.seal();
        self.subscriptions.status.change(|status| status.closing = true);
        self.waiters.end();
    }

    /// Reports the queued items that the core does not count when the node stops.
    pub(crate) fn report_undelivered(&self) {
        let waiting = self.unoffered();
        if waiting > 0 && self.work().unconfirmed > 0 {
            self.subscriptions.undone(waiting);
        } else if waiting > 0 && self.subscriptions.list().is_empty() {
            self.subscriptions.report_unsent(waiting);
        }
    }

    /// Passes a batch that reached no consumer to the undelivered sink.
    pub(crate) fn undelivered(&self, data: Bytes) {
        self.options.sinks.undelivered(&data);
    }

    /// Reports a dead-lettered job and passes it to its sink.
    pub(crate) fn dead_letter(&self, job: DeadJob) {
        self.subscriptions.dead_letter(&job);
        self.options.sinks.dead_letter(job);
    }

    /// Skips a waiting `send` that could proceed but is not being polled, so that later ones can
    /// run.
    pub(crate) fn skip_idle_send(&self) {
        if self.subscriptions.is_online() && !self.queue.has_queued() {
            self.waiters.skip();
        }
    }

    /// Adds the producer to the event loop's ready queue, unless it is already there.
    pub(crate) fn notify_loop(&self) {
        if self.queue.mark_ready() {
            self.inbox.push(Source::Producer(self.id));
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.queue.has_ended()
    }

    // --- called by handles -----------------------------------------------------------------

    /// Records that further items are accepted under this version of the node's record.
    pub(crate) fn note_credentials(&self, version: PeerEntryVersion) {
        let total = self.accepted();
        let at = self.subscriptions.clock.mono();
        self.lingers.store(true, Ordering::Relaxed);
        self.note_beginning(Request::Credentials { producer: self.id, version, total, at });
    }

    #[cold]
    fn note_first_item(&self) {
        self.has_items.store(true, Ordering::Relaxed);
        let at = self.subscriptions.clock.mono();
        self.note_beginning(Request::Reached(Milestone::FirstItem(self.id), at));
    }

    fn note_beginning(&self, request: Request) {
        let mut changes = lock(&self.beginnings);
        if changes.len() >= PENDING_BEGINNINGS {
            changes.pop_front();
        }
        changes.push_back(request);
        self.beginnings_due.store(true, Ordering::Release);
    }

    /// Counts one more handle, unless the last one is already gone.
    pub(crate) fn try_add_handle(&self) -> bool {
        self.queue.try_add_handle()
    }

    /// Resolves to `true` when the producer is online and its send queue has room, or to `false`
    /// once it is closed.
    pub(super) fn poll_capacity(
        &self,
        room: &mut Option<EventListener>,
        online: &mut Option<EventListener>,
        reserve: bool,
        is_handle_closed: bool,
        cx: &mut Context<'_>,
    ) -> Poll<bool> {
        let status = &self.subscriptions.status;
        let alive = status.poll_until(online, cx, |status| {
            let closed = status.closed || status.closing || is_handle_closed;
            (status.online || closed).then_some(!closed)
        });
        match alive {
            Poll::Ready(true) => self.queue.poll_capacity(room, reserve, cx),
            Poll::Ready(false) | Poll::Pending => alive,
        }
    }

    /// Queues an item. If `reserved`, it uses a reserved slot, which is released even on failure.
    #[inline]
    pub(super) fn push<D: Datum>(&self, item: &D, reserved: bool) -> Result<bool, Refusal<D>> {
        if !self.round_trip_checked.load(Ordering::Relaxed) || cfg!(debug_assertions) {
            return self.push_checked(item, reserved);
        }
        // Encoding in place saves a copy of every item, but runs its `Serialize` under the lock.
        self.push_with(reserved, |batch| item.encode_into(batch).map_err(Unsendable::Encoding))
    }

    /// Queues an item if it can be decoded again. Only debug builds check more than the first one.
    #[cold]
    fn push_checked<D: Datum>(&self, item: &D, reserved: bool) -> Result<bool, Refusal<D>> {
        let encoded = self.encode(item);
        self.push_with(reserved, |batch| encoded.map(|bytes| batch.extend_from_slice(&bytes)))
    }

    #[inline]
    fn push_with<E>(
        &self,
        reserved: bool,
        encode: impl FnOnce(&mut BytesMut) -> Result<(), Unsendable<E>>,
    ) -> Result<bool, Refused<Unsendable<E>>> {
        let is_online = || self.subscriptions.is_online();
        self.queue.push(reserved, is_online, |batch, long| {
            frame(batch, long, encode, check_size).inspect(|_| {
                self.subscriptions.tracer.accepted();
                if !self.has_items.load(Ordering::Relaxed) {
                    self.note_first_item();
                }
            })
        })
    }

    /// Checks that an item can be encoded, so that `send` fails early instead of waiting for a
    /// consumer.
    pub(super) fn check<D: Datum>(&self, item: D) -> Result<D, Error<D>> {
        match self.encode(&item) {
            Ok(_) => Ok(item),
            Err(Unsendable::Encoding(error)) => Err(Error::Encoding(item, error)),
            Err(Unsendable::TooLarge(bytes)) => Err(Error::TooLarge(item, bytes)),
        }
    }

    /// Encodes an item without a lock. Fails if it is too large or cannot be decoded again.
    fn encode<D: Datum>(&self, item: &D) -> Result<BytesMut, Unsendable<D::EncodeError>> {
        let mut bytes = BytesMut::new();
        item.encode_into(&mut bytes).map_err(Unsendable::Encoding)?;
        check_size(&bytes)?;
        if !self.round_trip_checked.load(Ordering::Relaxed) || cfg!(debug_assertions) {
            D::prove(&bytes).map_err(Unsendable::Encoding)?;
            self.round_trip_checked.store(true, Ordering::Relaxed);
        }
        Ok(bytes)
    }
}

#[inline]
const fn check_size<E>(item: &[u8]) -> Result<(), Unsendable<E>> {
    if item.len() > limits::ITEM_BYTES { Err(Unsendable::TooLarge(item.len())) } else { Ok(()) }
}

/// The reason why an item was not accepted, without the item.
pub(super) type Refusal<D> = Refused<Unsendable<<D as Datum>::EncodeError>>;

/// Builds the error that returns a refused item to the sender.
#[cold]
pub(super) fn error<D: Datum>(item: D, refused: Refusal<D>) -> Error<D> {
    match refused {
        Refused::Ended => Error::Closed(Some(item)),
        Refused::Offline => Error::Offline(item),
        Refused::Full => Error::Full(item),
        Refused::EncodeFailed(Unsendable::Encoding(error)) => Error::Encoding(item, error),
        Refused::EncodeFailed(Unsendable::TooLarge(bytes)) => Error::TooLarge(item, bytes),
    }
}

pub(super) enum Unsendable<E> {
    Encoding(E),
    TooLarge(usize),
}
