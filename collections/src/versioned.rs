//! Versions of map entries, and writes that are conditional on them.

use mosaik_proto::collections::{
    Table,
    table::{Command, Condition, Step},
};

use crate::{
    Error, Exchange, Key, Map, ReadError, SyncError, Value, Version, WriteFuture,
    any_map::AnyMap,
    content::map::Entries,
    handle::{Handle, sync_before_write},
    key::{EncodeError, encode_key, encode_value},
    request_ids::unrecorded,
};

/// A value of a map with the version of its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Versioned<V> {
    /// The entry's value.
    pub value: V,
    /// The version that the last write of the key returned, like etcd's `mod_revision`.
    pub version: Version,
}

/// Entry versions could not be enabled or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VersionError {
    /// This replica has not applied [`Map::enable_versions`].
    #[error(
        "entry versions are not enabled on this replica; await `enable_versions()` on a writer, \
         and `sync()` on a reader"
    )]
    NotEnabled,
    /// The key cannot be encoded.
    #[error("the key cannot be encoded: {0}")]
    Key(Box<dyn std::error::Error + Send + Sync>),
    /// The entry has this version, but its value cannot be decoded.
    #[error("the value of version {0} cannot be decoded: {1}")]
    Undecodable(Version, Box<dyn std::error::Error + Send + Sync>),
    /// The replica is not loaded or is unavailable.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// No quorum responded. Nothing changed.
    #[error("entry versions were not enabled: {0}")]
    Unavailable(SyncError),
    /// The write that enables versions failed. It is safe to retry.
    #[error("enabling entry versions failed: {0}")]
    Write(Error<()>),
}

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    /// The value of a key with its version, from the local replica. Every write of the key changes
    /// the version, also one of an equal value; [`touch`](Map::touch) does not.
    ///
    /// # Errors
    /// [`VersionError::NotEnabled`] until a writer has called [`enable_versions`](Map::enable_versions)
    /// and this replica has caught up with that, and [`VersionError::Read`] if it is not loaded.
    pub fn get_versioned(&self, key: &K) -> Result<Option<Versioned<V>>, VersionError> {
        let key = self.0.stored_key(encode_key(key).map_err(VersionError::Key)?);
        let found = self.0.view(|Entries { table, .. }| {
            table.has_versions().then(|| table.get(&key).cloned().zip(table.version(&key)))
        })?;
        self.0.available()?;
        let Some((bytes, index)) = found.ok_or(VersionError::NotEnabled)? else { return Ok(None) };
        let version = Version(index);
        match V::decode(&bytes) {
            Ok(value) => Ok(Some(Versioned { value, version })),
            Err(error) => Err(VersionError::Undecodable(version, error.into())),
        }
    }
}

impl<K: Key, V: Value> Map<K, V, true> {
    /// Makes the map track the version of each entry. Existing entries get the version of this write.
    /// Later calls return at once, so a program can call this at every start.
    ///
    /// This cannot be undone.
    ///
    /// # Errors
    /// [`VersionError::Unavailable`] without a quorum, and [`VersionError::Write`] if the write fails.
    ///
    /// ```no_run
    /// # async fn add(cents: &mosaik_collections::Map<u32, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// cents.enable_versions().await?;
    /// loop {
    ///     let old = cents.get_versioned(&1)?;
    ///     let new = old.map_or(0, |old| old.value) + 5;
    ///     if cents.compare_exchange_version(1, old.map(|old| old.version), Some(new)).await?.matched() {
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn enable_versions(&self) -> Result<(), VersionError> {
        enable_versions(&self.0).await
    }

    /// Sets `key` to `new` if its [version](Self::get_versioned) is `expected`. `None` stands for
    /// an absent key in both arguments. [`Exchange::matched`] reports whether the comparison
    /// succeeded.
    ///
    /// Unlike [`compare_exchange`](Self::compare_exchange), this detects a value that was changed
    /// and changed back, and does not depend on how values are encoded.
    ///
    /// A match makes the entry permanent: it loses its TTL, and is no longer ephemeral. To keep
    /// either, use [`Step::Update`](crate::Step::Update) in a transaction.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails or versions are not [enabled](Self::enable_versions). The error
    /// contains the key and the value. A mismatch is not an error.
    pub fn compare_exchange_version(
        &self,
        key: K,
        expected: Option<Version>,
        new: Option<V>,
    ) -> WriteFuture<(K, Option<V>), Exchange> {
        let command = self.0.version_is(&key, expected).and_then(|condition| {
            let step = match &new {
                Some(new) => Step::Set(encode_key(&key)?, encode_value(new)?),
                None => Step::Remove(encode_key(&key)?),
            };
            Ok(Command::of(vec![condition], vec![step]))
        });
        self.0.exchange((key, new), command)
    }
}

impl<K: Key, V: Value> Handle<Entries<K, V>> {
    /// The condition that a key has a version. It is refused unless versions are enabled.
    pub(crate) fn version_is(
        &self,
        key: &K,
        expected: Option<Version>,
    ) -> Result<Condition, EncodeError> {
        self.has_versions().ok_or(VersionError::NotEnabled)?;
        let key = encode_key(key)?;
        Ok(match expected {
            Some(version) => Condition::Version(key, version.0),
            None => Condition::Is(key, None),
        })
    }

    fn has_versions(&self) -> bool {
        self.read(|entries| entries.table.has_versions())
    }
}

/// See [`Map::enable_versions`].
pub(crate) async fn enable_versions(map: &dyn AnyMap) -> Result<(), VersionError> {
    let has_versions = || map.read_table(Table::has_versions);
    if !(has_versions() && map.when().group().confirm_loaded()) {
        sync_before_write(map.member(), map.when()).await.map_err(VersionError::Unavailable)?;
    }
    if has_versions() {
        return Ok(());
    }
    let write = || map.with_scope(map.scope().detached()).write(Command::EnableVersions);
    unrecorded(write).await.map(drop).map_err(VersionError::Write)
}
