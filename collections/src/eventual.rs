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
//! a node forgets the content when it drops its last handle, if another member has it. Otherwise it
//! keeps the replica until the collection is empty.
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
//! # Catch-up
//!
//! A member that is new or far behind gets what it lacks as one *catch-up*, and shows none of it
//! until all has arrived. `status().catch_up` and `mosaik top` show the progress. An interrupted
//! catch-up continues where it stopped, with a data directory also after a restart. It finishes if
//! the link is faster on average than the writes, and each connection lasts long enough for the
//! largest entry and for the list of removed entries (up to about 3 bytes for each entry that is
//! left).
//!
//! # Failures
//!
//! If the disk fails, writes are still visible and reach peers, but end as `Error::Unknown`. A
//! running node repairs corrupt files. Storage that is corrupt when it is opened is set aside and
//! refilled by peers, which loses the writes that no peer had.
//!
//! If incompatible versions of a type have both written before they meet, each keeps its own data
//! and refuses the other.
//!
//! # Memory
//!
//! Besides the content, a replica holds the version vector once for each neighbor and for the
//! members with storage that have left. It also keeps up to 8 MiB of recent writes for neighbors
//! that fall behind.
//!
//! Each opening of a collection that writes adds about 20 bytes to the version vector permanently,
//! and one entry to a [`Counter`].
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
mod feed;
mod handle;
mod item_id;
mod keys;
mod map;
mod set;
mod vec;
pub(crate) mod when;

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
