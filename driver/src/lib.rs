//! The runtime-neutral part of mosaik: the event loop, the QUIC transport and all handles.
//!
//! An adapter crate adds constructors and implements [`runtime::Runtime`] (a clock, a timer and
//! spawning). This crate depends on no async runtime, and uses one only through that trait and
//! [`transport`]. Protocol decisions are made in `mosaik-proto`: the event loop feeds events to a
//! [`NodeCore`](mosaik_proto::node::NodeCore) and executes its actions.
//!
//! # Source layout
//!
//! Each module imports only modules that are listed above it.
//!
//! | module | contents |
//! |---|---|
//! | `sync` | queues and notifications between handles and the event loop |
//! | [`runtime`] | the interface to an async runtime, and its clocks |
//! | `journal` | the recent changes of a collection, for its watchers |
//! | `datum` | serialization of the application's types |
//! | `telemetry` | metrics, the Prometheus exporter and distributed tracing |
//! | [`storage`] | the public items of `mosaik-storage`: the write-ahead log and snapshot files |
//! | `shared` | the state that a node's handles share: peer catalog, zones, data directory |
//! | [`transport`] | the interface to a transport, I/O tasks, NAT traversal and port mapping |
//! | [`quic`] | the two QUIC transports: `direct` (the default) and `tasks` |
//! | [`discovery`], [`streams`], [`functions`], [`groups`] | the handles of each feature |
//! | `eventual` | the untyped replicas of eventual collections |
//! | `bootstrap` | finding the first peers: address books ([`book`]), DNS seeds and the DHT |
//! | `network` | [`Network`], its builder, and [`inspect`] |
//! | [`backup`] | backup and restore |
//! | `event_loop` | the task that drives the node; `event_loop/execute.rs` executes its actions |
//! | [`embed`] | the runtime and socket for programs with their own loop |
//! | `conformance` | the test suite for runtimes and transports |
//!
//! There are two exceptions: a hidden method of `Transport` returns the sockets of the default QUIC
//! transport, and `quic` re-exports the function that starts a node on it.
#![deny(unsafe_code)]

pub mod backup;
mod bootstrap;
#[cfg(feature = "conformance")]
pub mod conformance;
mod data_dir;
mod datum;
pub mod discovery;
pub mod embed;
mod event_loop;
#[doc(hidden)]
pub mod eventual;
pub mod functions;
pub mod groups;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod journal;
mod network;
mod panic_scope;
pub mod quic;
mod repair;
pub mod runtime;
mod shared;
pub mod storage;
pub mod streams;
mod sync;
mod telemetry;
pub mod transport;

pub use self::{
    datum::{Cbor, Datum},
    event_loop::start,
    network::{
        LocalNode, Network,
        admission::Admission,
        builder::{Addresses, Launch, NetworkBuilder, NetworkOn},
        config::Config,
        error::Error,
        readiness::NotReady,
    },
    panic_scope::PanicScope,
    shared::one_or_many::{OneOrMany, Variant},
};

#[doc(hidden)]
pub use self::sync::budget::Budget;

#[doc(inline)]
pub use self::{bootstrap::address_book as book, network::inspect};

pub use mosaik_proto::tickets;
#[cfg(feature = "otel")]
pub use opentelemetry;
