//! Corridors: pipelines of streams whose items never leave a zone (a ticket-protected namespace).
//!
//! The instances of a stage are a consumer group, and confirm an input only when its results are
//! delivered. So the source keeps each item until the sink has it. The rules are in
//! `docs/spec/corridors.md`.

mod error;
pub(super) mod loop_handler;
mod losses;
mod stage;
pub(super) mod stage_inputs;

use std::{sync::Arc, time::Duration};

use mosaik_proto::{ids::StreamId, limits, tickets::Zone};

pub use self::error::CorridorError;
use self::{
    loop_handler::Part,
    losses::{Listener, Reporter},
    stage::{Completion, Stage},
    stage_inputs::StageInputs,
};
use super::{
    consumer::{Consumer, builder::ConsumerBuilder, shared_state::ConsumerState},
    handle::Streams,
    job_queue::WorkerConfig,
    producer::{
        Producer,
        builder::{BuilderError, ProducerBuilder},
        shared_state::ProducerState,
    },
    subscriptions::Subscriptions,
    worker::Worker,
};
use crate::{
    datum::Datum,
    shared::{catch_panics::guarded_zone, zones::ZoneResource},
};

/// The consumer group of a stage's instances.
const STAGE_GROUP: &str = "stage";

/// A pipeline of named streams within a zone. A stage turns the items of one stream into those of
/// the next.
///
/// The source keeps each item until the sinks have its results, so a stage can stop, crash or run
/// on several nodes without losing any. After a crash, results can arrive twice. Whatever is lost
/// elsewhere, for example with the source, counts in each sink's [`missed`](Consumer::missed).
///
/// ```no_run
/// # use mosaik_driver::{Network, streams::Corridor, tickets::Zone};
/// # async fn redact(network: &Network, zone: Zone) -> Result<(), Box<dyn std::error::Error>> {
/// let records = Corridor::named(&zone, "records", ["raw", "redacted", "trimmed"])?;
/// let (mut raw, redacted) =
///     network.streams().corridor_stage::<String, String>(&records, "redacted")?;
/// while let Some(text) = raw.next().await {
///     redacted.send(text.replace(char::is_numeric, "*")).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Corridor {
    zone: Zone,
    name: String,
    /// The name of each stream, and its id before it is placed in the zone. There are at least two.
    streams: Vec<(String, StreamId)>,
    max_deliveries: Option<u32>,
    ack_timeout: Option<Duration>,
}

impl Corridor {
    /// Defines a corridor by its name and the names of its streams, from the source's to the sink's.
    /// Two definitions that differ in any name, or in their order, exchange no items.
    ///
    /// # Errors
    /// [`CorridorError::FeedsItself`] if a stream occurs twice, and [`CorridorError::TooShort`] for
    /// fewer than two streams.
    pub fn named(
        zone: &Zone,
        name: impl Into<String>,
        streams: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Self, CorridorError> {
        let name = name.into();
        let mut streams = chain(streams.into_iter().map(Into::into).collect())?;
        let corridor = streams[streams.len() - 1].1.derive("mosaik named corridor").derive(&name);
        for (stream, id) in &mut streams {
            *id = corridor.derive(stream);
        }
        Ok(Self { zone: zone.clone(), name, streams, max_deliveries: None, ack_timeout: None })
    }

    /// Gives up an item on which one stage has failed this many times. Default: no limit, so an
    /// item that always fails holds up the corridor.
    ///
    /// A stage fails if it drops the job, or its consumer while that has the item, or misses the
    /// [deadline](Self::with_ack_timeout). Crashes count as for [any
    /// worker](super::producer::Builder::with_max_deliveries). Later items can overtake a failed
    /// one. An item that is given up is a dead letter of the previous stage or the source, and
    /// counts in each sink's [`missed`](Consumer::missed).
    ///
    /// Set it on the source and all stages. It does not change the corridor's identity.
    #[must_use]
    pub const fn with_max_deliveries(mut self, deliveries: u32) -> Self {
        self.max_deliveries = Some(deliveries);
        self
    }

    /// Sets the time that a stage has for one item. After that, the delivery has failed, and the
    /// item goes to another instance if there is one. The stage is not interrupted. Default: none.
    ///
    /// The time includes a `send` that waits for room, but not the results' way to the sink. It
    /// applies to the stages that are opened with this value, so each can have its own.
    #[must_use]
    pub const fn with_ack_timeout(mut self, timeout: Duration) -> Self {
        self.ack_timeout = Some(timeout);
        self
    }

    /// Returns the id of the stream that carries reports of losses.
    fn losses(&self) -> StreamId {
        self.streams[self.streams.len() - 1].1.derive("mosaik corridor losses")
    }

    /// Returns the position of the stream that a stage produces.
    fn stage(&self, output: &str) -> Result<usize, CorridorError> {
        let stages = self.streams[1..].iter().map(|(name, _)| name);
        stages.clone().position(|name| name == output).map(|at| at + 1).ok_or_else(|| {
            CorridorError::NoSuchStage {
                output: output.to_owned(),
                stages: stages.cloned().collect(),
            }
        })
    }

    /// Returns the names under which `why` finds a stream.
    fn aliases(&self, at: usize) -> Vec<String> {
        vec![self.name.clone(), self.streams[at].0.clone()]
    }
}

/// TKT-13: derives the id of each stream from its name and the names before it.
fn chain(names: Vec<String>) -> Result<Vec<(String, StreamId)>, CorridorError> {
    let mut streams: Vec<(String, StreamId)> = Vec::new();
    for name in names {
        if streams.iter().any(|(earlier, _)| *earlier == name) {
            return Err(CorridorError::FeedsItself { stream: name });
        }
        let id = match streams.last() {
            Some((_, previous)) => previous.derive("mosaik corridor").derive(&name),
            None => StreamId::from(name.as_str()),
        };
        streams.push((name, id));
    }
    if streams.len() < 2 {
        return Err(CorridorError::TooShort);
    }
    Ok(streams)
}

/// A stream of a corridor, for which a builder creates a producer or a sink.
#[derive(Debug)]
struct Hop {
    streams: Streams,
    corridor: Corridor,
    at: usize,
}

impl Hop {
    fn on_producer(&self, producer: &Arc<ProducerState>) {
        producer.subscriptions.set_aliases(self.corridor.aliases(self.at));
        let reporter = self.streams.reporter(&self.corridor, &producer.subscriptions);
        let part = Part::Output { producer: Arc::clone(producer), reporter };
        self.streams.new_corridor_parts.push(part);
        producer.notify_loop();
    }

    fn on_sink(&self, sink: &Arc<ConsumerState>) {
        sink.subscriptions.set_aliases(self.corridor.aliases(self.at));
        let reports = self.streams.consumer().with_stream_id(self.corridor.losses());
        let reports = reports.in_zone(&self.corridor.zone);
        let listener = Listener::new(reports, Arc::clone(sink));
        self.streams.new_corridor_parts.push(Part::Sink(Box::new(listener)));
        sink.notify_loop();
    }
}

impl Streams {
    /// Configures a producer of a corridor's first stream, in its zone.
    ///
    /// Its [`flush`](Producer::flush) resolves when the sinks have the results of all items. Call it
    /// before the program exits, because a shutdown waits for only 5 s.
    pub fn corridor_source<D: Datum>(&self, corridor: &Corridor) -> ProducerBuilder<'_, D> {
        self.corridor_producer(corridor, 0)
    }

    /// Opens the stage of a corridor that produces the stream `output`: a consumer of the stream
    /// before it, and the producer. The instances of a stage share its items, on one node or many.
    ///
    /// **Asking for the next item says that all results of the previous one are sent.** A stage that
    /// works on several items at once needs [`corridor_worker`](Self::corridor_worker). An item that
    /// the stage has when its consumer is dropped goes to another instance.
    ///
    /// At a shutdown the consumer returns `None`. The node then waits until the consumer is dropped
    /// and the sinks have the results, for at most the time of the shutdown.
    ///
    /// # Errors
    /// [`CorridorError`] if no stage produces `output`, this node is not in the zone, or an item
    /// would leave it.
    ///
    /// # Panics
    /// As [`ProducerBuilder::build`](super::producer::Builder::build).
    pub fn corridor_stage<In: Datum, Out: Datum>(
        &self,
        corridor: &Corridor,
        output: &str,
    ) -> Result<(Consumer<In>, Producer<Out>), CorridorError> {
        self.open_stage(corridor, output, Completion::Implicit)
    }

    /// Like [`corridor_stage`](Self::corridor_stage), for a stage that combines items or works on
    /// several at once. It [confirms](super::worker::Job::confirm) each job after it has sent the
    /// results. A job that is dropped is delivered again.
    ///
    /// A producer has at most 256 items between one instance and the sink. Do not wait for a full
    /// batch without a timeout.
    ///
    /// ```no_run
    /// # use mosaik_driver::{Network, streams::Corridor};
    /// # async fn sum(network: &Network, totals: &Corridor) -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik::futures::StreamExt;
    /// let (amounts, sums) = network.streams().corridor_worker::<u64, u64>(totals, "sums")?;
    /// let mut batches = amounts.ready_chunks(100);
    /// while let Some(batch) = batches.next().await {
    ///     sums.send(batch.iter().map(|amount| **amount).sum()).await?;
    ///     for amount in batch {
    ///         amount.confirm();
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`corridor_stage`](Self::corridor_stage).
    ///
    /// # Panics
    /// As [`ProducerBuilder::build`](super::producer::Builder::build).
    pub fn corridor_worker<In: Datum, Out: Datum>(
        &self,
        corridor: &Corridor,
        output: &str,
    ) -> Result<(Worker<In>, Producer<Out>), CorridorError> {
        let (input, output) = self.open_stage(corridor, output, Completion::Explicit)?;
        Ok((Worker::of(input), output))
    }

    /// Configures a consumer of a corridor's last stream, in its zone. It receives only items that
    /// have passed every stage, including stages on this node. The slowest sink sets the pace.
    ///
    /// Its counts and events include the losses of the sources and stages that it can connect to,
    /// with the peer and the sequence numbers of the stream in which they occurred.
    pub fn corridor_sink<D: Datum>(&self, corridor: &Corridor) -> ConsumerBuilder<'_, D> {
        let at = corridor.streams.len() - 1;
        let hop = Hop { streams: self.clone(), corridor: corridor.clone(), at };
        self.corridor_consumer(corridor, at).on_open(move |sink| hop.on_sink(sink))
    }

    fn corridor_producer<D: Datum>(
        &self,
        corridor: &Corridor,
        at: usize,
    ) -> ProducerBuilder<'_, D> {
        let hop = Hop { streams: self.clone(), corridor: corridor.clone(), at };
        let (name, id) = &corridor.streams[at];
        let mut builder =
            self.producer().with_stream_id(*id).with_name(name).in_zone(&corridor.zone);
        if let Some(deliveries) = corridor.max_deliveries {
            builder = builder.with_max_deliveries(deliveries);
        }
        builder
            .disconnect_lagging(false)
            .retain_items()
            .on_open(move |state| hop.on_producer(state))
    }

    fn corridor_consumer<D: Datum>(
        &self,
        corridor: &Corridor,
        at: usize,
    ) -> ConsumerBuilder<'_, D> {
        self.consumer()
            .with_stream_id(corridor.streams[at].1)
            .with_name(&corridor.streams[at].0)
            .in_zone(&corridor.zone)
            .with_own(true)
    }

    fn open_stage<In: Datum, Out: Datum>(
        &self,
        corridor: &Corridor,
        output: &str,
        completion: Completion,
    ) -> Result<(Consumer<In>, Producer<Out>), CorridorError> {
        let at = corridor.stage(output)?;
        self.check_membership(&corridor.zone)?;
        let output = self.stage_output(&corridor.zone, self.corridor_producer(corridor, at))?;
        let has_limit = corridor.max_deliveries.is_some();
        let inputs = Arc::new(StageInputs::new(Arc::clone(output.state()), has_limit));
        let stage = Stage::new(Arc::clone(&inputs), completion, Box::new(output.clone()));
        let worker = WorkerConfig {
            group: STAGE_GROUP.to_owned(),
            ack_timeout: corridor.ack_timeout,
            stage: Some(inputs),
        };
        let input = self
            .corridor_consumer(corridor, at - 1)
            .with_window(stage::WINDOW, limits::WINDOW_BYTES)
            .open(Some(worker));
        let consumer = Arc::clone(input.state());
        consumer.subscriptions.set_aliases(corridor.aliases(at - 1));
        let reporter = self.reporter(corridor, &consumer.subscriptions);
        self.new_corridor_parts.push(Part::Input { consumer, reporter, stage });
        input.state().notify_loop();
        Ok((input, output))
    }

    fn reporter(&self, corridor: &Corridor, of: &Subscriptions) -> Reporter {
        let reports = self.producer().with_stream_id(corridor.losses()).in_zone(&corridor.zone);
        Reporter::new(reports, self.registry.shared.me, of)
    }

    fn check_membership(&self, zone: &Zone) -> Result<(), CorridorError> {
        let shared = &self.registry.shared;
        match guarded_zone(zone, shared).judge(shared.me().entry(), shared.clock.now().wall) {
            Ok(_) => Ok(()),
            Err(refusal) => Err(CorridorError::Outside { zone: zone.name().to_owned(), refusal }),
        }
    }

    /// Returns the producer of a stage, unless one exists that admits consumers outside the zone.
    fn stage_output<D: Datum>(
        &self,
        zone: &Zone,
        builder: ProducerBuilder<'_, D>,
    ) -> Result<Producer<D>, CorridorError> {
        let shared = &self.registry.shared;
        let zone = guarded_zone(zone, shared);
        match builder.build() {
            Ok(producer) => Ok(producer),
            Err(BuilderError::NotAdvertised(error)) => Err(CorridorError::NotAdvertised(error)),
            Err(BuilderError::AlreadyExists(producer)) => {
                let stream = *producer.stream_id();
                let signature = zone.signature();
                if shared.zones(|zones| zones.has(&signature, &ZoneResource::Stream(stream))) {
                    Ok(producer)
                } else {
                    Err(CorridorError::Leaves { zone: zone.name().to_owned(), stream })
                }
            }
        }
    }
}
