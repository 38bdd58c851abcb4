//! Durable storage for a Raft member: its log, hard state (term and vote), snapshot and replica id.
//!
//! These are the items of [`mosaik_storage`], whose documentation explains how they work.

#[cfg(feature = "conformance")]
pub(crate) mod store_factory;

#[doc(hidden)]
pub use mosaik_storage::internal::Freed;
#[doc(inline)]
pub use mosaik_storage::{
    Busy, Copied, Damage, InMemoryLogStore, Loaded, LogReader, LogStore, Report, SnapshotReader,
    StoreError, StoreThread, Task, Wal, disk,
};
