//! Self-organizing distributed systems: typed pub/sub, RPC and replicated state without a broker.
//!
//! A node starts with a network name and, optionally, the address of a seed. Nodes discover each
//! other and connect over QUIC, authenticated by their keys. The [`manual`] has a tutorial and a
//! guide for each feature.
//!
//! ```no_run
//! use mosaik::prelude::*;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct SensorReading {
//!     temp: f64,
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let sensor = Network::new("my-app").await?;
//! let display = Network::new("my-app").await?;
//!
//! let producer = sensor.streams().producer().with_stream_id("readings").build()?;
//! let readings = display.streams().consumer::<SensorReading>();
//! let mut consumer = readings.with_stream_id("readings").build();
//! producer.send(SensorReading { temp: 21.5 }).await?; // waits for a consumer
//! assert_eq!(consumer.next().await.unwrap().temp, 21.5);
//! # Ok(())
//! # }
//! ```
//!
//! # Overview
//!
//! - [`prelude`] has the names that a typical service needs.
//! - [`Network`] is a running node on tokio. [Its methods](#the-methods-of-network) are listed below.
//! - [`streams`]: pub/sub and job queues.
//! - [`functions`]: remote procedure calls (RPC).
//! - [`collections`]: replicated maps, sets, counters, job queues, event logs and locks.
//! - [`groups`]: Raft for your own state machine.
//! - [`discovery`] finds peers, and [`tickets`] authorize them.
//! - [`declare`]: macros that declare a stream, function or collection once for all nodes.
//! - [`embed`]: a node in your own event loop, without an async runtime. [`Wait`] lets plain threads use handles.
//! - [`proto`]: the sans-I/O protocol cores.
//!
//! # The methods of `Network`
//!
//! | purpose | methods |
//! |---|---|
//! | Start a node | [`new`](driver::NetworkOn::new), or [`builder`](driver::NetworkOn::builder) and its [settings](driver::NetworkBuilder) |
//! | Use it | [`streams`](driver::Network::streams), [`functions`](driver::Network::functions), [`groups`](driver::Network::groups) |
//! | Find and admit peers | [`discovery`](driver::Network::discovery), [`admission`](driver::Network::admission) |
//! | Identify it | [`local`](driver::Network::local), [`network_id`](driver::Network::network_id) |
//! | Check it | [`online`](driver::Network::online), [`readiness`](driver::Network::readiness), [`reachability`](driver::Network::reachability), [`why`](driver::Network::why), [`inspect`](driver::Network::inspect) |
//! | Stop it | [`shutdown`](driver::Network::shutdown), [`retire`](driver::Network::retire), [`closed`](driver::Network::closed) |
//!
//! [`driver::Network`] has all of them, and is the type to take in code that works on any runtime.
//!
//! # Feature flags
//!
//! | feature | adds |
//! |---|---|
//! | `tokio` (default) | [`Network`], and [`stop_signal`], which waits for Ctrl-C or SIGTERM |
//! | `smol` | `smol::Network`; may be combined with `tokio` |
//! | `json` | `json`: access from a shell and from other languages |
//! | `prometheus` | an HTTP endpoint for metrics |
//! | `otel` | OpenTelemetry trace propagation |
//! | `dht` | discovery through the Mainline DHT |
//! | `upnp` | port mapping by UPnP |
//! | `tdx`, `libtdx-attest` | Intel TDX attestation, optionally through Intel's library |
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

#[doc(hidden)]
pub mod __private;
mod collection_traits;
mod function_traits;
#[cfg(any(doc, doctest))]
pub mod manual;
pub mod prelude;
mod stream_traits;
#[cfg(feature = "tdx")]
#[doc(hidden)]
pub mod tee;
mod watched_file;

/// The runtime-neutral driver: the handle of a node, and its runtime, transport and storage.
pub mod driver {
    #[doc(no_inline)]
    pub use mosaik_driver::{
        Config, Error, Launch, Network, NetworkBuilder, NetworkOn, Runtime, Transport, book, quic,
        runtime, start, storage, transport,
    };
}
/// The protocol cores without I/O.
pub use mosaik_proto as proto;

#[cfg(feature = "json")]
#[doc(inline)]
pub use mosaik_json as json;

pub use bytes::{Bytes, BytesMut};
pub use collection_traits::{CollectionReader, CollectionWriter, ReaderOf, WriterOf};
pub use function_traits::{CallerOf, FunctionCaller, FunctionHandler, HandlerOf};
pub use futures;
pub use mosaik_collections::CollectionConfig;
pub use mosaik_driver::backup;
#[cfg(feature = "dht")]
pub use mosaik_driver::book::Dht;
#[doc(inline)]
pub use mosaik_driver::embed::{self, Wait};
pub use mosaik_driver::functions::{CallContext, Function, FunctionId};
pub use mosaik_driver::groups::{
    Call,
    Consistency::{self, Strong, Weak},
    Group, GroupKey,
};
/// The version of OpenTelemetry's API whose spans items, calls and commands carry.
#[cfg(feature = "otel")]
pub use mosaik_driver::opentelemetry;
pub use mosaik_driver::{
    Cbor, CodecError, Datum,
    inspect::{self, Inspection},
};
#[cfg(feature = "tokio")]
pub use mosaik_driver_tokio::{Network, NetworkBuilder, stop_signal};
pub use mosaik_proto::{
    crypto::{SecretKey, Signature},
    ids::{Digest, GroupId, NetworkId, PeerId, StoreId, StreamId, Tag, UniqueId},
    streams::Criteria,
    wire::CloseCode,
};
pub use stream_traits::{ConsumerOf, ProducerOf, StreamConsumer, StreamProducer, StreamWorker};
#[cfg(feature = "tdx")]
#[doc(inline)]
pub use tee::tdx;

/// Node configuration, reachability, diagnostics and errors.
pub mod network {
    pub use mosaik_driver::{
        Addresses, Admission, Config as NetworkConfig, Error, LocalNode, NotReady,
        quic::CongestionControl,
    };
    pub use mosaik_proto::{
        crypto::ParseSecretKeyError,
        links::{LimitsError, LinkLimits, SecretError, SecretWarning, Secrets},
        reach::{ParseRelayModeError, Reachability, RelayMode, Way},
        refusals::{By, Refusal},
        why::{Finding, Reason, Topic, What, Why},
    };

    #[doc(hidden)]
    pub use crate::CloseCode;
    #[cfg(feature = "tokio")]
    #[doc(hidden)]
    pub use crate::{Network, NetworkBuilder};
    #[cfg(feature = "tokio")]
    pub use mosaik_driver_tokio::Tokio;
}

/// Nodes on smol.
///
/// After `use mosaik::*`, refer to the `smol` crate as `::smol`.
///
/// ```no_run
/// use mosaik::smol::{Network, block_on};
///
/// block_on(async {
///     let network = Network::new("my-app").await?;
///     network.shutdown().await;
///     Ok::<_, mosaik::network::Error>(())
/// })
/// # .unwrap();
/// ```
#[cfg(feature = "smol")]
pub mod smol {
    pub use mosaik_driver_smol::{Executor, Network, NetworkBuilder, Smol, block_on};
}

/// Peer discovery: the catalog of known peers, its events, and the local node's entry.
pub mod discovery {
    pub use mosaik_driver::discovery::{
        Catalog, CatalogWatch, ConfigBuilder, ConfigError, Discovery, Error, Event, Events, Lagged,
        RecvError, SyncWith,
    };
    pub use mosaik_proto::discovery::{
        EndpointAddr, EntryError, InvalidLocation, Location, PeerEntry, PeerEntryVersion, PeerInfo,
        SignedPeerEntry,
    };

    /// The configuration of discovery.
    #[derive(Clone, Copy, Debug)]
    pub enum Config {}

    impl Config {
        /// A builder with the default configuration.
        #[must_use]
        pub fn builder() -> ConfigBuilder {
            ConfigBuilder::default()
        }
    }
}

/// Typed pub/sub streams and job queues.
pub mod streams {
    pub use mosaik_driver::streams::*;

    pub use crate::stream_traits::{
        ConsumerDef, ConsumerOf, ProducerDef, ProducerOf, StreamConsumer, StreamProducer,
        StreamWorker,
    };
    pub use consumer::Consumer;
    pub use producer::Producer;
    pub use worker::{Job, JobExpired, Worker};
}

/// Typed RPC, addressed by function name and load balanced across the nodes that serve it.
///
/// ```no_run
/// use mosaik::prelude::*;
///
/// function!(pub Double = u64 -> u64, "double");
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let (server, client) = (Network::new("my-app").await?, Network::new("my-app").await?);
/// let handler = Double::handler(&server, |n, _| async move { Ok(2 * n) })?;
/// assert_eq!(Double::caller(&client).call(21).await?, 42);
/// # drop(handler);
/// # Ok(())
/// # }
/// ```
pub mod functions {
    pub use mosaik_driver::functions::*;

    pub use crate::function_traits::{CallerOf, FunctionCaller, FunctionHandler, HandlerOf};
}

/// Raft groups that replicate your own state machine.
///
/// ```no_run
/// use mosaik::{groups::{ApplyContext, LogReplaySync, StateMachine}, prelude::*};
///
/// #[derive(Default)]
/// struct Counter(i64);
///
/// impl StateMachine for Counter {
///     type Command = i64;
///     type Query = ();
///     type QueryResult = i64;
///     type StateSync = LogReplaySync<Self>;
///
///     fn signature(&self) -> UniqueId {
///         id!("counter")
///     }
///     fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
///         self.0 = self.0.wrapping_add(by);
///     }
///     fn query(&self, (): ()) -> i64 {
///         self.0
///     }
///     fn state_sync(&self) -> Self::StateSync {
///         LogReplaySync::default()
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let network = Network::new("my-app").await?;
/// let key = GroupKey::from_secret("the counter of my app");
/// let group = network.groups().with_key(key).with_state_machine(Counter::default()).join();
/// group.when().online().await;
/// group.execute(42).await?;
/// assert_eq!(group.query((), Consistency::Strong).await?, 42);
/// # Ok(())
/// # }
/// ```
pub mod groups {
    pub use mosaik_driver::groups::*;
}

/// Replicated collections, with the same content on all nodes that open them under the same name.
///
/// ```no_run
/// use mosaik::prelude::*;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let network = Network::new("my-app").await?;
/// let scores = Map::<String, u64>::new(&network, "scores");
/// scores.when().online().await;
/// scores.insert("alice".into(), 100).await?;
/// assert_eq!(scores.get("alice"), Some(100));
/// # Ok(())
/// # }
/// ```
pub mod collections {
    pub use mosaik_collections::*;

    pub use crate::collection_traits::{CollectionReader, CollectionWriter, ReaderOf, WriterOf};
}

/// Signed credentials that authorize peers, and the validators that verify them.
pub mod tickets {
    pub use mosaik_proto::{
        ids::TicketClass,
        tickets::{
            Expiration, InvalidTicket, Refusal, Ticket, TicketValidator, Verdict, Weakness, Zone,
        },
    };
    #[cfg(feature = "tdx")]
    pub use mosaik_tee::tdx::Tdx;
    pub use mosaik_tickets::*;

    pub use crate::watched_file::{FileError, WatchedFile};

    /// The signed duration type that [`Expiration::after`] takes.
    pub use chrono::Duration as ChronoDuration;
    #[doc(hidden)]
    pub use chrono::Duration;
}

/// Helpers for conversions and formatting.
pub mod primitives {
    pub use bytes;
    pub use mosaik_driver::{OneOrMany as IntoIterOrSingle, Variant};
    pub use mosaik_proto::{
        Abbreviated, FmtItem, FmtIter, PlainFmt, Pretty, PrettyFmtExt, Redacted, RedactedFmtExt,
        Short, ShortFmt, ShortFmtExt,
    };

    #[doc(hidden)]
    pub use crate::{Bytes, BytesMut, Datum, Digest, Tag, UniqueId};
}

/// The declaration macros.
pub mod declare {
    pub use crate::{collection, function, stream};
}

/// Computes the [`UniqueId`] of a string literal at compile time.
///
/// Equivalent to `UniqueId::from(text)`: exactly 64 hex digits are parsed as the id, and any other
/// text is hashed.
///
/// ```
/// use mosaik::{StreamId, id};
///
/// const TICKS: StreamId = id!("ticks");
/// assert_eq!(TICKS, StreamId::from("ticks"));
/// ```
#[macro_export]
macro_rules! id {
    ($($t:tt)*) => {
        $crate::__private::__unique_id_impl!(@$crate; $($t)*)
    };
}

/// Alias of [`id!`].
///
/// ```
/// assert_eq!(mosaik::id!("ticks"), mosaik::unique_id!("ticks"));
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! unique_id {
    ($($t:tt)*) => {
        $crate::__private::__unique_id_impl!(@$crate; $($t)*)
    };
}

/// Declares a stream once, for the nodes that produce it and for those that consume it.
///
/// ```text
/// stream!( attributes visibility [producer | consumer] Name = Datum [, id] [, key: value]* );
/// ```
///
/// Defines a type `Name` that implements [`StreamProducer`], [`StreamConsumer`] and [`StreamWorker`].
/// With `producer` or `consumer` before the name, it implements only that side. The name may have
/// generics and a where-clause.
///
/// ```
/// use mosaik::prelude::*;
///
/// stream!(
///     /// One number a second.
///     pub Ticks = u64, "ticks",
///     producer require: |peer| peer.has_tag("clock"),
///     max_consumers: 100,
/// );
///
/// async fn copy(from: &Network, to: &Network) {
///     let ticks: ConsumerOf<Ticks> = Ticks::consumer(from);
///     let mut out: ProducerOf<Ticks> = Ticks::online_producer(to).await;
///     # let _ = (ticks, &mut out);
///     // …
/// }
/// ```
///
/// - **Id.** A string literal is hashed at compile time, as by [`id!`]. Any other expression
///   must be `Into<StreamId>`. Without an id, the stream is identified by its item type.
/// - **Keys.** Each key configures the builder, in order, and may be repeated.
///   Values are evaluated each time the stream is opened.
///
/// | key | without prefix | `producer key` | `consumer key` |
/// |---|---|---|---|
/// | `require`, `require_ticket` | each side requires it of the other | producers must satisfy it | consumers must satisfy it |
/// | `online_when` | both | the producer | the consumer |
/// | `max_consumers`, `buffer_size`, `disconnect_lagging`, `kind` | the producer | the producer | – |
/// | `criteria`, `backoff`, `replay` | the consumer | – | the consumer |
///
/// A declaration for one side ignores the other side's keys. If that drops a requirement, such as
/// `producer require` in a `producer` declaration, it does not compile.
///
/// ```
/// use mosaik::prelude::*;
///
/// // Consumers only; they are online while connected to at least two producers.
/// stream!(pub consumer Quotes = String, "quotes", online_when: |c| c.minimum_of(2));
///
/// // A lossy stream: the producer never waits, and late subscribers start with the last item.
/// use mosaik::streams::{Replay, StreamKind};
/// stream!(pub Pictures = Vec<u8>, "pictures", kind: StreamKind::Lossy, replay: Replay::Last(1));
///
/// // A family of streams, one for each datum type.
/// stream!(pub Latest<T: mosaik::Datum> = T);
/// ```
#[macro_export]
macro_rules! stream {
    ($($t:tt)*) => {
        $crate::__private::__stream_impl! { @$crate; $($t)* }
    };
}

/// Declares a function once, for the nodes that serve it and for those that call it.
///
/// ```text
/// function!( attributes visibility [handler | caller] Name = Request -> Result [, id] [, key: value]* );
/// ```
///
/// Defines a type `Name` that implements [`FunctionHandler`] and [`FunctionCaller`]. With `handler`
/// or `caller` before the name, it implements only that side. A return type of `Result<T, E>` makes
/// `E` the application error. Without an id, the function is identified by its types.
///
/// ```
/// use mosaik::prelude::*;
///
/// function!(
///     /// The price of an order.
///     pub Price = Vec<u32> -> Result<u64, String>, "price",
///     timeout: std::time::Duration::from_secs(5),
///     max_concurrent: 100,
/// );
///
/// async fn ask(network: &Network) -> Option<u64> {
///     let price: CallerOf<Price> = Price::online_caller(network).await;
///     price.call(vec![3, 4]).await.ok()
/// }
/// ```
///
/// | key | without prefix | `handler key` | `caller key` |
/// |---|---|---|---|
/// | `require`, `require_ticket` | each side requires it of the other | handlers must satisfy it | callers must satisfy it |
/// | `timeout`, `online_when` | the caller | – | the caller |
/// | `own`, `idempotent` | the caller | – | the caller |
/// | `max_concurrent`, `keyed_timeout` | the handler | the handler | – |
///
/// A declaration for one side ignores the other side's keys. If that drops a requirement, such as
/// `handler require` in a `handler` declaration, it does not compile.
#[macro_export]
macro_rules! function {
    ($($t:tt)*) => {
        $crate::__private::__function_impl! { @$crate; $($t)* }
    };
}

/// Declares a collection once, for the nodes that read it and for those that write it.
///
/// ```text
/// collection!( attributes visibility [reader | writer] Name = Collection, id [, key: value]* );
/// ```
///
/// | key | value | see |
/// |---|---|---|
/// | `require_ticket` | a validator; may be repeated | [`CollectionConfig::require_ticket`] |
/// | `founders` | a number, or peer ids | [`CollectionConfig::with_founders`] |
/// | `non_voting` | a `bool` | [`CollectionConfig::non_voting`] |
/// | `renamed_type` | `Type = "FormerName"` | [`CollectionConfig::with_renamed_type`] |
/// | `name` | a string; defaults to the id if that is a string | [`CollectionConfig::with_name`] |
///
/// Defines a type `Name` that implements [`CollectionReader`] and [`CollectionWriter`]. With `reader`
/// or `writer` before the name, only that side is public, and the other side's functions are
/// `pub(crate)`.
///
/// ```
/// use mosaik::prelude::*;
///
/// collection!(
///     /// Points of each player.
///     pub Scores = Map<String, u64>, "scores"
/// );
///
/// async fn best(network: &Network) -> Option<(String, u64)> {
///     let scores: ReaderOf<Scores> = Scores::online_reader(network).await;
///     scores.iter().max_by_key(|(_, points)| *points)
/// }
/// ```
#[macro_export]
macro_rules! collection {
    ($($t:tt)*) => {
        $crate::__private::__collection_impl! { @$crate; $($t)* }
    };
}
