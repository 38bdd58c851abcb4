//! Corridors: chains of streams that never leave a zone.

use mosaik_proto::{
    ids::StreamId,
    tickets::{Refusal, Zone},
};

use super::{
    consumer::Consumer,
    handle::Streams,
    producer::{Producer, builder::BuilderError},
};
use crate::{datum::Datum, guard::guarded_zone, zones::Part};

/// Why a hop of a corridor cannot begin. Nothing was opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CorridorError {
    /// This node is not in the zone.
    #[error(
        "this node is not in the zone `{zone}`: {refusal}; add a valid ticket to its entry \
         (`network.discovery().add_ticket`) and open the hop again"
    )]
    Outside {
        /// The name of the zone.
        zone: String,
        /// What is wrong with this node's tickets.
        refusal: Refusal,
    },
    /// This node produces the stream already, for a zone of this name with other validators.
    #[error(
        "the stream {stream} would leave the zone `{zone}`: this node produces it already for a zone of \
         that name which asks for other tickets; close that producer, or use one definition of the zone"
    )]
    Leaves {
        /// The name of the zone.
        zone: String,
        /// The stream.
        stream: StreamId,
    },
}

impl Streams {
    /// A hop of a corridor: takes the items of one stream, for a program that turns them into those of the next.
    /// Both streams are in the zone, so the neighbours of the hop need its tickets, and nobody else learns of
    /// them. The ends of a corridor are a producer and a consumer
    /// [in the same zone](super::producer::Builder::in_zone).
    ///
    /// ```no_run
    /// # use mosaik_driver::{Network, tickets::Zone};
    /// # async fn hop(network: &Network, zone: Zone) -> Result<(), Box<dyn std::error::Error>> {
    /// use futures_util::{SinkExt, StreamExt};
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
                if !shared.zones(|zones| zones.has(&zone, &Part::Stream(stream))) {
                    return Err(CorridorError::Leaves { zone: name(), stream });
                }
                producer
            }
        };
        Ok((self.consumer::<In>().in_zone(&zone).build(), producer))
    }
}
