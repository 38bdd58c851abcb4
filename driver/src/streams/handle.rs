//! `network.streams()`: opening producers and consumers.

use std::{marker::PhantomData, sync::Arc};

use mosaik_proto::ids::StreamId;

use super::{
    consumer::{Consumer, builder::ConsumerBuilder},
    corridor::loop_handler::NewParts,
    producer::{Producer, builder::ProducerBuilder},
    registry::Registry,
};
use crate::{datum::Datum, shared::Shared};

/// Defines a stream by its item type, and optionally an explicit id.
#[derive(derive_more::Debug)]
pub struct StreamDef<D> {
    /// The id, or `None` for [`Datum::derived_stream_id`].
    pub stream_id: Option<StreamId>,
    #[debug(skip)]
    datum: PhantomData<fn() -> D>,
}

impl<D> StreamDef<D> {
    /// Defines a stream whose id is derived from the item type.
    #[must_use]
    pub const fn new() -> Self {
        Self { stream_id: None, datum: PhantomData }
    }

    /// Defines a stream with an explicit id.
    #[must_use]
    pub const fn with_stream_id(id: StreamId) -> Self {
        Self { stream_id: Some(id), datum: PhantomData }
    }
}

impl<D> Default for StreamDef<D> {
    fn default() -> Self {
        Self::new()
    }
}

impl<D> Clone for StreamDef<D> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<D> Copy for StreamDef<D> {}

/// Opens producers and consumers. Get it from `network.streams()`.
#[derive(Clone, Debug)]
pub struct Streams {
    pub(crate) registry: Arc<Registry>,
    pub(super) new_corridor_parts: Arc<NewParts>,
}

impl Streams {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { registry: Arc::new(Registry::new(shared)), new_corridor_parts: Arc::default() }
    }

    /// Returns a producer with default settings for the stream of item type `D`, or a handle of the
    /// existing one. If the node cannot advertise another stream, the producer is closed and an error
    /// is logged; [`build`](ProducerBuilder::build) returns that error.
    ///
    /// # Panics
    /// If this node already produces the same stream id with a different item type.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Greeting(String);
    ///
    /// let producer = network.streams().produce::<Greeting>();
    /// producer.send(Greeting("hello".into())).await?; // Waits for a consumer.
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn produce<D: Datum>(&self) -> Producer<D> {
        self.producer::<D>().build_or_existing()
    }

    /// Configures a producer.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let prices = network.streams().producer::<u64>().with_stream_id("prices").build()?;
    /// prices.send(42).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn producer<D: Datum>(&self) -> ProducerBuilder<'_, D> {
        self.producer_of(StreamDef::new())
    }

    /// Configures a producer of a defined stream.
    pub fn producer_of<D: Datum>(&self, stream: StreamDef<D>) -> ProducerBuilder<'_, D> {
        let id = stream.stream_id.unwrap_or_else(D::derived_stream_id);
        ProducerBuilder::new(&self.registry, id)
    }

    /// Returns a consumer with default settings for the stream of item type `D`. It receives items
    /// from other nodes; [`with_own`](ConsumerBuilder::with_own) adds those of this node.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Greeting(String);
    ///
    /// let mut consumer = network.streams().consume::<Greeting>();
    /// while let Some(Greeting(text)) = consumer.next().await {
    ///     println!("{text}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn consume<D: Datum>(&self) -> Consumer<D> {
        self.consumer::<D>().build()
    }

    /// Configures a consumer.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut prices = network.streams().consumer::<u64>().with_stream_id("prices").build();
    /// println!("{:?}", prices.next().await);
    /// # Ok(())
    /// # }
    /// ```
    pub fn consumer<D: Datum>(&self) -> ConsumerBuilder<'_, D> {
        self.consumer_of(StreamDef::new())
    }

    /// Configures a consumer of a defined stream.
    pub fn consumer_of<D: Datum>(&self, stream: StreamDef<D>) -> ConsumerBuilder<'_, D> {
        let id = stream.stream_id.unwrap_or_else(D::derived_stream_id);
        ConsumerBuilder::new(&self.registry, id, stream.stream_id.is_some())
    }
}
