//! Model-based testing of replicated collections against the standard library's collections.
//!
//! # How it works
//!
//! Each [`Member`] is a real `mosaik-collections` handle on a node that is subject to faults.
//! Writers issue random writes, including invalid ones ([`write()`]), and watchers read every state
//! ([`watch()`]). Both report [`Event`]s to a [`History`]:
//!
//! ```text
//! write(member) ── Began: a command, sent after version 7 ──────► ┐
//!               ── Ended: committed as version 9, returned 5 ───► ├ History ── check ──► a valid order,
//! watch(member) ── Saw: version 9 contains 3 4 6 ───────────────► ┤                      or a failure
//! follow(member) ─ Saw: the same, rebuilt from the change feed ─► ┘
//! ```
//!
//! Each version corresponds to one command. [`History::check`] replays the commands in version
//! order on a sequential [`Model`], and compares every result and every observed state. A command
//! with an unknown outcome may have committed, so the check searches those commands for one that
//! explains each unclaimed version.
//!
//! This module is used by `level2::Collections` in virtual time and by [`soak`] with real
//! processes.

mod change_feed;
mod changes;
mod history;
mod leases;
mod member;
mod model;
mod operations;
mod random_writes;
pub mod soak;
mod transactions;
mod workload;
mod write_results;

pub use self::{
    change_feed::{Bookmark, follow},
    history::{Checked, End, Event, History},
    leases::{Leases, Settled},
    member::{Maps, Member},
    model::{CAPACITY, Kind, Model},
    operations::{Action, Answer, Check, Entry, Lease, Op},
    workload::{Site, watch, write},
};
