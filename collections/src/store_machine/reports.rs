//! What a store tells the driver about its collections, for deletions and redundancy checks.

use std::{string::String, vec::Vec};

use mosaik_driver::internal::{CollectionMachine, LockLease};
use mosaik_proto::{
    PeerId, Short,
    collections::{Blob, store::Part},
    internal::sorted::SortedSet,
};

use super::{AnyReplica, StoreMachine};
use crate::{
    catalog,
    content::{
        Content as _,
        lock::{LockContent, holder::Holder},
    },
};

impl CollectionMachine for StoreMachine {
    /// Returns the nodes that have locks or ephemeral entries in any collection.
    fn holders(&self) -> Vec<PeerId> {
        self.read_parts().values().flat_map(|replica| replica.holders()).collect()
    }

    /// Returns the leases of the holders of all locks.
    fn lock_leases(&self) -> Vec<LockLease> {
        let locks = self.catalog(|it| catalog::parts_of_type(it, &LockContent::type_name()));
        let parts = self.read_parts();
        let holder = |part: &Part, replica: &dyn AnyReplica| {
            let table = replica.table()?;
            if locks.contains(part) { Holder::of(table) } else { Holder::revoked(table) }
        };
        parts
            .iter()
            .filter_map(|(part, it)| Some(holder(part, &**it)?.lease_on(part.id())))
            .collect()
    }

    /// Returns the names of the open collections that are empty, while a collection with the same
    /// name and other types has data and is not open.
    fn hiding_collections(&self) -> Vec<String> {
        let opened = self.handles.opened(usize::MAX);
        let families: SortedSet<&Blob> = opened.iter().map(|(family, _)| family).collect();
        let mut names = Vec::new();
        for (family, collection) in &opened {
            let name = catalog::name(family);
            let mut entries = self.catalog(|table| catalog::entries(table, &name));
            entries.retain(|(_, part)| self.has_data(part));
            let is_open = |key: &Blob| families.contains(&catalog::family(key));
            if !entries.is_empty() && !entries.iter().any(|(key, _)| is_open(key)) {
                let id = || Short(&name[..]).to_string();
                names.push(collection.name.clone().unwrap_or_else(id));
            }
        }
        names.sort_unstable();
        names
    }
}
