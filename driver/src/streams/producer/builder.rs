//! The configuration of a producer.

use std::{fmt, marker::PhantomData, sync::Arc};

use mosaik_proto::{
    discovery::PeerInfo,
    ids::StreamId,
    limits,
    streams::{Condition, ProducerConfig, StreamKind},
    tickets::{TicketValidator, Zone},
};

use super::Producer;
use crate::{
    datum::Datum,
    guard::{Guarded, guarded, guarded_zone},
    streams::{
        dead_letter::DeadLetter, registry::Registry, undelivered::Sinks, when::ChannelConditions,
    },
};

/// The reason why no new producer was made.
pub enum BuilderError<D: Datum> {
    /// This node produces the stream already: here is a handle of that producer, whose
    /// configuration stays as it was.
    AlreadyExists(Producer<D>),
}

impl<D: Datum> fmt::Display for BuilderError<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyExists(producer) => {
                write!(f, "the stream {} has a producer on this node already", producer.stream_id())
            }
        }
    }
}

impl<D: Datum> fmt::Debug for BuilderError<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyExists(producer) => {
                f.debug_tuple("AlreadyExists").field(producer).finish()
            }
        }
    }
}

impl<D: Datum> std::error::Error for BuilderError<D> {}

/// Configures a producer; [`build`](Self::build) opens it.
#[must_use = "a producer is opened by build()"]
pub struct ProducerBuilder<'a, D: Datum> {
    registry: &'a Arc<Registry>,
    config: ProducerConfig,
    online_when: Option<Condition>,
    buffer: usize,
    sinks: Sinks,
    zone: Option<Zone>,
    datum: PhantomData<fn() -> D>,
}

impl<'a, D: Datum> ProducerBuilder<'a, D> {
    pub(in crate::streams) fn new(registry: &'a Arc<Registry>, stream: StreamId) -> Self {
        Self {
            registry,
            config: ProducerConfig::new(stream),
            online_when: None,
            buffer: limits::BUFFER_ITEMS,
            sinks: Sinks::new(registry.shared.metrics.panics.clone()),
            zone: None,
            datum: PhantomData,
        }
    }

    /// Accepts only consumers that also pass this test. Called inside the event loop: it must be
    /// quick and must not block; if it panics the consumer is refused.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        let test = guarded(&self.registry.shared, test);
        self.config.require = self.config.require.and(test);
        self
    }

    /// Accepts only consumers with a ticket that this validator accepts; all validators must pass.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        let guarded = Guarded::new(validator, &self.registry.shared);
        self.config.validators.push(Arc::new(guarded));
        self
    }

    /// Has the stream in a zone: only consumers with its tickets are accepted, and only members learn that the stream
    /// exists. In a zone it is another stream than the one of the same id outside. A later call takes the
    /// place of an earlier one.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(guarded_zone(zone, &self.registry.shared));
        self
    }

    /// Online while this condition over its consumers is met. Default: at least one consumer; for a
    /// lossy producer always, because it waits for nobody.
    pub fn online_when(
        mut self,
        condition: impl FnOnce(ChannelConditions) -> ChannelConditions,
    ) -> Self {
        self.online_when = Some(ChannelConditions::evaluate(condition));
        self
    }

    /// The treatment of consumers that cannot keep up. Default: [`StreamKind::Lossless`].
    ///
    /// A lossy producer never waits for a consumer: [`send`](Producer::send) waits at most until
    /// the node's own loop has taken earlier items. A consumer that falls out of the
    /// [tail](Self::with_tail) goes on at the oldest item kept. It is never cut off as too slow,
    /// and both ends learn what it missed ([`StreamEvent::Gap`](crate::streams::StreamEvent)).
    pub const fn with_kind(mut self, kind: StreamKind) -> Self {
        self.config.kind = kind;
        self
    }

    /// Short for `with_kind(StreamKind::Lossy)`.
    pub const fn lossy(self) -> Self {
        self.with_kind(StreamKind::Lossy)
    }

    /// The tail that is kept for consumers that are behind, come back, or ask for a
    /// [replay](crate::streams::consumer::Builder::with_replay): this many items or payload bytes,
    /// whichever is reached first, from 1 up, and less than one batch more (64 KiB or one item). A
    /// lossless producer gets ahead of its slowest consumer by half of it. Defaults:
    /// [`limits::TAIL_ITEMS`], [`limits::TAIL_BYTES`].
    pub const fn with_tail(mut self, items: u64, bytes: u64) -> Self {
        self.config.tail_items = if items == 0 { 1 } else { items };
        self.config.tail_bytes = if bytes == 0 { 1 } else { bytes };
        self
    }

    /// Gets every datum that was accepted and reached no consumer: none was connected when its turn
    /// came, or all of them ended before it was sent and it left the tail, or the producer or its
    /// node ended before. With a lossy producer, every datum that left the tail before it was sent.
    /// The order is not defined.
    ///
    /// The function runs in the event loop (and once more in whatever ends the node): it must be
    /// quick and must not block. A panic costs that datum and is counted.
    pub fn with_undelivered_sink(mut self, sink: impl Fn(D) + Send + Sync + 'static) -> Self {
        self.config.undelivered = true;
        self.sinks.set_undelivered(sink);
        self
    }

    /// Gives up a job of a [shared](crate::streams::consumer::Builder::shared) stream after this many failed deliveries,
    /// from 1 up. Default: no limit, or [`limits::JOB_DELIVERIES`] with a
    /// [dead-letter sink](Self::with_dead_letter_sink).
    ///
    /// A delivery fails if the worker drops the job or misses its deadline. A lost worker counts only against a job that
    /// it ran in isolation, so a job that kills its workers is delivered at least three times, and uses up no attempt of
    /// the jobs beside it. With a limit, a job that no connected worker can decode is given up too.
    ///
    /// A job that is given up goes to the dead-letter sink, or else to the [undelivered
    /// sink](Self::with_undelivered_sink). It is also logged and reported as a
    /// [`StreamEvent::DeadLetter`](crate::streams::StreamEvent), and [`flush`](Producer::flush) stops waiting for it.
    pub const fn with_max_deliveries(mut self, deliveries: u32) -> Self {
        self.sinks.max_deliveries = Some(deliveries);
        self
    }

    /// Gets every job that is given up at the [delivery limit](Self::with_max_deliveries).
    ///
    /// The function runs in the event loop: it must be quick and must not block. A panic costs that job and is counted.
    pub fn with_dead_letter_sink(
        mut self,
        sink: impl Fn(DeadLetter<D>) + Send + Sync + 'static,
    ) -> Self {
        self.sinks.set_dead_letters(sink);
        self
    }

    /// Cut off consumers that keep their window full (default: yes, after 5 s). If not, the slowest
    /// consumer sets the pace of all.
    pub const fn disconnect_lagging(mut self, yes: bool) -> Self {
        self.config.disconnect_lagging = yes;
        self
    }

    /// How long a consumer may keep its window full before it is cut off.
    pub const fn with_lag_timeout(mut self, timeout: std::time::Duration) -> Self {
        self.config.lag_timeout = timeout;
        self
    }

    /// Items that wait to be sent, from 1 up. Default: [`limits::BUFFER_ITEMS`].
    pub const fn with_buffer_size(mut self, items: usize) -> Self {
        self.buffer = if items == 0 { 1 } else { items };
        self
    }

    /// Active consumers at once. Default: no limit.
    pub const fn with_max_consumers(mut self, consumers: usize) -> Self {
        self.config.max_consumers = consumers;
        self
    }

    /// The id of the stream.
    pub fn with_stream_id(mut self, id: impl Into<StreamId>) -> Self {
        self.config.stream = crate::inspect::names::declare(id);
        self
    }

    /// Opens the producer; it is advertised when this returns. A node's entry has room for about
    /// four thousand streams: a producer beyond them is closed at once, with an error in the log.
    ///
    /// # Errors
    /// [`BuilderError::AlreadyExists`] with a handle of the producer that this node has already.
    /// Settings made here do not count then, the sinks included.
    ///
    /// # Panics
    /// If this node produces the same stream id with another datum type, or has
    /// [`limits::STREAMS`] producers.
    pub fn build(self) -> Result<Producer<D>, BuilderError<D>> {
        let Self { registry, mut config, online_when, buffer, sinks, zone, .. } = self;
        if let Some(zone) = &zone {
            config.stream = zone.id_of(&config.stream);
            config.validators.extend_from_slice(zone.validators());
        }
        let least = usize::from(config.kind == StreamKind::Lossless);
        config.online_when = online_when.unwrap_or_else(|| Condition::at_least(least));
        let (cell, fresh) = registry.producer::<D>(config, buffer, sinks, zone.as_ref());
        let producer = Producer::of(cell, Arc::clone(registry));
        if fresh { Ok(producer) } else { Err(BuilderError::AlreadyExists(producer)) }
    }
}

impl<D: Datum> fmt::Debug for ProducerBuilder<'_, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProducerBuilder").field("config", &self.config).finish_non_exhaustive()
    }
}
