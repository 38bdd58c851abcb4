//! The groups that this node has on its disk, which it advertises from its start (GRP-90).

use std::{
    collections::BTreeSet,
    panic::catch_unwind,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_os::internal::fs;
use mosaik_proto::{
    PeerId,
    discovery::{Draft, StoredGroup},
    ids::{GroupId, UniqueId},
    internal::{
        UsedName, abilities,
        closed_stores::Summary,
        known_data::{self, KnownStore, StoreTag},
        sorted::{SortedMap, SortedSet},
    },
    limits,
};
use mosaik_storage::internal::{Background, Directory};

use crate::{
    data_dir::{
        copy_mark, known_stores_file,
        schema::{Record, has_commands, has_content, used_name},
        store_label::{About, Label, StoreKind, store_id},
        store_removal,
        tombstone_file::StoredTombstones,
    },
    groups::config::GroupConfig,
};

/// The size from which a store is assumed to have commands, so that the start need not read it.
const LARGE_STORE_BYTES: u64 = 4 * 1024 * 1024;

/// The stores with commands that this node found at its start, and those that it has opened since.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredGroups {
    /// The stores of Raft groups, by directory name. Only the advertised list is truncated.
    stores: SortedMap<GroupId, Store>,
    /// The items of eventual collections, which get the room that groups leave. At most
    /// [`limits::STORED_GROUPS`].
    eventual: SortedMap<GroupId, StoredGroup>,
    /// The names of the collections that have data here, also in memory (COL-53).
    pub(crate) names: SortedMap<GroupId, UsedName>,
    /// The stores that are marked as a reader's copy.
    copies: BTreeSet<GroupId>,
    /// True if the directory had stores at the start that an operator has set aside.
    has_forgotten: bool,
    /// True once the program has opened a durable group.
    pub(crate) has_opened: bool,
    /// The open groups that have commands while this node is outside their zone (GRP-91).
    outside_zone: BTreeSet<GroupId>,
    /// The tombstones that were found, until the registry takes them.
    pub(crate) tombstones: StoredTombstones,
    /// The saved stores of peers, until the registry takes them.
    pub(crate) of_peers: Vec<KnownStore>,
}

#[derive(Clone, Debug)]
struct Store {
    item: StoredGroup,
    state: State,
    /// Set if it is known without reading the log.
    summary: Option<Arc<Summary>>,
    /// Set if peers should remember the store (GRP-166).
    tag: Option<StoreTag>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Found at the start, with the family of its types if that is recorded.
    Unopened(Option<UniqueId>),
    /// Open, and still listed, because loading a store and connecting take time.
    Reopened,
    /// Open, and not listed.
    Open,
    Closed,
    /// The group was deleted, or no longer needs this node. Its files may not show that yet.
    Released,
}

/// What a durable member leaves on the disk when it closes.
pub(crate) enum Remains {
    /// The member has not loaded its store.
    Unchanged,
    /// A store without commands.
    Blank,
    /// The commands of a group with these voters, which include this node.
    Data { voters: Vec<PeerId>, is_changing: bool },
    /// Nothing that the group needs.
    Released,
}

impl StoredGroups {
    /// Lists the stores of a data directory, on a blocking thread.
    pub(crate) async fn find(dir: PathBuf, background: &Background) -> Self {
        let scan = move || catch_unwind(|| Self::scan(&dir)).unwrap_or_default();
        background.run_and_wait(scan).await
    }

    /// Lists the stores in this node's record.
    pub(crate) fn advertise(&self, entry: &mut Draft<'_>) {
        entry.set_stored_groups(self.advertised());
        // A network whose groups were all deleted still exists.
        if self.stores.values().any(Store::is_closed) || !self.tombstones.tombstones.is_empty() {
            known_data::set_flag(entry, abilities::HAS_COMMANDS);
        }
        if self.has_forgotten {
            known_data::set_flag(entry, abilities::FORGOT_STORES);
        }
    }

    /// GRP-166: returns the tags of the stores that peers should remember.
    pub(crate) fn kept(&self) -> Vec<StoreTag> {
        let tags: SortedSet<_> = self.stores.values().filter_map(|store| store.tag).collect();
        tags.into_iter().collect()
    }

    /// Sets the tag under which peers should remember an open store. Returns true if that changed.
    pub(crate) fn set_tag(&mut self, group: &GroupId, tag: Option<StoreTag>) -> bool {
        self.stores.get_mut(group).is_some_and(|it| std::mem::replace(&mut it.tag, tag) != tag)
    }

    /// Sets whether an open store is a reader's copy. Returns true if that changed.
    pub(crate) fn set_copy(&mut self, group: GroupId, is_copy: bool) -> bool {
        if is_copy { self.copies.insert(group) } else { self.copies.remove(&group) }
    }

    pub(crate) fn is_copy(&self, group: &GroupId) -> bool {
        self.copies.contains(group)
    }

    /// Returns what to advertise. Closed stores come first, because nothing else reveals them.
    pub(crate) fn advertised(&self) -> SortedSet<StoredGroup> {
        let mut listed = SortedSet::new();
        let mut list = |item| {
            let fits = listed.len() < limits::STORED_GROUPS || listed.contains(&item);
            if fits {
                listed.insert(item);
            }
            fits
        };
        let mut closed = self.stores.values().filter(|store| store.is_closed());
        let is_complete = closed.all(|store| list(store.item));
        let reopened = self.stores.values().filter(|store| store.state == State::Reopened);
        // An open group in a zone is advertised in that zone.
        let reopened = reopened.map(|store| store.item).filter(|item| *item != StoredGroup::InZone);
        for item in reopened.chain(self.eventual.values().copied()) {
            list(item);
        }
        if !is_complete {
            listed.insert(StoredGroup::Unlisted);
        }
        if !self.outside_zone.is_empty() {
            listed.insert(StoredGroup::InZone);
        }
        listed
    }

    /// Sets whether an open group has commands outside its zone. Returns true if that changed.
    pub(crate) fn set_outside_zone(&mut self, group: GroupId, has_data: bool) -> bool {
        if has_data { self.outside_zone.insert(group) } else { self.outside_zone.remove(&group) }
    }

    /// Returns the directory names of the stores that have not been opened.
    pub(crate) fn unopened(&self) -> Vec<GroupId> {
        let unopened =
            self.stores.iter().filter(|(_, store)| matches!(store.state, State::Unopened(_)));
        unopened.map(|(name, _)| *name).collect()
    }

    /// Returns the stores that need not be read: with their summaries, or `None` if they are released.
    pub(crate) fn known(&self) -> SortedMap<GroupId, Option<Arc<Summary>>> {
        let known = self.stores.iter().filter(|(_, store)| {
            store.state == State::Released || store.is_closed() && store.summary.is_some()
        });
        known.map(|(name, store)| (*name, store.summary.clone())).collect()
    }

    /// Keeps a summary that was read from the disk, unless the store has been opened meanwhile.
    pub(crate) fn on_read(&mut self, name: &GroupId, summary: &Arc<Summary>) {
        if let Some(store) = self.stores.get_mut(name)
            && matches!(store.state, State::Unopened(_))
        {
            store.summary = Some(Arc::clone(summary));
        }
    }

    /// Records that a durable member was opened. Returns true if a listed store is its own.
    pub(crate) fn on_opened(&mut self, group: &GroupConfig) -> bool {
        self.has_opened = true;
        let own = [group.id, group.former].iter().find_map(|id| self.stores.remove(id));
        let is_listed = match &own {
            Some(store) => store.is_closed() || store.state == State::Reopened,
            None => self.adopt(group),
        };
        let state = if is_listed { State::Reopened } else { State::Open };
        // The tag stays until the member has loaded the store.
        let adopted = || is_listed.then(|| StoreTag::of_key(&key(group)));
        let tag = own.as_ref().map_or_else(adopted, |store| store.tag);
        let summary = own.and_then(|store| store.summary);
        self.stores.insert(group.id, Store { item: item(group), state, summary, tag });
        is_listed
    }

    /// Stops listing an open group. Returns true if it was listed.
    pub(crate) fn on_withdrawn(&mut self, group: &GroupConfig) -> bool {
        let Some(store) = self.stores.get_mut(&group.id) else { return false };
        std::mem::replace(&mut store.state, State::Open) == State::Reopened
    }

    /// Records that a durable member has closed. Returns true if the list may have changed.
    pub(crate) fn on_closed(&mut self, group: &GroupConfig, remains: Remains) -> bool {
        let before = self.stores.remove(&group.id);
        let was_listed = before.as_ref().is_some_and(|store| store.state == State::Reopened);
        let tag = before.as_ref().and_then(|store| store.tag);
        let after = match remains {
            Remains::Unchanged if was_listed => {
                before.map(|store| Store { state: State::Closed, ..store })
            }
            Remains::Data { voters, is_changing } => {
                let name = group.name.as_deref().map(str::to_owned);
                let summary = Summary {
                    name,
                    key: key(group),
                    is_zoned: group.is_zoned(),
                    is_in_data_dir: group.store_dir.is_some(),
                    voters,
                    is_changing,
                };
                let summary = Some(Arc::new(summary));
                Some(Store { item: item(group), state: State::Closed, summary, tag })
            }
            // Without an entry, the files are already gone.
            Remains::Released if before.is_some() && group.store_dir.is_some() => {
                Some(Store::new(item(group), State::Released))
            }
            Remains::Unchanged | Remains::Blank | Remains::Released => None,
        };
        let is_listed = after.as_ref().is_some_and(Store::is_closed);
        self.stores.extend(after.map(|store| (group.id, store)));
        was_listed || is_listed || tag.is_some()
    }

    /// Lists an eventual collection that has closed, and returns true if it was not listed. The item
    /// is the id of its key, because a replica that joins would wait for its own id (EVT-23).
    pub(crate) fn on_eventual_closed(&mut self, name: GroupId, key: GroupId) -> bool {
        let is_new =
            self.eventual.len() < limits::STORED_GROUPS && !self.eventual.contains_key(&name);
        if is_new {
            self.eventual.insert(name, StoredGroup::Id(key));
        }
        is_new
    }

    /// Stops listing a name, under the id of any version of its types. Returns true if it was listed.
    pub(crate) fn unlist(&mut self, name: UsedName) -> bool {
        let before = self.names.len();
        self.names.retain(|_, listed| *listed != name);
        self.names.len() < before
    }

    /// Records that a store was removed. Returns true if it was known.
    pub(crate) fn on_removed(&mut self, name: &GroupId) -> bool {
        self.copies.remove(name);
        self.names.get(name).copied().is_some_and(|used| self.unlist(used))
            | self.stores.remove(name).is_some()
            | self.eventual.remove(name).is_some()
    }

    /// Handles an unopened store with the key of a group that has none of its own. Returns true if
    /// there is one.
    fn adopt(&mut self, group: &GroupConfig) -> bool {
        let listed = StoredGroup::Id(key(group));
        let found = self.stores.iter_mut().find_map(|(name, store)| match store.state {
            State::Unopened(family) if store.item == listed => Some((*name, family, store)),
            _ => None,
        });
        let Some((name, family, store)) = found else { return false };
        if family.is_none_or(|family| group.family() == Some(group.key.group_of(&family))) {
            // The store of another version of the types is about to be renamed.
            let is_copy = self.copies.remove(&name);
            self.set_copy(group.id, is_copy);
            self.stores.remove(&name);
        } else {
            // The store of other types stays, and the program is no longer expected to open it.
            store.item = StoredGroup::Id(name);
            store.state = State::Closed;
        }
        true
    }

    fn scan(dir: &Path) -> Self {
        if let Err(error) = store_removal::finish_all(dir) {
            tracing::warn!(%error, "cannot remove the files of a deleted group; it is retried at the next start");
        }
        let tombstones = StoredTombstones::load(&Directory::read_only(dir));
        let of_peers = known_stores_file::load(&Directory::read_only(dir));
        let mut found = Self { tombstones, of_peers, ..Self::default() };
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            found.has_forgotten |= store_removal::is_aside(&path);
            let Some(name) = store_id(&entry.file_name()) else { continue };
            let is_copy = copy_mark::is_set(&path);
            found.set_copy(name, is_copy);
            let item = match About::read(&path).kind() {
                Some(StoreKind::Eventual) => continue,
                Some(StoreKind::ListedEventual) => {
                    if found.eventual.len() < limits::STORED_GROUPS {
                        found.eventual.insert(name, StoredGroup::Id(name));
                    }
                    continue;
                }
                Some(StoreKind::Zoned) => StoredGroup::InZone,
                None => StoredGroup::Id(Label::read(&path).map_or(name, |label| label.key())),
            };
            if found.stores.len() > limits::STORED_GROUPS || is_large(&path) || has_commands(&path)
            {
                let record = Record::read(&path);
                if let (Some(record), StoredGroup::Id(key)) = (&record, item)
                    && let Some(used) = used_name(&key, &record.name, &record.family)
                    && !is_copy
                    && (found.stores.len() > limits::STORED_GROUPS
                        || is_large(&path)
                        || has_content(&path))
                {
                    found.names.insert(name, used);
                }
                let family = record.map(|record| record.family);
                let tag = (!is_copy).then(|| match item {
                    StoredGroup::Id(key) => StoreTag::of_key(&key),
                    _ => StoreTag::IN_ZONE,
                });
                found
                    .stores
                    .insert(name, Store { tag, ..Store::new(item, State::Unopened(family)) });
            }
        }
        found
    }
}

impl Store {
    const fn new(item: StoredGroup, state: State) -> Self {
        Self { item, state, summary: None, tag: None }
    }

    const fn is_closed(&self) -> bool {
        matches!(self.state, State::Unopened(_) | State::Closed)
    }
}

/// Returns the id that all groups with this group's key share.
pub(crate) fn key(group: &GroupConfig) -> GroupId {
    group.key.group_of(&UniqueId::zero())
}

const fn item(group: &GroupConfig) -> StoredGroup {
    if group.is_zoned() { StoredGroup::InZone } else { StoredGroup::Id(group.id) }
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
        let store = |id| (id, Store::new(StoredGroup::Id(id), State::Unopened(None)));
        let advertised = |count| {
            let stores = (0..count).map(GroupId::from_usize).map(store).collect();
            StoredGroups { stores, ..StoredGroups::default() }.advertised()
        };
        assert!(!advertised(limits::STORED_GROUPS).contains(&StoredGroup::Unlisted));
        let full = advertised(limits::GROUPS);
        assert!(full.len() == limits::STORED_GROUPS + 1 && full.contains(&StoredGroup::Unlisted));
    }
}
