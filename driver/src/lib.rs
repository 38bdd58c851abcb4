//! The runtime-neutral half of mosaik: one event loop, one QUIC transport, all handles.
//!
//! A driver crate adds a runtime: [`runtime::Runtime`] (a clock, a timer, a spawn) and the
//! constructors. This crate names no runtime, nor its channels; it uses one through that trait and
//! [`transport`] only. Decisions of the protocols are in `mosaik-proto`: the loop feeds events to a
//! [`Node`](mosaik_proto::node::Node) and carries out its actions.
//!
//! # Reading order
//!
//! 1. [`runtime`] and [`transport`]: the two seams to the outside; [`quic`], the transport we ship.
//! 2. `event_loop`: its turns; `event_loop/execute.rs`, where actions become calls; `links`, the pumps.
//! 3. [`streams`], [`groups`], [`discovery`] and `network`: what applications hold, each feature with what
//!    it shares with the loop; `sync`, the primitives between them.
//! 4. `background`: where all that blocks is done. [`book`]: how nodes of one host find each other. [`storage`]: what groups keep on disk. `home`: the
//!    data directory of a node. [`backup`]: saving and restoring it.
#![forbid(unsafe_code)]

mod background;
pub mod backup;
pub mod book;
mod buffers;
mod clock;
#[cfg(feature = "conformance")]
pub mod conformance;
mod datum;
pub mod discovery;
mod event_loop;
pub mod functions;
mod gateway;
pub mod groups;
mod guard;
mod home;
pub mod inspect;
mod links;
mod metrics;
mod network;
mod one_or_many;
#[cfg(feature = "prometheus")]
mod prometheus;
pub mod quic;
mod reach;
pub mod runtime;
mod shared;
pub mod storage;
pub mod streams;
mod switch;
mod sync;
mod trace;
pub mod transport;
mod zones;

pub use self::{
    datum::{Cbor, Datum},
    event_loop::start,
    network::{
        LocalNode, Network,
        admission::Admission,
        builder::{Addresses, Launch, NetworkBuilder, NetworkOn},
        config::Config,
        error::Error,
    },
    one_or_many::{OneOrMany, Variant},
};

pub use mosaik_proto::tickets;
#[cfg(feature = "otel")]
pub use opentelemetry;
