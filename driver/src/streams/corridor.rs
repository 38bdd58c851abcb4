//! Corridors: pipelines of streams whose items never leave a zone (a ticket-protected namespace).

use mosaik_proto::{
    ids::StreamId,
    tickets::{Refusal, Zone},
};

use super::{
    consumer::Consumer,
    handle::Streams,
    producer::{Producer, builder::BuilderError},
};
use crate::{
    datum::Datum,
    shared::{catch_panics::guarded_zone, zones::ZoneResource},
};

/// The error returned when a corridor stage cannot be opened. No producer or consumer was created.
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
}

impl Streams {
    /// Opens one stage of a corridor, a pipeline that never leaves a zone: a consumer of the input
    /// stream and a producer of the output stream. Both are in the zone, so adjacent stages need
    /// its tickets, and other peers do not learn that the streams exist. The pipeline starts and
    /// ends with a producer and a consumer [in the same zone](super::producer::Builder::in_zone).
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
    /// [`CorridorError`] if this node is not in the zone, or an item would leave it.
    ///
    /// # Panics
    /// As [`ProducerBuilder::build`](super::producer::Builder::build).
    pub fn corridor<In: Datum, Out: Datum>(
        &self,
        zone: &Zone,
    ) -> Result<(Consumer<In>, Producer<Out>), CorridorError> {
        let shared = &self.registry.shared;
        let zone = guarded_zone(zone, shared);
        let name = || zone.name().to_owned();
        zone.judge(shared.me().entry(), shared.clock.now().wall)
            .map_err(|refusal| CorridorError::Outside { zone: name(), refusal })?;
        let producer = match self.producer::<Out>().in_zone(&zone).build() {
            Ok(producer) => producer,
            Err(BuilderError::AlreadyExists(producer)) => {
                let stream = *producer.stream_id();
                let signature = zone.signature();
                if !shared.zones(|zones| zones.has(&signature, &ZoneResource::Stream(stream))) {
                    return Err(CorridorError::Leaves { zone: name(), stream });
                }
                producer
            }
        };
        Ok((self.consumer::<In>().in_zone(&zone).build(), producer))
    }
}
