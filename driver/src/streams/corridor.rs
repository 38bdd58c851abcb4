//! Corridors: pipelines of streams whose items never leave a zone (a ticket-protected namespace).

use std::any::type_name;

use mosaik_proto::{
    ids::StreamId,
    tickets::{Refusal, Zone},
};

use super::{
    consumer::{Consumer, builder::ConsumerBuilder},
    handle::Streams,
    producer::{
        Producer,
        builder::{BuilderError, ProducerBuilder},
    },
};
use crate::{
    datum::Datum,
    shared::{catch_panics::guarded_zone, zones::ZoneResource},
};

/// The error returned when a corridor cannot be defined, or a stage cannot be opened. No producer or
/// consumer was created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CorridorError {
    /// This node is not in the zone.
    #[error(
        "this node is not a member of the zone `{zone}`: {refusal}; add a valid ticket with \
         `network.discovery().add_ticket` and retry"
    )]
    Outside {
        /// The name of the zone.
        zone: String,
        /// The reason why this node's tickets do not satisfy the zone.
        refusal: Refusal,
    },
    /// This node produces the stream already, for a zone of this name with other validators.
    #[error(
        "the stream {stream} would leave the zone `{zone}`: this node already produces it for a \
         zone with the same name but different ticket validators; drop that producer, or use a \
         single definition of the zone"
    )]
    Leaves {
        /// The name of the zone.
        zone: String,
        /// The id of the conflicting stream.
        stream: StreamId,
    },
    /// A stage would write to a stream that it or an earlier stage reads.
    #[error(
        "a stage would feed itself: the stream `{stream}` comes both before and after it, so items \
         would loop and skip stages; give each stream a name of its own with `Corridor::new`"
    )]
    #[non_exhaustive]
    FeedsItself {
        /// The name of the stream, or of its item type.
        stream: String,
    },
    /// The corridor has no stage.
    #[error("a corridor needs at least two streams: the input and the output of a stage")]
    TooShort,
    /// No stage of the corridor produces this stream.
    #[error("no stage of the corridor produces `{output}`; its stages produce {stages:?}")]
    #[non_exhaustive]
    NoSuchStage {
        /// The name that was asked for.
        output: String,
        /// The streams that the stages produce.
        stages: Vec<String>,
    },
}

/// A pipeline of named streams within a zone. A stage turns the items of one stream into those of
/// the next.
///
/// The id of each stream derives from its name and from the names of all streams before it. Stages
/// therefore cannot form a cycle, and a node whose definition leaves out or reorders a stream cannot
/// feed the later stages of the others.
///
/// ```no_run
/// # use mosaik_driver::{Network, streams::Corridor, tickets::Zone};
/// # async fn redact(network: &Network, zone: Zone) -> Result<(), Box<dyn std::error::Error>> {
/// let records = Corridor::new(&zone, ["raw", "redacted", "trimmed"])?;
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
    /// The name of each stream, and its id before it is placed in the zone. There are at least two.
    streams: Vec<(String, StreamId)>,
}

impl Corridor {
    /// Defines a corridor by the names of its streams, from the source's to the sink's.
    ///
    /// # Errors
    /// [`CorridorError::FeedsItself`] if a name occurs twice, and [`CorridorError::TooShort`] for
    /// fewer than two names.
    pub fn new(
        zone: &Zone,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Self, CorridorError> {
        let mut streams: Vec<(String, StreamId)> = Vec::new();
        for name in names {
            let name: String = name.into();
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
        Ok(Self { zone: zone.clone(), streams })
    }
}

impl Streams {
    /// Configures a producer of a corridor's first stream, in its zone.
    pub fn corridor_source<D: Datum>(&self, corridor: &Corridor) -> ProducerBuilder<'_, D> {
        self.producer().with_stream_id(corridor.streams[0].1).in_zone(&corridor.zone)
    }

    /// Opens the stage of a corridor that produces the stream `output`: a consumer of the stream
    /// before it, and the producer. Stages on one node feed each other like any others. If several
    /// nodes open the same stage, each gets every item.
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
        let Corridor { zone, streams } = corridor;
        let Some([(_, input), (_, output)]) = streams.windows(2).find(|pair| pair[1].0 == output)
        else {
            let stages = streams[1..].iter().map(|(name, _)| name.clone()).collect();
            return Err(CorridorError::NoSuchStage { output: output.to_owned(), stages });
        };
        self.check_membership(zone)?;
        let producer = self.stage_output(zone, *output)?;
        let consumer = self.consumer().with_stream_id(*input).in_zone(zone).with_own(true);
        Ok((consumer.build(), producer))
    }

    /// Configures a consumer of a corridor's last stream, in its zone. It receives only items that
    /// have passed every stage, including stages on this node.
    pub fn corridor_sink<D: Datum>(&self, corridor: &Corridor) -> ConsumerBuilder<'_, D> {
        let (_, last) = corridor.streams[corridor.streams.len() - 1];
        self.consumer().with_stream_id(last).in_zone(&corridor.zone).with_own(true)
    }

    /// Opens one stage of a corridor whose streams are identified by their item types: a consumer
    /// of the input stream and a producer of the output stream. Both are in the zone, so adjacent
    /// stages need its tickets, and other peers do not learn that the streams exist. The pipeline
    /// starts and ends with a producer and a consumer
    /// [in the same zone](super::producer::Builder::in_zone).
    ///
    /// Each type must occur once in the whole pipeline, which a single stage cannot check. A
    /// [`Corridor`] has no such rule.
    ///
    /// ```no_run
    /// # use mosaik_driver::{Network, tickets::Zone};
    /// # async fn hop(network: &Network, zone: Zone) -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik::futures::{SinkExt, StreamExt};
    /// let (mut scans, mut findings) = network.streams().corridor::<String, u64>(&zone)?;
    /// while let Some(scan) = scans.next().await {
    ///     findings.send(scan.len() as u64).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CorridorError`] if this node is not in the zone, an item would leave it, or both types
    /// identify the same stream.
    ///
    /// # Panics
    /// As [`ProducerBuilder::build`](super::producer::Builder::build).
    pub fn corridor<In: Datum, Out: Datum>(
        &self,
        zone: &Zone,
    ) -> Result<(Consumer<In>, Producer<Out>), CorridorError> {
        self.check_membership(zone)?;
        if In::derived_stream_id() == Out::derived_stream_id() {
            return Err(CorridorError::FeedsItself { stream: type_name::<Out>().to_owned() });
        }
        let producer = self.stage_output(zone, Out::derived_stream_id())?;
        Ok((self.consumer::<In>().in_zone(zone).build(), producer))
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
        stream: StreamId,
    ) -> Result<Producer<D>, CorridorError> {
        let shared = &self.registry.shared;
        let zone = guarded_zone(zone, shared);
        match self.producer().with_stream_id(stream).in_zone(&zone).build() {
            Ok(producer) => Ok(producer),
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
