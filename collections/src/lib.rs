//! Replicated collections: maps, sets, vectors, cells, counters, queues, logs and locks that have
//! the same content on every node that opens them under the same name.
//!
//! Each collection is a Raft group (see [`mosaik_driver::groups`]). A write that returned `Ok` is
//! committed, and all members apply all writes in the same order. Reads use the local replica and
//! may be stale; a read after [`sync`](Map::sync) is linearizable. `docs/reference/guarantees.md`
//! states the conditions for durability.
//!
//! A *writer* changes the collection and votes, unless it is
//! [non-voting](CollectionConfig::non_voting). A *reader* replicates the collection, never votes
//! and cannot write. [`Admin`] changes the membership.
//!
//! [`WriteFuture`] describes the order, cancellation and failure of writes. [`WriteBatch`] loads
//! data, [`best_effort`] makes a write that may be lost, and [`with_deadline`] one that expires.
//!
//! The types in [`eventual`] need no leader and no quorum, and merge concurrent writes.
//!
//! # Types that change
//!
//! `docs/guides/changing-types.md` lists the compatible changes. A node opens one version of a
//! standalone collection's types at a time, so a second one waits until the first is dropped. A
//! standalone collection whose types a peer has refused stays unavailable until it is opened again.
//! For data without a recorded schema, appended enum variants are recognized for up to 128 earlier
//! versions of the types.
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod any_map;
mod batch;
mod by_key;
mod catalog;
mod cell;
mod change;
mod common_methods;
mod common_reads;
mod config;
mod content;
mod counter;
mod definition;
mod delete;
mod error;
pub mod eventual;
mod feed;
mod handle;
mod held;
#[doc(hidden)]
pub mod internal;
mod key;
mod key_index;
mod key_order;
mod loading;
mod lock;
mod log;
mod map;
mod once;
mod open;
mod origin;
mod outcome;
mod prefix;
mod priority_order;
mod priority_queue;
mod pruning;
mod queue;
mod raw_map;
mod reader_errors;
mod reads;
mod refusal;
mod replica;
mod request_ids;
mod selection;
mod set;
mod store;
mod store_binding;
mod store_handles;
mod store_machine;
mod store_reader;
mod store_transaction;
mod store_typed;
mod store_waiters;
mod subscriptions;
mod transaction;
mod types;
mod undecodable;
mod vec;
mod versioned;
mod when;
mod write;
mod write_batch;

pub use mosaik_driver::groups::{Admin, OperatorError, RetireError, SyncError};
pub use mosaik_proto::ids::StoreId;

pub use self::{
    cell::{Cell, CellReader, CellWriter},
    change::{Change, Changes},
    config::{CollectionConfig, SyncConfig},
    counter::{Counter, CounterReader, CounterWriter},
    definition::{CollectionDef, CollectionFromDef, ReaderDef, WriterDef},
    delete::DeleteError,
    error::Error,
    key::{Key, OrderedKey, Value},
    lock::{Lock, LockGuard, LockReader, LockWriter},
    log::{Log, LogEntries, LogError, LogReader, LogWriter},
    map::{Map, MapReader, MapWriter},
    once::{Once, OnceReader, OnceWriter},
    open::OpenError,
    outcome::{Exchange, Taken, Version},
    prefix::HasPrefix,
    priority_queue::{
        BoundedPriorityQueue, PriorityQueue, PriorityQueueReader, PriorityQueueWriter,
        UnboundedPriorityQueue,
    },
    queue::{
        DeadLetter, Job, JobFailure, JobId, JobInfo, JobState, NewJob, Queue, QueueReader,
        QueueStats, QueueWriter, Worker,
    },
    set::{Set, SetReader, SetWriter},
    store::{Store, StoreReader, StoreWriter},
    store_transaction::{Keyed, StoreTransaction, Transactional},
    transaction::{Condition, Step, Transaction},
    undecodable::{ReadError, Undecodable},
    vec::{Vec, VecReader, VecWriter},
    versioned::{VersionError, Versioned},
    when::When,
    write::WriteFuture,
    write_batch::{BatchError, IntoBatchFailure, WriteBatch, best_effort},
};
pub(crate) use self::{
    feed::{Feed, FeedEvent},
    lock::client::ClientClaim,
    selection::KeySelection,
    store_transaction::Encoded,
    subscriptions::Ticks,
};
pub use mosaik_driver::groups::{WithDeadline, with_deadline};
