//! The untyped replicas of eventual collections, which `mosaik-collections` wraps in typed
//! handles. Not a stable API.
//!
//! ```text
//!   handles                        event loop                       store thread
//!   ───────                        ──────────                       ────────────
//!   write ──► write queue ──► Input::Write ─► core ─► Persist ────► append, fsync
//!                  ▲                           │                         │
//!   read ◄─ view ◄─┼── once per round ◄─ content, changes                │
//!                  └──────────────────── outcomes ◄──────── synced ◄─────┘
//! ```
//!
//! | module | job |
//! |---|---|
//! | `write_queue`, `pending_write` | batch this node's writes, and complete their futures |
//! | `store`, `store_dir` | keep records and snapshots in a [`Wal`](crate::storage::Wal) |
//! | `member` | holds the state that a collection's handles share with the event loop |
//! | `replica` | the handle: reads, conditions and watches |
//! | `conflicts` | reports keys that accumulate concurrent values |
//! | `registry` | lists and advertises the collections that this node has open |
//! | `loop_handler` | moves inputs and reports between the members and the protocol core |

mod conflicts;
pub(crate) mod loop_handler;
mod member;
mod metrics;
mod pending_write;
pub(crate) mod registry;
mod replica;
mod store;
mod store_dir;
mod write_queue;

pub use self::{
    member::View,
    pending_write::PendingWrite,
    registry::{Options, Registry},
    replica::{Observer, Replica, Update, Watch},
    write_queue::Failure,
};
