//! The sans-I/O protocol cores of mosaik: state machines that make every protocol decision.
//!
//! A [`node::NodeCore`] is one peer. Pass it [`node::Event`]s (a connection opened, bytes arrived, the
//! application produced items, time passed) and execute the [`node::Output`]s that it leaves in an
//! [`Outbox`]. It uses no sockets, clocks, entropy or threads, so the same events produce the same
//! actions on any runtime, in a simulator or in a fuzzer. The code that runs a node and performs
//! its I/O is called the *driver*.
//!
//! # Reading order
//!
//! 1. [`core`]: the interface of every state machine here ([`Core`], [`Outbox`]). [`time`] and
//!    [`rng`] make clocks and randomness explicit inputs, and [`limits`] names the cores' limits.
//! 2. [`ids`], [`crypto`], [`wire`]: identifiers, signatures and frames.
//! 3. [`links`]: one authenticated connection per pair of peers, with its handshake and channels.
//!    [`reach`]: NAT traversal and relays.
//! 4. [`discovery`]: gossip of signed peer records, and failure detection.
//! 5. [`tickets`]: credentials that control access to nodes, streams, functions and groups.
//! 6. [`streams`]: typed publish/subscribe with end-to-end backpressure.
//! 7. [`functions`]: remote procedure calls (RPC).
//! 8. [`raft`]: the consensus algorithm that replicates a log.
//! 9. [`groups`]: replicated state machines on top of Raft, with membership and snapshots.
//! 10. [`eventual`]: conflict-free collections (CRDTs), which need no leader.
//! 11. [`node`]: combines the cores. `node/route.rs` turns each core's actions into events for the
//!     others. Some cores also use each other's types and read-only views, such as the catalog.
//! 12. Optional parts: [`trace`] (distributed tracing), and [`inspect`] and [`why`] (diagnostics).
//!
//! The folder `safety` decides when a lock is lost, a deletion may proceed, and a node is redundant or ready.
//! The folders `books` and `gateway` schedule the built-in driver's peer lookups and port mappings.
//! The folder `support` has the small building blocks that several cores use.
//! The folder `collections` has the state machines of the built-in collections, which only the
//! built-in driver can host.
//!
//! To run or benchmark one core, read `docs/internals/cores.md` in the repository.
//! To run a node in a loop of your own, read `docs/internals/write-your-own-driver.md` and
//! `examples/custom_driver.rs` in the repository. To host a group in that loop, read
//! `docs/internals/hosting-groups.md` and `proto/examples/durable_group`.
#![no_std]
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods, clippy::disallowed_types)]

extern crate alloc;

mod admission;
mod authorization;
mod books;
#[doc(hidden)]
pub mod collections;
mod compaction;
#[doc(hidden)]
pub mod congestion;
pub mod core;
pub mod crypto;
pub mod discovery;
pub mod eventual;
pub mod functions;
mod gateway;
pub mod groups;
#[doc(hidden)]
#[cfg(feature = "host")]
pub mod host;
pub mod ids;
pub mod inspect;
#[doc(hidden)]
pub mod internal;
pub mod limits;
pub mod links;
#[doc(hidden)]
pub mod mutant;
pub mod node;
mod preference;
pub mod raft;
pub mod reach;
pub mod rng;
mod safety;
mod schema;
pub mod streams;
mod support;
mod tcp;
pub mod tickets;
pub mod time;
pub mod trace;
pub mod why;
pub mod wire;

pub use self::{
    core::{Core, CoreId, Outbox},
    ids::{Digest, NetworkId, PeerId, UniqueId},
    support::{
        fmt::{
            Abbreviated, FmtItem, FmtIter, PlainFmt, Pretty, PrettyFmtExt, Redacted,
            RedactedFmtExt, Short, ShortFmt, ShortFmtExt,
        },
        refusals,
        resources::Resources,
    },
};
