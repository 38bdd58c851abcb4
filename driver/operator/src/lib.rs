//! The commands that operate on a node or its data directory, for the `mosaik` CLI, remote
//! administration and the simulator. Programs have no use for this crate, and it has no stable API.
//!
//! A command reaches a running node through `connection`, and otherwise works on the files. It
//! takes time, entropy and confirmations from a `Console`, and prints to it. File access blocks
//! the task that runs the command, unless it runs in the node for a `remote` administrator.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod backups;
mod blocked_nodes;
mod compaction;
mod connection;
mod console;
mod deletion;
mod failure;
mod forgetting;
mod format;
#[doc(hidden)]
pub mod internal;
mod listing;
mod membership;
mod missing_groups;
mod output;
mod recovery;
mod redundancy;
mod remote;
mod safety_copy;
mod select;
mod session;
mod target;
