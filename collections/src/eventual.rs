//! Eventual collections (CRDTs): every member writes without a leader, also offline or in a
//! partition, and members that have seen the same writes have the same content.
//!
//! | type | concurrent writes |
//! |---|---|
//! | [`Map`] | All values of a key stay until its next write, and every member shows the same one. An insert survives a concurrent removal |
//! | [`Set`] | An insert survives a concurrent removal |
//! | [`Cell`] | As one key of a map |
//! | [`Counter`] | All additions count |
//! | [`Vec`] | All inserts stay, in the same order everywhere. Each item is replaced or removed as one key of a map |
//!
//! Reads use the local replica. It is causally consistent: a write never appears before the writes
//! that its author had seen. [`WriteFuture`] describes the order, durability and failure of writes.
//!
//! A collection here is distinct from a Raft collection of the same name. Without a data directory,
//! a node forgets the content when it drops its last handle.
//!
//! # Sync before writing
//!
//! A write replaces or removes only what its member has seen, and a member without a data directory
//! starts empty. A job that writes a key right after it starts therefore adds one more concurrent
//! value on each run, and its removals remove nothing. Await [`When::synced`] first, with a timeout
//! if the program must also work offline.
//!
//! Concurrent values are never dropped. When a key has 16 or more, the log and
//! [`Network::why`](mosaik_driver::Network::why) say so. One write of the key on a member that has
//! synced replaces them all.
//!
//! Additions to a [`Counter`], and inserts of new keys or items, need not wait. To clear the
//! concurrent values of an element of a [`Set`], insert it again.
//!
//! # Memory
//!
//! Besides the content, a replica holds the version vector once for each neighbor and for the
//! members with storage that have left. It also keeps up to 8 MiB of recent writes for neighbors
//! that fall behind.
//!
//! # Operations that need agreement
//!
//! These types do not have operations whose result depends on one order of all writes. Use the
//! [Raft collections](crate) for them.
//!
//! ```compile_fail,E0599
//! # fn example(map: mosaik_collections::eventual::Map<u8, u8>) {
//! map.compare_exchange(1, None, Some(2));
//! # }
//! ```
//! ```compile_fail,E0599
//! # fn example(map: mosaik_collections::eventual::Map<u8, u8>) {
//! map.transact();
//! # }
//! ```
//! ```compile_fail,E0599
//! # fn example(map: mosaik_collections::eventual::Map<u8, u8>) {
//! map.sync(); // a linearizable read
//! # }
//! ```
//! ```compile_fail,E0599
//! # fn example(jobs: mosaik_collections::eventual::Vec<u8>) {
//! jobs.pop_front();
//! # }
//! ```
//! ```compile_fail,E0599
//! # fn example(jobs: mosaik_collections::eventual::Vec<u8>) {
//! jobs.swap(0, 1);
//! # }
//! ```
//!
//! A reader cannot write:
//!
//! ```compile_fail,E0599
//! # fn example(map: mosaik_collections::eventual::MapReader<u8, u8>) {
//! map.insert(1, 2);
//! # }
//! ```

mod cell;
mod change;
mod common_methods;
mod counter;
mod handle;
mod item_id;
mod map;
mod set;
mod vec;
mod when;

pub use mosaik_proto::eventual::{CatchUp, Dot, Neighbour, ReplicaId, Status};

pub use self::{
    cell::{Cell, CellReader, CellWriter},
    change::{Change, Changes},
    counter::{Counter, CounterReader, CounterWriter},
    handle::WriteFuture,
    item_id::ItemId,
    map::{Map, MapReader, MapWriter},
    set::{Set, SetReader, SetWriter},
    vec::{Vec, VecReader, VecWriter},
    when::When,
};
#[doc(no_inline)]
pub use crate::{CollectionConfig, Error, ReadError};
