//! The groups that this node has on its disk, which it advertises from its start (GRP-90).

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::catch_unwind,
    path::{Path, PathBuf},
};

use mosaik_proto::{
    discovery::StoredGroup,
    groups::Tombstone,
    host::fs,
    ids::{GroupId, UniqueId},
    limits,
};

use super::{
    schema::has_commands,
    store_label::{About, Label, StoreKind, store_id},
    store_removal, tombstone_file,
};
use crate::{
    groups::config::GroupConfig, runtime::blocking::Background, storage::directory::Directory,
};

/// The size from which a store is assumed to have commands, so that the start need not read it.
const LARGE_STORE_BYTES: u64 = 4 * 1024 * 1024;

/// The stores with commands that this node found at its start, or has closed since.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredGroups {
    /// The stores that have not been opened, by directory name.
    unopened: BTreeMap<GroupId, StoredGroup>,
    /// Groups stay listed while they are open, because loading a store and connecting take time.
    /// At most [`limits::STORED_GROUPS`].
    opened: BTreeSet<GroupId>,
    /// The eventual collections that were found, which get the room that groups leave.
    eventual: Vec<GroupId>,
    /// The tombstones that were found, until the registry takes them.
    pub(crate) tombstones: Vec<Tombstone>,
}

impl StoredGroups {
    /// Lists the stores of a data directory, on a blocking thread.
    pub(crate) async fn find(dir: PathBuf) -> Self {
        let scan = move || catch_unwind(|| Self::scan(&dir)).unwrap_or_default();
        Background::threads().run_and_wait(scan).await
    }

    /// Lists simulated stores.
    #[cfg(feature = "conformance")]
    pub(crate) fn of(groups: Vec<GroupId>) -> Self {
        let unopened = groups.into_iter().map(|id| (id, StoredGroup::Id(id))).collect();
        Self { unopened, ..Self::default() }
    }

    /// Returns what to advertise. Stores that have not been opened come first.
    pub(crate) fn advertised(&self) -> BTreeSet<StoredGroup> {
        let opened = self.opened.iter().chain(&self.eventual).copied().map(StoredGroup::Id);
        let all = self.unopened.values().copied().chain(opened);
        let mut listed: BTreeSet<_> = all.take(limits::STORED_GROUPS).collect();
        if self.unopened.len() > limits::STORED_GROUPS {
            listed.insert(StoredGroup::Unlisted);
        }
        listed
    }

    /// Returns the directory names of the stores that have not been opened.
    pub(crate) fn unopened(&self) -> Vec<GroupId> {
        self.unopened.keys().copied().collect()
    }

    /// Records that a durable member was opened. Returns true if a known store is its own.
    pub(crate) fn on_opened(&mut self, group: &GroupConfig) -> bool {
        let key = StoredGroup::Id(group.key.group_of(&UniqueId::zero()));
        let named = [group.id, group.former].into_iter().find(|id| self.unopened.contains_key(id));
        // The store of another version of the types is about to be renamed.
        let adopted = || self.unopened.iter().find(|(_, it)| **it == key).map(|(name, _)| *name);
        let Some(name) = named.or_else(adopted) else { return false };
        self.unopened.remove(&name);
        self.set_listed(group, true);
        true
    }

    /// Sets whether a group that has been opened is listed. Returns true if that changed.
    pub(crate) fn set_listed(&mut self, group: &GroupConfig, listed: bool) -> bool {
        if !listed || group.is_zoned() {
            return self.opened.remove(&group.id);
        }
        self.opened.len() < limits::STORED_GROUPS && self.opened.insert(group.id)
    }

    /// Records that a store was removed. Returns true if it was listed.
    pub(crate) fn on_removed(&mut self, name: &GroupId) -> bool {
        self.unopened.remove(name).is_some() | self.opened.remove(name)
    }

    fn scan(dir: &Path) -> Self {
        if let Err(error) = store_removal::finish_all(dir) {
            tracing::warn!(%error, "cannot remove the files of a deleted group; it is retried at the next start");
        }
        let tombstones = tombstone_file::load(&Directory::read_only(dir));
        let mut found = Self { tombstones, ..Self::default() };
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let Some(name) = store_id(&entry.file_name()) else { continue };
            let path = entry.path();
            let item = match About::read(&path).kind() {
                Some(StoreKind::Eventual) => continue,
                Some(StoreKind::ListedEventual) => {
                    found
                        .eventual
                        .extend((found.eventual.len() < limits::STORED_GROUPS).then_some(name));
                    continue;
                }
                Some(StoreKind::Zoned) => StoredGroup::InZone,
                None => StoredGroup::Id(Label::read(&path).map_or(name, |label| label.key())),
            };
            if found.unopened.len() > limits::STORED_GROUPS
                || is_large(&path)
                || has_commands(&path)
            {
                found.unopened.insert(name, item);
            }
        }
        found
    }
}

fn is_large(store: &Path) -> bool {
    let files = fs::read_dir(store).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>() >= LARGE_STORE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grp_90_the_list_is_bounded() {
        let advertised = |count| {
            let ids = (0..count).map(GroupId::from_usize);
            let unopened = ids.map(|id| (id, StoredGroup::Id(id))).collect();
            StoredGroups { unopened, ..StoredGroups::default() }.advertised()
        };
        assert!(!advertised(limits::STORED_GROUPS).contains(&StoredGroup::Unlisted));
        let full = advertised(limits::GROUPS);
        assert!(full.len() == limits::STORED_GROUPS + 1 && full.contains(&StoredGroup::Unlisted));
    }
}
