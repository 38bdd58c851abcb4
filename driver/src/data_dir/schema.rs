//! Records the schema of a collection, to recognize its store after its types change. See ADR 0017.
//! The same file holds the layouts of another group's commands (GRP-85).

use std::{
    fmt,
    io::{self, Write as _},
    iter,
    path::Path,
    sync::Arc,
};

use mosaik_os::internal::fs;
use mosaik_proto::{
    groups::{Mismatch, Schema},
    ids::UniqueId,
    internal::{Housekeeping, LayoutHistory, UsedName},
    wire,
};
use mosaik_storage::internal::{Directory, Scan};
use serde::{Deserialize, Serialize};

use super::checked_file::{seal, unseal};
use crate::storage::StoreError;

/// The file that holds a store's [`Record`].
pub(crate) const FILE: &str = "schema";
/// The name in a record of [`LayoutHistory`], which is not that of a type.
const COMMANDS: &str = "the commands of a state machine";

/// The types of a state machine whose signature depends on their fields.
pub trait Versioned: fmt::Debug + Send + Sync {
    /// The type as users write it, such as `Map<u32, Plan>`.
    fn name(&self) -> &str;

    /// Returns the signature that ignores the types' fields, which all versions of the types share.
    fn family(&self) -> UniqueId;

    /// Returns the schema of this version of the types.
    fn schema(&self) -> &Arc<Schema>;

    /// Returns false if the type names alone determine the schema, as for `Map<String, u64>`.
    fn can_change(&self) -> bool;

    /// The signatures that this version had with fewer enum variants, nearest first. They identify
    /// data that was stored without a schema.
    fn predecessors(&self) -> &[UniqueId];
}

/// The types of the data in a store, over all versions that have opened it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) family: UniqueId,
    schema: Schema,
}

impl Record {
    pub(crate) fn of_commands(layouts: &LayoutHistory) -> Self {
        Self { name: COMMANDS.into(), family: UniqueId::zero(), schema: layouts.to_schema() }
    }

    /// Reads a collection's schema record. Returns `None` if it is corrupt or missing. A store
    /// without one is valid.
    pub(crate) fn read(store: &Path) -> Option<Self> {
        Self::read_any(store).filter(|record| record.name != COMMANDS)
    }

    /// Like [`read`](Self::read), but also returns the record of a group's commands.
    pub(crate) fn read_any(store: &Path) -> Option<Self> {
        wire::decode(unseal(&fs::read(store.join(FILE)).ok()?)?).ok()
    }

    /// GRP-83: the record of a store once `types` use it. Fails if they are incompatible with its data.
    pub(crate) fn updated(
        stored: Option<&Self>,
        types: &dyn Versioned,
        store: &Path,
    ) -> io::Result<Self> {
        let mut schema = Schema::clone(types.schema());
        if let Some(stored) = stored {
            match schema.mismatch(&stored.schema) {
                None => schema.merge(&stored.schema),
                Some(mismatch) if has_commands(store) => {
                    return Err(incompatible(mismatch.explain(format!("in {}", store.display()))));
                }
                Some(_) => {}
            }
        }
        Ok(Self { name: types.name().into(), family: types.family(), schema })
    }

    /// Returns the layouts, if this is the record of a group's commands.
    pub(crate) fn layouts(&self) -> Option<LayoutHistory> {
        (self.name == COMMANDS).then(|| LayoutHistory::from_schema(&self.schema))
    }

    /// Returns the contents of the file.
    pub(crate) fn encode(&self) -> Vec<u8> {
        seal(&wire::encode(self))
    }

    /// Replaces the record atomically.
    pub(crate) fn write(&self, store: &Path, sync: bool) -> io::Result<()> {
        fs::replace(&store.join(FILE), &|file| {
            file.write_all(&self.encode())?;
            if sync { file.sync_all() } else { Ok(()) }
        })
    }
}

/// COL-53: explains why a collection is not created beside one of the same name that has data.
pub fn name_conflict(opened: &str, stored: &str, place: &dyn fmt::Display) -> Option<String> {
    (kind(opened) == kind(stored)).then(|| Mismatch::explain_name(opened, stored, place))
}

/// Returns what tells peers that a collection of this type has data. `key` is the id that all groups
/// of its name share. A kind without type parameters cannot conflict.
pub(crate) fn used_name(key: &UniqueId, type_name: &str, family: &UniqueId) -> Option<UsedName> {
    type_name.contains('<').then(|| UsedName::new(key, kind(type_name), family))
}

/// Collections of different kinds may share a name, but a set counts as a map.
fn kind(type_name: &str) -> &str {
    match type_name.split('<').next() {
        Some("Set") | None => "Map",
        Some(kind) => kind,
    }
}

/// Returns the error that refuses a store whose data has other types.
pub(crate) fn incompatible(why: String) -> io::Error {
    io::Error::other(StoreError::Incompatible(why))
}

/// Fails if a new collection of `types` would hide `store`, which has the same key and holds data.
pub(crate) fn check_name(types: &dyn Versioned, store: &Path) -> io::Result<()> {
    let conflict =
        Record::read(store).and_then(|it| name_conflict(types.name(), &it.name, &store.display()));
    conflict.map_or(Ok(()), |why| Err(incompatible(why)))
}

/// STORE-96: returns true unless the store is known to hold no command but housekeeping.
pub(crate) fn has_content(store: &Path) -> bool {
    let Some(housekeeping) = Record::read(store).and_then(|it| Housekeeping::of_type(&it.name))
    else {
        return has_commands(store);
    };
    let scan = || -> Result<bool, StoreError> {
        let Some(mut scan) = Scan::open(&Directory::read_only(store))? else { return Ok(false) };
        if scan.base.commands > 0 {
            return Ok(true);
        }
        let mut failure = None;
        let runs = iter::from_fn(|| scan.next_run().map_err(|error| failure = Some(error)).ok()?);
        let has_content = !housekeeping.covers_all(runs);
        failure.map_or(Ok(has_content), Err)
    };
    scan().unwrap_or(true)
}

/// Returns true unless the store is known to hold no command.
pub(crate) fn has_commands(store: &Path) -> bool {
    let scan = || -> Result<bool, StoreError> {
        let Some(mut scan) = Scan::open(&Directory::read_only(store))? else { return Ok(false) };
        scan.has_commands()
    };
    scan().unwrap_or(true)
}
