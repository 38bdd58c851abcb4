//! Collections that many nodes share: like those of the standard library, but all members of a network that
//! open one under the same name have the same content.
//!
//! Each collection is a group (see [`mosaik_driver::groups`]): a write that returned is in force for ever, all
//! members see all writes in one order, and a member that was away catches up. Reads are local, at once, and
//! may be a moment old; [`When::reaches`] waits for what another node wrote.
//!
//! A *writer* changes the collection and keeps it alive: its word counts for what is in force. A *reader*
//! copies it, never votes and cannot write.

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
mod priority_queue;
mod replica;
mod set;
mod shelves;
mod store;
mod transaction;
mod vec;
mod when;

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
    handle::WriteFuture,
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
    vec::{Vec, VecReader, VecWriter},
    when::When,
};
