//! Durable storage for a Raft member: its log, hard state (term and vote), snapshot and replica id.
//!
//! These are the items of [`mosaik_storage`] that a program needs to choose or implement a [`LogStore`].
//! That crate's documentation explains how they work.

#[cfg(feature = "conformance")]
pub(crate) mod store_factory;

#[doc(hidden)]
pub use mosaik_storage::internal::Freed;
#[doc(inline)]
pub use mosaik_storage::{
    Copied, Damage, InMemoryLogStore, Loaded, LogReader, LogStore, SnapshotReader, StoreError, Wal,
};
pub(crate) use mosaik_storage::{Report, StoreThread, Task, disk};
