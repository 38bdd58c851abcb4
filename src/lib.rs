//! mosaik: a runtime for self-organizing, leaderless distributed systems.
//!
//! A node starts with a network name and perhaps one known peer. From then on nodes discover each
//! other and stream typed data, over QUIC, admitted by their keys and tickets.
//!
//! ```
//! use mosaik::*;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct SensorReading {
//!     temp: f64,
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let network_id = NetworkId::from("my-app");
//! let n0 = Network::new(network_id).await?;
//! let n1 = Network::new(network_id).await?;
//! n1.discovery().dial(n0.local().addr()).await; // or wait until they find each other
//!
//! let producer = n0.streams().produce::<SensorReading>();
//! let mut consumer = n1.streams().consume::<SensorReading>();
//! producer.when().subscribed().minimum_of(1).await;
//! producer.send(SensorReading { temp: 21.5 }).await?;
//! assert_eq!(consumer.next().await.unwrap().temp, 21.5);
//! # Ok(())
//! # }
//! ```
//!
//! # Where things are
//!
//! - [`Network`]: a running node, on tokio (feature `tokio`, on by default). Its methods are those
//!   of [`driver::Network`], which is also what functions for nodes of any runtime take.
//! - `smol::Network`: the same on smol, with the feature `smol`. Both may be on; nodes of either
//!   kind speak the same protocol. Without `tokio` the root has no `Network`: a feature adds names
//!   and never changes what one means.
//! - [`discovery`]: finding peers, and our own entry. [`streams`]: typed data. [`functions`]: typed calls.
//!   [`groups`] and [`collections`]: what nodes agree on. [`tickets`]: credentials.
//! - [`declare`]: macros that declare streams, functions and collections once for all ends.
//! - [`proto`]: the protocol cores without I/O, for your own event loop or a simulator.

mod collection_traits;
mod function_traits;
mod stream_traits;
#[cfg(feature = "tdx")]
pub mod tee;

#[doc(hidden)]
pub use mosaik_macros::{__collection_impl, __function_impl, __stream_impl, __unique_id_impl};

/// The runtime-neutral driver: the event loop, the transport, the handles.
pub use mosaik_driver as driver;
/// The protocol cores without I/O.
pub use mosaik_proto as proto;

pub use bytes::{Bytes, BytesMut};
pub use collection_traits::{CollectionReader, CollectionWriter, ReaderOf, WriterOf};
pub use function_traits::{CallerOf, FunctionCaller, FunctionHandler, HandlerOf};
pub use futures;
pub use mosaik_collections::CollectionConfig;
pub use mosaik_driver::backup;
#[cfg(feature = "dht")]
pub use mosaik_driver::book::Dht;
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
    Cbor, Datum,
    inspect::{self, Inspection},
};
#[cfg(feature = "tokio")]
pub use mosaik_driver_tokio::{Network, NetworkBuilder};
pub use mosaik_proto::{
    crypto::{SecretKey, Signature},
    ids::{Digest, GroupId, NetworkId, PeerId, StoreId, StreamId, Tag, UniqueId},
    streams::Criteria,
    wire::CloseCode,
};
pub use stream_traits::{ConsumerOf, ProducerOf, StreamConsumer, StreamProducer, StreamWorker};
#[cfg(feature = "tdx")]
pub use tee::tdx;

/// Nodes: their configuration and what can go wrong with it.
pub mod network {
    pub use mosaik_driver::{Addresses, Admission, Config as NetworkConfig, Error, LocalNode};
    pub use mosaik_proto::{
        crypto::ParseSecretKeyError,
        links::{LimitsError, LinkLimits},
        reach::{ParseRelayModeError, Reachability, RelayMode, Way},
        refusals::{By, Refusal},
        why::{Finding, Reason, Topic, What, Why},
        wire::CloseCode,
    };

    #[cfg(feature = "tokio")]
    pub use crate::{Network, NetworkBuilder};
    #[cfg(feature = "tokio")]
    pub use mosaik_driver_tokio::Tokio;
}

/// Nodes on smol.
///
/// A program that has `use mosaik::*` and uses the crate `smol` too names that crate `::smol`.
///
/// ```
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

/// Discovery of peers: the catalog, its events, and our own entry.
pub mod discovery {
    pub use mosaik_driver::discovery::{
        Catalog, ConfigBuilder, ConfigError, Discovery, Error, Event, Events, Lagged, RecvError,
        SyncWith,
    };
    pub use mosaik_proto::discovery::{
        EndpointAddr, EntryError, PeerEntry, PeerEntryVersion, PeerInfo, SignedPeerEntry,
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

/// Typed data from producers to consumers.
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

/// Functions: typed calls to whoever serves them, without an address.
///
/// ```no_run
/// use mosaik::{declare::function, *};
///
/// function!(pub Double = u64 -> u64, "double");
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let (here, there) = (Network::new("my-app").await?, Network::new("my-app").await?);
/// let handler = Double::handler(&here, |n, _| async move { Ok(2 * n) })?;
/// assert_eq!(Double::caller(&there).call(21).await?, 42);
/// # drop(handler);
/// # Ok(())
/// # }
/// ```
pub mod functions {
    pub use mosaik_driver::functions::*;

    pub use crate::function_traits::{
        CallerOf, FunctionCaller, FunctionHandler, HandlerOf, id_of_types,
    };
}

/// Groups: members that agree on one order of commands (Raft).
///
/// ```
/// use mosaik::{groups::{ApplyContext, LogReplaySync, StateMachine}, *};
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
/// # if false { // a doc test must not join other processes on this host
/// group.when().online().await;
/// group.execute(42).await?;
/// assert_eq!(group.query((), Strong).await?, 42);
/// # }
/// # Ok(())
/// # }
/// ```
pub mod groups {
    pub use mosaik_driver::groups::*;
}

/// Collections that many nodes share: like those of the standard library, with the same content on all nodes that
/// open one under the same name.
///
/// ```no_run
/// use mosaik::{collections::Map, *};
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

/// Credentials in a peer's entry, and the validators that judge them.
pub mod tickets {
    pub use mosaik_proto::{
        ids::TicketClass,
        tickets::{
            Expiration, InvalidTicket, Refusal, Ticket, TicketValidator, Verdict, Zone, judge_all,
            validate_all,
        },
    };
    #[cfg(feature = "tdx")]
    pub use mosaik_tee::tdx::Tdx;
    pub use mosaik_tickets::*;

    /// Signed durations, as [`Expiration::after`] takes them.
    pub use chrono::{Duration, Duration as ChronoDuration};
}

/// Ids, encodings, and ways to show them.
pub mod primitives {
    pub use bytes::{self, Bytes, BytesMut};
    pub use mosaik_driver::{Datum, OneOrMany as IntoIterOrSingle, Variant};
    pub use mosaik_proto::{
        Abbreviated, FmtItem, FmtIter, PlainFmt, Pretty, PrettyFmtExt, Redacted, RedactedFmtExt,
        Short, ShortFmt, ShortFmtExt,
        ids::{Digest, Tag, UniqueId},
    };
}

/// The declaration macros.
pub mod declare {
    pub use crate::{collection, function, stream};
}

#[doc(hidden)]
pub mod __private {
    pub use mosaik_driver::Network as NetworkHandle;
}

/// The [`UniqueId`] of a text, computed at compile time; the argument is one string literal.
///
/// The same as `UniqueId::from(text)`: exactly 64 hexadecimal digits are the id itself, any other
/// text is hashed. [`id!`] is a shorter name for it.
///
/// ```
/// use mosaik::{StreamId, unique_id};
///
/// const TICKS: StreamId = unique_id!("ticks");
/// assert_eq!(TICKS, StreamId::from("ticks"));
/// ```
#[macro_export]
macro_rules! unique_id {
    ($($t:tt)*) => {
        $crate::__unique_id_impl!(@$crate; $($t)*)
    };
}

/// Short for [`unique_id!`].
///
/// ```
/// assert_eq!(mosaik::id!("ticks"), mosaik::unique_id!("ticks"));
/// ```
#[macro_export]
macro_rules! id {
    ($($t:tt)*) => {
        $crate::__unique_id_impl!(@$crate; $($t)*)
    };
}

/// Declares a stream once, for the nodes that produce it and for those that consume it.
///
/// ```text
/// stream!( attributes visibility [producer | consumer] Name = Datum [, id] [, key: value]* );
/// ```
///
/// The result is a type `Name` that implements [`StreamProducer`], [`StreamConsumer`] and [`StreamWorker`], or only
/// those of the side named before it. The name may have generics and a where-clause.
///
/// ```
/// use mosaik::{declare::stream, *};
///
/// stream!(
///     /// One number a second.
///     pub Ticks = u64, "ticks",
///     producer require: |peer| peer.tags().contains(&"clock".into()),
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
/// - **Id.** A string literal is made an id at compile time, as by [`unique_id!`]; any other
///   expression is something that is `Into<StreamId>`. Without one, the datum type names the
///   stream.
/// - **Keys.** Each is a call on the builder, in order. Keys may repeat, values are evaluated at
///   each call of `producer` or `consumer`.
///
/// | key | without prefix | `producer key` | `consumer key` |
/// |---|---|---|---|
/// | `require`, `require_ticket` | each side demands it of the other | producers must satisfy it | consumers must satisfy it |
/// | `online_when` | both | the producer | the consumer |
/// | `max_consumers`, `buffer_size`, `disconnect_lagging`, `kind` | the producer | the producer | – |
/// | `criteria`, `backoff`, `replay` | the consumer | – | the consumer |
///
/// A declaration for one side ignores what is for the other.
///
/// ```
/// use mosaik::declare::stream;
///
/// // Only consumers, which are online while at least two producers are.
/// stream!(pub consumer Quotes = String, "quotes", online_when: |c| c.minimum_of(2));
///
/// // The latest pictures: nobody is waited for, and who joins late begins with the last one.
/// use mosaik::streams::{Replay, StreamKind};
/// stream!(pub Pictures = Vec<u8>, "pictures", kind: StreamKind::Lossy, replay: Replay::Last(1));
///
/// // A family of streams, one for each datum type.
/// stream!(pub Latest<T: mosaik::Datum> = T);
/// ```
#[macro_export]
macro_rules! stream {
    ($($t:tt)*) => {
        $crate::__stream_impl! { @$crate; $($t)* }
    };
}

/// Declares a function once, for the nodes that serve it and for those that call it.
///
/// ```text
/// function!( attributes visibility [handler | caller] Name = Request -> Result [, id] [, key: value]* );
/// ```
///
/// The result is a type `Name` that implements [`FunctionHandler`] and [`FunctionCaller`], or only the one named before it.
/// `Result<T, E>` gives the function an error of its own. Without an id the types name the function.
///
/// ```
/// use mosaik::{declare::function, *};
///
/// function!(
///     /// What an order costs.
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
/// | `require`, `require_ticket` | each side demands it of the other | handlers must satisfy it | callers must satisfy it |
/// | `timeout`, `online_when` | the caller | – | the caller |
/// | `own` | the caller | – | the caller |
/// | `max_concurrent`, `keyed_timeout` | the handler | the handler | – |
#[macro_export]
macro_rules! function {
    ($($t:tt)*) => {
        $crate::__function_impl! { @$crate; $($t)* }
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
/// The result is a type `Name` that implements [`CollectionReader`] and [`CollectionWriter`]. With `reader` or
/// `writer` before the name only that one is for other crates; the functions of the other are `pub(crate)`.
///
/// ```
/// use mosaik::{collections::Map, declare::collection, *};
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
        $crate::__collection_impl! { @$crate; $($t)* }
    };
}

/// Compiles and runs what `docs/write-your-own-driver.md` shows.
#[cfg(doctest)]
#[doc = include_str!("../docs/write-your-own-driver.md")]
#[derive(Debug)]
pub struct WriteYourOwnDriver;

/// The programs of `README.md` and of the manual compile; one of them is for smol.
#[cfg(all(doctest, feature = "tokio", feature = "smol"))]
mod manual {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[cfg(feature = "tdx")]
    #[doc = include_str!("../docs/attestation.md")]
    struct Attestation;
    #[doc = include_str!("../docs/changing-types.md")]
    struct ChangingTypes;
    #[doc = include_str!("../docs/collections.md")]
    struct Collections;
    #[doc = include_str!("../docs/functions.md")]
    struct Functions;
    #[doc = include_str!("../docs/reach.md")]
    struct Reach;
    #[doc = include_str!("../docs/running-a-node.md")]
    struct RunningANode;
    #[doc = include_str!("../docs/runtimes.md")]
    struct Runtimes;
    #[doc = include_str!("../docs/streams.md")]
    struct Streams;
    #[doc = include_str!("../docs/tickets.md")]
    struct Tickets;
}
