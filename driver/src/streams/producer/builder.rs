//! The builder that configures a producer.

use std::{marker::PhantomData, sync::Arc, time::Duration};

use mosaik_proto::{
    discovery::{EntryError, PeerInfo},
    ids::StreamId,
    internal::validators::applies_all,
    limits,
    streams::{Condition, ProducerConfig, StreamKind},
    tickets::{TicketValidator, Zone},
};

use super::{
    Producer,
    shared_state::{Options, ProducerState},
};
use crate::{
    datum::Datum,
    shared::requirements::{Requirements, Resolved},
    streams::{
        dead_letter::DeadLetter,
        item_type::ItemType,
        registry::{Opening, Registry},
        wait_conditions::ChannelConditions,
    },
};

/// The error returned when a producer cannot be created.
#[derive(derive_more::Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BuilderError<D: Datum> {
    /// This node already produces the stream. Contains a handle of the existing producer, whose
    /// configuration is unchanged. If that lacks a requirement of this builder, the handle is closed.
    #[error("this node already has a producer for the stream {}", .0.stream_id())]
    AlreadyExists(Producer<D>),
    /// This node has no room to advertise another stream, so no consumer would find it.
    #[error(
        "the stream cannot be advertised, so it is not produced: {0}; produce fewer streams on this node"
    )]
    NotAdvertised(EntryError),
}

type OnOpen = Box<dyn FnOnce(&Arc<ProducerState>) + Send + Sync>;

/// Configures a producer; [`build`](Self::build) creates it.
#[must_use = "the producer is not created until `build()` is called"]
#[derive(derive_more::Debug)]
#[debug("ProducerBuilder {{ config: {:?}, .. }}", settings.config)]
pub struct ProducerBuilder<'a, D: Datum> {
    settings: Settings<'a>,
    datum: PhantomData<fn() -> D>,
}

/// The part of a builder that does not depend on the type of the items.
struct Settings<'a> {
    registry: &'a Arc<Registry>,
    config: ProducerConfig,
    online_when: Option<Condition>,
    options: Options,
    requirements: Requirements<'a>,
    name: Option<String>,
    on_open: Option<OnOpen>,
}

impl<'a, D: Datum> ProducerBuilder<'a, D> {
    pub(in crate::streams) fn new(registry: &'a Arc<Registry>, stream: StreamId) -> Self {
        Self { settings: Settings::new(registry, stream), datum: PhantomData }
    }

    /// Accepts only consumers that satisfy this predicate and all earlier ones. The predicate runs
    /// in the event loop whenever a consumer's entry changes and once a second, so it must be fast
    /// and must not block. If it panics, the consumer is refused.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        self.settings.requirements.require(test);
        self
    }

    /// Accepts only consumers with a ticket that this validator accepts; all validators must pass.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.settings.requirements.require_ticket(validator);
        self
    }

    /// Places the stream in a zone: only consumers with the zone's tickets are accepted, and only
    /// zone members learn that the stream exists. It is distinct from a stream with the same id
    /// outside the zone. After several calls, it is in the last zone, and the
    /// tickets of all are required.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.settings.requirements.in_zone(zone);
        self
    }

    /// Sets the condition on the connected consumers under which the producer is online and accepts
    /// items. Default: at least one consumer, or always for a lossy producer.
    pub fn online_when(
        mut self,
        condition: impl FnOnce(ChannelConditions) -> ChannelConditions,
    ) -> Self {
        self.settings.online_when = Some(ChannelConditions::evaluate(condition));
        self
    }

    /// Sets how slow consumers are treated. Default: [`StreamKind::Lossless`].
    ///
    /// A lossy producer never waits for a consumer: [`send`](Producer::send) waits at most until
    /// the event loop has taken earlier items. A consumer that falls behind the [replay
    /// buffer](Self::with_tail) skips to the oldest buffered item. It is never disconnected as too
    /// slow, and both ends learn what it missed
    /// ([`StreamEvent::Gap`](crate::streams::StreamEvent)).
    pub const fn with_kind(mut self, kind: StreamKind) -> Self {
        self.settings.config.kind = kind;
        self
    }

    /// Short for `with_kind(StreamKind::Lossy)`.
    pub const fn lossy(self) -> Self {
        self.with_kind(StreamKind::Lossy)
    }

    /// Sets the size of the replay buffer (the tail), which serves consumers that lag, reconnect or
    /// request a [replay](crate::streams::consumer::Builder::with_replay).
    ///
    /// The buffer holds this many items or payload bytes (at least 1), whichever is reached first,
    /// plus less than one batch (64 KiB or one item). A lossless producer runs ahead of its slowest
    /// consumer by at most half the buffer, and a consumer's window grows to at most half of it. A
    /// size that is set here is fixed, and does not count against the node's memory budget.
    ///
    /// By default the size is [`limits::TAIL_ITEMS`] and [`limits::TAIL_BYTES`]. It grows with the
    /// windows of distant consumers, and shrinks when the memory budget is short.
    pub const fn with_tail(mut self, items: u64, bytes: u64) -> Self {
        self.settings.config.tail_items = if items == 0 { 1 } else { items };
        self.settings.config.tail_bytes = if bytes == 0 { 1 } else { bytes };
        self.settings.config.fixed_tail = true;
        self
    }

    /// Sets a callback that receives, in no particular order, every accepted item that no consumer's
    /// node has acknowledged. Such an item may have arrived all the same.
    ///
    /// The callback gets an item at once if no consumer is connected when it is due, and within ten
    /// seconds after its last consumer was disconnected. It also does before a
    /// [`flush`](Producer::flush) returns, and when the producer or its node closes. A lossy producer
    /// returns an item only when it leaves the replay buffer, or at the end.
    ///
    /// The callback runs in the event loop (and a last time wherever the node is stopped), so it
    /// must be fast and must not block. If it panics, that item is lost and the panic is counted.
    pub fn with_undelivered_sink(mut self, sink: impl Fn(D) + Send + Sync + 'static) -> Self {
        self.settings.config.undelivered = true;
        self.settings.options.sinks.set_undelivered(sink);
        self
    }

    /// Dead-letters a job of a [shared](crate::streams::consumer::Builder::shared) stream after
    /// this many failed deliveries (at least 1). Default: no limit, or [`limits::JOB_DELIVERIES`]
    /// with a [dead-letter sink](Self::with_dead_letter_sink).
    ///
    /// A delivery fails if the worker drops the job or misses its deadline. A worker's
    /// disconnection counts only against a job that it ran in isolation. A job that crashes its
    /// workers is therefore delivered at least three times, and does not use up the attempts of
    /// other jobs. With a limit, a job that no connected worker can decode is dead-lettered too.
    ///
    /// | event | `deliveries()` | counts towards the limit |
    /// |---|---|---|
    /// | The job is dropped, or misses its deadline | +1 | yes |
    /// | The job is recalled, or its worker is dropped, before `next()` returned it | unchanged | no |
    /// | The worker dies during the job's first delivery, started or not | +1 | no |
    /// | The worker dies before it starts a redelivered job | unchanged | no |
    /// | The worker dies while it runs a redelivered job | +1 | only in isolation |
    /// | The worker cannot decode the job | unchanged | no |
    ///
    /// A job that was with two workers when they died is delivered in isolation: the node gets no
    /// other job from this producer until it is settled, for 30 s at most. Jobs of other producers
    /// or streams in the same process are not protected by that. For an undecodable job, a worker
    /// that takes no job is waited for up to 30 s.
    ///
    /// The job goes to the dead-letter sink, or else to the [undelivered
    /// sink](Self::with_undelivered_sink). It is also logged and reported as a
    /// [`StreamEvent::DeadLetter`](crate::streams::StreamEvent), and [`flush`](Producer::flush)
    /// stops waiting for it.
    pub const fn with_max_deliveries(mut self, deliveries: u32) -> Self {
        self.settings.config.max_deliveries = Some(deliveries);
        self
    }

    /// Declares that the jobs of a [shared](crate::streams::consumer::Builder::shared) stream are safe
    /// to repeat, **even while an earlier delivery still runs**. Those of a worker that has settled
    /// none for `silence`, at least 100 ms, then go to other workers. By default they wait until the
    /// link to a dead worker times out, which takes about 5 s.
    ///
    /// Choose more than a job takes. The silent worker is disconnected as too slow, and subscribes
    /// again if it is alive. It keeps its jobs while no other worker could take them. A job's second
    /// delivery counts like its first, even if the worker dies before it starts the job.
    pub fn with_repeatable_jobs(mut self, silence: Duration) -> Self {
        self.settings.config.job_silence = Some(silence.max(limits::JOB_SILENCE_MIN));
        self
    }

    /// Sets a callback that receives every job that reaches the [delivery
    /// limit](Self::with_max_deliveries).
    ///
    /// The callback runs in the event loop, so it must be fast and must not block. If it panics,
    /// that job is lost and the panic is counted.
    pub fn with_dead_letter_sink(
        mut self,
        sink: impl Fn(DeadLetter<D>) + Send + Sync + 'static,
    ) -> Self {
        self.settings.options.sinks.set_dead_letters(sink);
        self.settings.config.max_deliveries.get_or_insert(limits::JOB_DELIVERIES);
        self
    }

    /// Sets whether consumers whose window stays full are disconnected. Default: yes, after 5 s.
    /// Otherwise the slowest consumer limits the rate for all.
    pub const fn disconnect_lagging(mut self, yes: bool) -> Self {
        self.settings.config.disconnect_lagging = yes;
        self
    }

    /// Sets how long a consumer's window may stay full before the consumer is disconnected.
    pub const fn with_lag_timeout(mut self, timeout: Duration) -> Self {
        self.settings.config.lag_timeout = timeout;
        self
    }

    /// Sets the capacity of the send queue in items (at least 1). Default:
    /// [`limits::BUFFER_ITEMS`]. The queue is also full at 512 KiB, or from 16 KiB if the node's
    /// memory budget is short.
    pub const fn with_buffer_size(mut self, items: usize) -> Self {
        self.settings.options.buffer = if items == 0 { 1 } else { items };
        self
    }

    /// Limits the number of consumers that are connected at once. Default: no limit.
    pub const fn with_max_consumers(mut self, consumers: usize) -> Self {
        self.settings.config.max_consumers = consumers;
        self
    }

    /// Sets the name for logs, if the id is not derived from it alone.
    pub(in crate::streams) fn with_name(mut self, name: &str) -> Self {
        self.settings.name = Some(name.into());
        self
    }

    /// Sets the stream id. Default: an id derived from the item type.
    pub fn with_stream_id(mut self, id: impl Into<StreamId>) -> Self {
        self.settings.config.stream = crate::telemetry::id_names::declare(id);
        self
    }

    /// Makes items wait for the next subscriber until a flush has delivered them.
    pub(in crate::streams) const fn retain_items(mut self) -> Self {
        self.settings.config.retains = true;
        self
    }

    /// Sets a function that is called if the producer is created.
    pub(in crate::streams) fn on_open(
        mut self,
        act: impl FnOnce(&Arc<ProducerState>) + Send + Sync + 'static,
    ) -> Self {
        self.settings.on_open = Some(Box::new(act));
        self
    }

    /// Creates the producer and advertises its stream.
    ///
    /// # Errors
    /// Returns [`BuilderError::AlreadyExists`] with a handle of the existing producer if this node
    /// already has one. This builder's settings, including its sinks, are then ignored. If that
    /// would drop a requirement, the handle is closed from the start, and an error is logged.
    ///
    /// Returns [`BuilderError::NotAdvertised`] if the node cannot advertise another stream. It has room
    /// for about four thousand.
    ///
    /// # Panics
    /// If this node already produces the same stream id with a different item type, or has
    /// [`limits::STREAMS`] producers.
    pub fn build(self) -> Result<Producer<D>, BuilderError<D>> {
        match self.open() {
            (producer, Opening::New) => Ok(producer),
            (producer, Opening::Existing) => Err(BuilderError::AlreadyExists(producer)),
            (_, Opening::NotAdvertised(error)) => Err(BuilderError::NotAdvertised(error)),
        }
    }

    /// Returns the new or the existing producer, for callers that cannot return an error. One that
    /// cannot be advertised is closed, so that its first `send` fails.
    #[doc(hidden)]
    #[must_use]
    pub fn build_or_existing(self) -> Producer<D> {
        let (producer, opening) = self.open();
        if let Opening::NotAdvertised(error) = opening {
            log_not_advertised(producer.stream_id(), error);
        }
        producer
    }

    fn open(self) -> (Producer<D>, Opening) {
        let registry = self.settings.registry;
        let (state, opening) = self.settings.open(const { ItemType::of::<D>() });
        (Producer::of(state, Arc::clone(registry)), opening)
    }
}

impl<'a> Settings<'a> {
    fn new(registry: &'a Arc<Registry>, stream: StreamId) -> Self {
        Self {
            registry,
            config: ProducerConfig::new(stream),
            online_when: None,
            options: Options::new(&registry.shared),
            requirements: Requirements::new(&registry.shared),
            name: None,
            on_open: None,
        }
    }

    /// Returns the producer of the stream, and how it was opened.
    fn open(self, item: ItemType) -> (Arc<ProducerState>, Opening) {
        let Self { registry, mut config, mut options, .. } = self;
        config.layouts = Some(item.layouts(&config.stream, self.name));
        let Resolved { id, demands, checks, zone } = self.requirements.resolve(config.stream);
        let is_typed_in_zone = zone.is_some() && config.stream == (item.derived_stream_id)();
        config.stream = id;
        config.require = demands.require;
        config.validators = demands.validators;
        let least = usize::from(config.kind == StreamKind::Lossless);
        config.online_when = self.online_when.unwrap_or_else(|| Condition::at_least(least));
        options.checks = checks.clone();
        let validators = config.validators.clone();
        let (state, opening) = registry.producer(item, config, options, zone.as_ref());
        let is_applied = opening != Opening::Existing
            || applies_all(&state.config.validators, &validators)
                && state.options.checks.adopt(&checks, &registry.shared);
        if !is_applied {
            tracing::error!(
                stream = %crate::telemetry::id_names::title(&id), %id,
                "closed a producer: this node already produces the stream without its `require` or \
                 `require_ticket`; give the first producer the same requirements, or clone that one"
            );
            // `stream!` and most programs use the handle in the error, so it must not send.
            drop(Producer::<()>::of(state, Arc::clone(registry)));
            let options = Options { is_refused: true, ..Options::new(&registry.shared) };
            return Self { options, ..Self::new(registry, id) }.open(item);
        }
        if is_typed_in_zone {
            state.subscriptions.set_type_alias((item.path)());
        }
        if let Some(on_open) = self.on_open.filter(|_| opening == Opening::New) {
            on_open(&state);
        }
        (state, opening)
    }
}

fn log_not_advertised(stream: &StreamId, error: EntryError) {
    tracing::error!(
        stream = %crate::telemetry::id_names::title(stream),
        "closed the producer: this node cannot advertise any more streams ({error})"
    );
}
