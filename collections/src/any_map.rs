//! [`AnyMap`], the handle of a map as a trait object.

use std::sync::Arc;

use mosaik_driver::{groups::Group, internal::WriteScope};
use mosaik_proto::collections::{Blob, Table, table::Command};

use crate::{
    Exchange, Key, Value, WriteFuture,
    change::Source,
    content::map::{Entries, Snapshot},
    handle::Handle,
    key::Raw,
    origin::Origin,
    prefix::Bounds,
    store_binding::Binding,
    store_machine::StoreMachine,
    store_transaction::{Encoded, encoded},
};

/// The [`Handle`] of any map.
pub(crate) trait AnyMap: Source<Entries<Raw, Raw>> {
    fn scope(&self) -> &WriteScope;
    fn with_scope(&self, scope: WriteScope) -> Box<dyn AnyMap>;
    fn origin(&self) -> &Arc<Origin>;
    fn store(&self) -> Option<(&Group<StoreMachine>, &Arc<Binding>)>;
    fn write(&self, command: Command) -> WriteFuture<()>;
    fn call(&self, command: Command) -> WriteFuture<(), Exchange>;
    fn encoded(&self, command: Command) -> Encoded;
    fn stored_key(&self, key: Blob) -> Blob;
    /// Returns the table, and its entries within the bounds.
    fn list(&self, bounds: &Bounds) -> (Table, Snapshot);
}

impl dyn AnyMap + '_ {
    pub(crate) fn read_table<R>(&self, read: impl FnOnce(&Table) -> R) -> R {
        let source: &dyn Source<_> = self;
        source.read_with(|replica, _| read(replica.table.expect("a map has a table")))
    }
}

impl<K: Key, V: Value> AnyMap for Handle<Entries<K, V>> {
    fn scope(&self) -> &WriteScope {
        self.scope()
    }

    fn with_scope(&self, scope: WriteScope) -> Box<dyn AnyMap> {
        Box::new(self.with_scope(scope))
    }

    fn origin(&self) -> &Arc<Origin> {
        &self.origin
    }

    fn store(&self) -> Option<(&Group<StoreMachine>, &Arc<Binding>)> {
        self.store()
    }

    fn write(&self, command: Command) -> WriteFuture<()> {
        self.write((), Ok(command))
    }

    fn call(&self, command: Command) -> WriteFuture<(), Exchange> {
        self.exchange((), Ok(command))
    }

    fn encoded(&self, command: Command) -> Encoded {
        encoded(self, Ok(command))
    }

    fn stored_key(&self, key: Blob) -> Blob {
        self.stored_key(key)
    }

    fn list(&self, bounds: &Bounds) -> (Table, Snapshot) {
        self.read(|entries| {
            (entries.table.clone(), entries.scan(|index| index.listed(bounds), || bounds.clone()))
        })
    }
}
