//! The runtime-neutral part of mosaik: the event loop, the QUIC transport and all handles.
//!
//! An adapter crate adds constructors and implements [`runtime::Runtime`] (a clock, a timer and
//! spawning). This crate depends on no async runtime, and uses one only through that trait and
//! [`transport`]. Protocol decisions are made in `mosaik-proto`: the event loop feeds events to a
//! [`NodeCore`](mosaik_proto::node::NodeCore) and executes its actions.
//!
//! # Source layout
//!
//! Each module imports only modules that are listed above it. `cargo xtask tidy` checks that against
//! this table.
//!
//! | module | contents |
//! |---|---|
//! | `panic_scope` | catching the panics that have a defined result |
//! | `sync` | queues and notifications between handles and the event loop |
//! | [`runtime`] | the interface to an async runtime, and its clocks |
//! | `journal` | the recent changes of a collection, for its watchers |
//! | `datum` | serialization of the application's types |
//! | `outlined` | keeping code for mosaik's own types out of applications' crates |
//! | `telemetry` | metrics, the Prometheus exporter and distributed tracing |
//! | [`storage`] | the public items of `mosaik-storage`: the write-ahead log and snapshot files |
//! | `repair` | finding and repairing damage in the stores of a running node |
//! | `data_dir` | the files around the stores: key, locks, labels, schemas and tombstones |
//! | [`backup`] | backup and restore of a data directory |
//! | `shared` | the state that a node's handles share: peer catalog and zones |
//! | [`transport`] | the interface to a transport, QUIC, NAT traversal and port mapping |
//! | [`discovery`] | the handle of the peer catalog |
//! | `bootstrap` | finding the first peers: address books ([`book`]), DNS seeds and the DHT |
//! | [`streams`] | producers, consumers and workers |
//! | [`functions`] | callers and handlers |
//! | [`groups`] | the members of Raft groups, and the control channel for operators |
//! | `eventual` | the untyped replicas of eventual collections |
//! | `network` | [`Network`], its builder, and [`inspect`] |
//! | `event_loop` | the task that drives the node; `event_loop/execute.rs` executes its actions |
//! | [`quic`] | the public items of `transport/quic`, and the start of a node on it |
//! | `conformance` | the test suite for runtimes and transports |
//! | [`embed`] | the runtime and socket for programs with their own loop |
//! | `internal` | what only the other mosaik crates use |
#![deny(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod backup;
mod bootstrap;
#[cfg(feature = "conformance")]
pub mod conformance;
mod data_dir;
mod datum;
pub mod discovery;
pub mod embed;
mod event_loop;
mod eventual;
pub mod functions;
pub mod groups;
#[doc(hidden)]
pub mod internal;
mod journal;
mod network;
mod outlined;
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
    datum::{Cbor, CodecError, Datum},
    event_loop::start,
    network::{
        LocalNode, Network, addresses::Addresses, admission::Admission, builder::NetworkBuilder,
        config::Config, error::Error, launch::Launch, network_on::NetworkOn, readiness::NotReady,
    },
    runtime::Runtime,
    shared::one_or_many::{OneOrMany, Variant},
    transport::Transport,
};

#[doc(inline)]
pub use self::network::inspect;

/// How a node finds its first peers: address books, seeds and the DHT.
pub mod book {
    /// The DHT implementation, re-exported so that applications can run a private DHT.
    #[cfg(feature = "dht")]
    pub use mainline;

    #[cfg(feature = "dht")]
    pub use crate::bootstrap::dht::Dht;
    pub use crate::bootstrap::{
        address_book::Books,
        seed::{Name, ParseSeedError, Seed, Seeds},
    };
}

pub use mosaik_proto::tickets;
#[cfg(feature = "otel")]
pub use opentelemetry;
