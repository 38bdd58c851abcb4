//! Tests eventual collections: the CRDT alone, its replication, and both inside a node.

mod access;
mod behind;
mod catch_up;
mod cluster;
mod crdt;
mod membership;
mod memory;
mod node;
mod oracle;
pub(crate) mod random_faults;
mod replication;
mod storage;

use mosaik_proto::{collections::Blob, eventual::Write};

fn insert(key: &str, value: &str) -> Write {
    Write::Insert(key.into(), value.into())
}

/// Returns an insert of `size` bytes.
fn large(key: impl ToString, size: usize) -> Write {
    Write::Insert(key.to_string().as_str().into(), Blob::from(vec![7; size]))
}
