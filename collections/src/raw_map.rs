//! [`RawMap`], with which the code that serves maps is compiled once, and not for each type.

use mosaik_proto::collections::{
    Blob, Table,
    table::{Command, Condition, Step},
};

use crate::{
    Admin, Encoded, Exchange, Feed, Key, KeySelection, Map, ReadError, StoreTransaction, Ticks,
    Undecodable, Value, Version, VersionError, When, WriteFuture,
    any_map::AnyMap,
    batch::Batch,
    change::Decode,
    content::map::{Entries, Snapshot},
    feed::feed,
    handle::readable,
    key::Raw,
    prefix::Bounds,
    store_transaction::address_in,
    undecodable::Entry,
    versioned::enable_versions,
    write::finished,
};

/// A handle of a map or a set whose keys and values stay encoded.
#[derive(derive_more::Debug)]
#[debug("RawMap {{ .. }}")]
pub struct RawMap(Box<dyn AnyMap>);

impl RawMap {
    /// Erases the types of a handle.
    pub fn new<K: Key, V: Value, const IS_WRITER: bool>(map: Map<K, V, IS_WRITER>) -> Self {
        Self(Box::new(map.0))
    }

    /// Decodes the key of an entry.
    pub fn decode_key<K: Key>(key: &Blob, value: &Blob) -> Result<K, Undecodable> {
        Entry::keyed(key, value).key()
    }

    /// Decodes the value of an entry.
    pub fn decode_value<V: Value>(key: &Blob, value: &Blob) -> Result<V, Undecodable> {
        Entry::keyed(key, value).value()
    }

    /// See [`Map::admin`].
    pub fn admin(&self) -> Admin {
        self.0.member().admin()
    }

    /// See [`Map::when`].
    pub fn when(&self) -> &When {
        self.0.when()
    }

    /// See [`Map::version`].
    pub fn version(&self) -> Version {
        Version(self.0.member().applied())
    }

    /// Returns the bytes with which a value is stored.
    pub fn get(&self, key: &Blob) -> Option<Blob> {
        let key = self.0.stored_key(key.clone());
        self.0.read_table(|table| table.get(&key).cloned())
    }

    /// Returns true if the local replica tracks the versions of entries.
    pub fn has_versions(&self) -> bool {
        self.0.read_table(Table::has_versions)
    }

    /// Returns the entries within the bounds (JSON-68), and the table that has their leases.
    pub fn list(&self, bounds: &Bounds) -> Result<(Table, Snapshot), ReadError> {
        readable(self.0.member(), self.when())?;
        Ok(self.0.list(bounds))
    }

    /// Watches the selected keys after the version `since`.
    pub fn feed<K: Send + 'static, V: Send + 'static>(
        &self,
        decode: Decode<Blob, Blob, K, V>,
        selection: KeySelection,
        since: Version,
        ticks: Ticks,
    ) -> Feed<K, V> {
        let selection = match selection {
            KeySelection::Key(key) => KeySelection::Key(self.0.stored_key(key)),
            prefix => prefix,
        };
        let map = self.0.with_scope(self.0.scope().share());
        feed::<Entries<Raw, Raw>, K, V>(map, decode, selection, since, ticks)
    }

    /// Sends a command without conditions. An empty one is treated as by [`Map::extend`].
    pub fn write(&self, command: Command) -> WriteFuture<()> {
        let is_empty = matches!(&command, Command::Insert(entries) if entries.is_empty())
            || matches!(&command, Command::Remove(keys) if keys.is_empty());
        if is_empty && !self.0.member().may_report(self.0.scope()) {
            let version = self.version();
            return finished(self.0.member(), move || Ok(version));
        }
        self.0.write(command)
    }

    /// Sends a transaction. Its conditions on versions need [`has_versions`](Self::has_versions).
    pub fn transact(&self, when: Vec<Condition>, then: Vec<Step>) -> WriteFuture<(), Exchange> {
        self.0.call(Command::of(when, then))
    }

    /// See [`Map::enable_versions`].
    pub async fn enable_versions(&self) -> Result<(), VersionError> {
        enable_versions(&*self.0).await
    }

    /// Begins a transaction of the map's store. Returns `None` for a standalone map.
    pub fn store_transaction(&self) -> Option<StoreTransaction> {
        Some(StoreTransaction::new(self.0.store()?.0))
    }

    /// Adds a condition on this map to a transaction.
    pub fn add_condition(&self, to: StoreTransaction, condition: Condition) -> StoreTransaction {
        to.when_encoded(address_in(self.0.store(), self.0.scope(), Ok(condition)))
    }

    /// Adds a write of this map to a transaction.
    pub fn add_step(&self, to: StoreTransaction, step: Step) -> StoreTransaction {
        to.then_encoded(self.encoded(vec![step]))
    }

    /// Returns the steps as a batch of an import, or `None` for a standalone map.
    pub fn batch(&self, steps: Vec<Step>) -> Option<Batch> {
        Some(Batch::in_store(self.0.origin(), self.0.store()?.0, self.encoded(steps)))
    }

    fn encoded(&self, steps: Vec<Step>) -> Encoded {
        self.0.encoded(Command::of(Vec::new(), steps))
    }
}

impl Clone for RawMap {
    fn clone(&self) -> Self {
        Self(self.0.with_scope(self.0.scope().clone()))
    }
}
