//! The traits that `stream!` implements.

use mosaik_driver::{
    Datum, Network,
    streams::{StreamDef, StreamId, consumer, producer},
};

/// A declared stream that this program can produce.
#[diagnostic::on_unimplemented(
    note = "`ProducerOf` takes a type that `stream!` has declared; for items of type `{Self}`, use \
            `mosaik::streams::Producer<{Self}>`"
)]
pub trait StreamProducer {
    /// The producer type of this stream.
    type Producer;

    /// Opens the node's producer of this stream, or returns another handle to it. If the node cannot
    /// advertise another stream, the producer is closed and an error is logged.
    fn producer(network: &Network) -> Self::Producer;

    /// Opens the producer, and resolves once it is online.
    fn online_producer(
        network: &Network,
    ) -> impl Future<Output = Self::Producer> + Send + Sync + 'static;
}

/// A declared stream that this program can consume.
#[diagnostic::on_unimplemented(
    note = "`ConsumerOf` takes a type that `stream!` has declared; for items of type `{Self}`, use \
            `mosaik::streams::Consumer<{Self}>`"
)]
pub trait StreamConsumer {
    /// The consumer type of this stream.
    type Consumer;

    /// Opens a new consumer of this stream.
    fn consumer(network: &Network) -> Self::Consumer;

    /// Opens a new consumer, and resolves once it is online.
    fn online_consumer(
        network: &Network,
    ) -> impl Future<Output = Self::Consumer> + Send + Sync + 'static;
}

/// A declared stream that this program can consume as a job queue.
pub trait StreamWorker {
    /// The worker type of this stream.
    type Worker;

    /// Joins the consumer group `name`. Each item goes to one worker of the group; see
    /// [`shared`](consumer::Builder::shared).
    ///
    /// # Panics
    /// If the stream is declared without a name, and its items consist of primitives and types of `std`
    /// or `bytes`.
    fn worker(network: &Network, name: &str) -> Self::Worker;
}

/// The producer type of a declared stream.
pub type ProducerOf<S> = <S as StreamProducer>::Producer;
/// The consumer type of a declared stream.
pub type ConsumerOf<S> = <S as StreamConsumer>::Consumer;

/// The id and item type of a stream, from which producers are opened.
#[derive(Debug)]
pub struct ProducerDef<D>(StreamDef<D>);

impl<D: Datum> ProducerDef<D> {
    /// Defines the stream with this id. `None` derives the id from the item type.
    #[must_use]
    pub const fn new(stream_id: Option<StreamId>) -> Self {
        Self(definition(stream_id))
    }

    /// Returns a builder for the producer on `network`.
    pub fn open<'a>(&self, network: &'a Network) -> producer::Builder<'a, D> {
        network.streams().producer_of(self.0)
    }
}

/// The id and item type of a stream, from which consumers are opened.
#[derive(Debug)]
pub struct ConsumerDef<D>(StreamDef<D>);

impl<D: Datum> ConsumerDef<D> {
    /// Defines the stream with this id. `None` derives the id from the item type.
    #[must_use]
    pub const fn new(stream_id: Option<StreamId>) -> Self {
        Self(definition(stream_id))
    }

    /// Returns a builder for a consumer on `network`.
    pub fn open<'a>(&self, network: &'a Network) -> consumer::Builder<'a, D> {
        network.streams().consumer_of(self.0)
    }
}

const fn definition<D>(stream_id: Option<StreamId>) -> StreamDef<D> {
    match stream_id {
        Some(id) => StreamDef::with_stream_id(id),
        None => StreamDef::new(),
    }
}
