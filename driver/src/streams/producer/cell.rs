//! The state that a producer's handles and the loop share.

use std::{
    any::TypeId,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    ids::{ProducerId, SubscriptionId},
    limits, node,
    streams::{Change, DeadJob, ProducerConfig, Request, Work},
};

use super::turns::Turns;
use crate::{
    datum::Datum,
    streams::{
        error::Error,
        subscriptions::{Channels, Lag, Lagging, Stats},
        undelivered::Sinks,
    },
    sync::{
        cell::lock,
        framing::frame,
        lane::{Lane, Refused, Taken},
        receipts::Receipts,
        source::{Inbox, Source},
        waits::Waits,
    },
};

/// One producer, as its handles and the loop share it.
#[derive(Debug)]
pub(crate) struct ProducerCell {
    pub(crate) id: ProducerId,
    pub(crate) datum: TypeId,
    pub(crate) config: ProducerConfig,
    pub(crate) channels: Channels,
    sinks: Sinks,
    pub(super) lane: Lane,
    pub(super) turns: Turns,
    pub(crate) receipts: Receipts,
    pub(crate) waits: Waits,
    /// The items that workers have.
    work: Mutex<Work>,
    /// True once an item was read back from its encoding.
    proved: AtomicBool,
    inbox: Arc<Inbox>,
}

/// Accepted items are those that were taken from the lane and those that are still in it.
impl Lagging for ProducerCell {
    fn lag(&self, _: SubscriptionId, stats: &Stats) -> Lag {
        Lag::between(stats.position(), self.lane.accepted())
    }
}

impl ProducerCell {
    pub(crate) fn new(
        id: ProducerId,
        datum: TypeId,
        config: ProducerConfig,
        buffer: usize,
        channels: Channels,
        sinks: Sinks,
        inbox: Arc<Inbox>,
    ) -> Self {
        let lane = Lane::new(buffer, config.tail_bytes);
        let (receipts, waits) = (Receipts::default(), Waits::default());
        let proved = AtomicBool::new(false);
        let work = Mutex::default();
        Self {
            id,
            datum,
            config,
            channels,
            sinks,
            lane,
            turns: Turns::default(),
            receipts,
            waits,
            work,
            proved,
            inbox,
        }
    }

    /// Number of items that were accepted so far.
    pub(crate) fn accepted(&self) -> u64 {
        self.lane.accepted().0
    }

    // --- the loop's side -------------------------------------------------------------------

    /// The next thing to tell the core; call until [`Taken::Nothing`].
    pub(crate) fn take(&self) -> Taken {
        self.lane.take(|| self.channels.is_online())
    }

    /// The core's event for an entry that was taken from the lane.
    pub(crate) fn event(&self, taken: Taken) -> Option<node::Event> {
        let producer = self.id;
        match taken {
            Taken::Open => {
                Some(node::Event::OpenProducer { producer, config: self.config.clone() })
            }
            Taken::Batch { items, payload, data } => {
                Some(node::Event::Offer { producer, items, payload, data })
            }
            Taken::Close => Some(node::Event::CloseProducer(producer)),
            Taken::Nothing => None,
        }
    }

    /// Makes the changes of a step visible, all at once.
    pub(crate) fn apply(&self, changes: Vec<Change>) {
        let came_online = |change: &Change| matches!(change, Change::Online { online: true, .. });
        let came_online = changes.iter().any(came_online);
        self.channels.apply(changes);
        if came_online && self.lane.has_waiting() {
            self.announce();
        }
    }

    /// Sets how many items and bytes the core allows in all.
    pub(crate) fn open_window(&self, items: u64, bytes: u64) {
        self.lane.open_window(items, bytes);
        if self.lane.has_waiting() {
            self.announce();
        }
    }

    /// Notes which items workers have.
    pub(crate) fn show_work(&self, work: Work) {
        let before = std::mem::replace(&mut *lock(&self.work), work);
        let metrics = &self.channels.metrics;
        metrics.items_unconfirmed.increment(work.unconfirmed as f64 - before.unconfirmed as f64);
        metrics.items_repeated.increment(work.repeated - before.repeated);
    }

    /// The items that workers have.
    pub(crate) fn work(&self) -> Work {
        *lock(&self.work)
    }

    /// Ends the producer with its node. Accepted items that are left go to the undelivered sink.
    pub(crate) fn end(&self) {
        let left = self.lane.end();
        self.channels.close();
        self.receipts.end();
        self.turns.end();
        left.into_iter().for_each(|data| self.undelivered(data.freeze()));
    }

    /// Accepts nothing more, because the node is about to end; accepted items are still delivered.
    pub(crate) fn accept_no_more(&self) {
        self.lane.close();
        self.channels.status.change(|status| status.closing = true);
        self.turns.end();
    }

    /// Reports which consumer misses what, because the node ends now.
    pub(crate) fn tell_undelivered(&self) {
        let accepted = self.accepted();
        let consumers = self.channels.list();
        for consumer in &consumers {
            self.channels.cut_short(consumer, accepted);
        }
        let (stream, waiting) = (&self.channels.stream, self.lane.waiting() as u64);
        if waiting > 0 && self.work().unconfirmed > 0 {
            // The core counts only the items that it was offered.
            self.channels.undone(waiting);
        } else if waiting > 0 && consumers.is_empty() {
            tracing::warn!(%stream, "the node ends with items that were accepted and that nobody came for");
        }
    }

    /// Hands over a batch that reached no consumer.
    pub(crate) fn undelivered(&self, data: Bytes) {
        self.sinks.undelivered(&data);
    }

    /// The request that sets the delivery limit, if there is one.
    pub(crate) fn delivery_limit(&self) -> Option<Request> {
        let deliveries = self.sinks.max_deliveries?;
        Some(Request::LimitDeliveries { producer: self.id, deliveries })
    }

    /// Reports a job that was given up, and hands it over.
    pub(crate) fn dead_letter(&self, job: DeadJob) {
        self.channels.dead_letter(&job);
        self.sinks.dead_letter(job);
    }

    /// Lets waiting sends pass one that could proceed but is not polled.
    pub(crate) fn skip_idle_send(&self) {
        if self.channels.is_online() && !self.lane.has_waiting() {
            self.turns.skip();
        }
    }

    /// Puts the producer into the loop's inbox.
    pub(crate) fn announce(&self) {
        if self.lane.raise() {
            self.inbox.push(Source::Producer(self.id));
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.lane.has_ended()
    }

    // --- the handles' side -----------------------------------------------------------------

    /// Counts one more handle, unless the last one is already gone.
    pub(crate) fn adopt(&self) -> bool {
        self.lane.adopt()
    }

    /// Accepts an item; `reserved` if a place is held for it, which is used up in any case.
    #[inline]
    pub(super) fn push<D: Datum>(&self, item: &D, reserved: bool) -> Result<bool, Refusal<D>> {
        let is_online = || self.channels.is_online();
        self.lane.push(reserved, is_online, |batch, long| {
            self.write(item, batch, long).inspect(|_| self.channels.tracer.accepted())
        })
    }

    /// Appends an item to a batch, if consumers can read it.
    #[inline]
    fn write<D: Datum>(
        &self,
        item: &D,
        batch: &mut BytesMut,
        long: bool,
    ) -> Result<usize, Unsendable<D::EncodeError>> {
        let begins = batch.is_empty();
        let encode = |batch: &mut BytesMut| item.encode_into(batch).map_err(Unsendable::Encoding);
        frame(batch, long, encode, |bytes| {
            if bytes.len() > limits::ITEM_BYTES {
                return Err(Unsendable::TooLarge(bytes.len()));
            }
            // The very first item begins a batch, so that later ones need not read the flag.
            if begins || cfg!(debug_assertions) {
                self.prove::<D>(bytes).map_err(Unsendable::Encoding)?;
            }
            Ok(())
        })
    }

    /// Refuses an item now that would be refused once the stream has a consumer.
    pub(super) fn check<D: Datum>(&self, item: D) -> Result<D, Error<D>> {
        match self.write(&item, &mut BytesMut::new(), false) {
            Ok(_) => Ok(item),
            Err(Unsendable::Encoding(error)) => Err(Error::Encoding(item, error)),
            Err(Unsendable::TooLarge(bytes)) => Err(Error::TooLarge(item, bytes)),
        }
    }

    /// Decodes the first item again, in debug builds every one, to prove that consumers can.
    fn prove<D: Datum>(&self, bytes: &[u8]) -> Result<(), D::EncodeError> {
        if !self.proved.load(Ordering::Relaxed) || cfg!(debug_assertions) {
            D::prove(bytes)?;
            self.proved.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The reason why an item was not accepted, without the item.
pub(super) type Refusal<D> = Refused<Unsendable<<D as Datum>::EncodeError>>;

/// The error that gives a refused item back.
#[cold]
pub(super) fn error<D: Datum>(item: D, refused: Refusal<D>) -> Error<D> {
    match refused {
        Refused::Ended => Error::Closed(Some(item)),
        Refused::Offline => Error::Offline(item),
        Refused::Full => Error::Full(item),
        Refused::Unwritten(Unsendable::Encoding(error)) => Error::Encoding(item, error),
        Refused::Unwritten(Unsendable::TooLarge(bytes)) => Error::TooLarge(item, bytes),
    }
}

pub(super) enum Unsendable<E> {
    Encoding(E),
    TooLarge(usize),
}
