//! Collections that many nodes share: like those of the standard library, but all members of a network that
//! open one under the same name have the same content.
//!
//! Each collection is a group (see [`mosaik_driver::groups`]): a write that returned `Ok` is committed, all
//! members see all writes in one order, and a member that was away catches up. Reads are local and may be stale;
//! a read after [`sync`](Map::sync) is linearizable. `docs/guarantees.md` states the conditions for durability.
//!
//! A *writer* changes the collection and votes, unless it is [non-voting](CollectionConfig::non_voting). A
//! *reader* replicates it, never votes and cannot write. [`Admin`] changes the membership.

mod binding;
mod catalog;
mod cell;
mod change;
mod config;
mod content;
mod counter;
mod definition;
mod error;
mod handle;
mod key;
mod map;
mod once;
mod opened;
mod outcome;
mod part;
mod priority_queue;
mod replica;
mod set;
mod shelves;
mod store;
mod transaction;
mod types;
mod undecodable;
mod vec;
mod versioned;
mod when;
mod write;

pub use mosaik_driver::groups::{Admin, RetireError, SyncError};
pub use mosaik_proto::ids::StoreId;

#[doc(hidden)]
pub use self::store::Encoded;
pub use self::{
    cell::{Cell, CellReader, CellWriter},
    change::{Change, Changes},
    config::{CollectionConfig, SyncConfig},
    counter::{Counter, CounterReader, CounterWriter},
    definition::{CollectionDef, CollectionFromDef, ReaderDef, WriterDef},
    error::Error,
    key::{Key, OrderedKey, Value},
    map::{Map, MapReader, MapWriter},
    once::{Once, OnceReader, OnceWriter},
    outcome::{Exchange, Taken, Version},
    priority_queue::{
        BoundedPriorityQueue, PriorityQueue, PriorityQueueReader, PriorityQueueWriter,
        UnboundedPriorityQueue,
    },
    set::{Set, SetReader, SetWriter},
    store::{Keyed, Store, StoreReader, StoreTransaction, StoreWriter, Transactional},
    transaction::{Condition, Step, Transaction},
    undecodable::{ReadError, Undecodable},
    vec::{Vec, VecReader, VecWriter},
    versioned::{VersionError, Versioned},
    when::When,
    write::WriteFuture,
};
