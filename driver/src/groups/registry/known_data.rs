//! The driver's part in telling peers which data exists: it edits the node's record, and saves the
//! stores of its peers. See ADR 0068.

use std::sync::{Arc, Mutex};

use mosaik_proto::{
    discovery::Abilities,
    groups::NodeInput,
    ids::GroupId,
    internal::known_data::{self, KnownStore, StoreRole, StoreTag},
};
use mosaik_storage::internal::Directory;

use super::{Registry, deletion::NO_GROUP};
use crate::{
    data_dir::{copy_mark, known_stores_file},
    groups::{config::GroupConfig, persist::stored_groups},
    shared::Shared,
    sync::{event_source::Source, watch::lock},
};

/// The stores of peers, on their way from and to the disk.
#[derive(Debug)]
pub(super) struct SavedStores {
    /// What the core has not been given yet.
    unreported: Mutex<Vec<KnownStore>>,
    /// The latest list, until a write takes it.
    unsaved: Mutex<Option<Vec<KnownStore>>>,
    /// Serializes the writes.
    writing: Mutex<()>,
}

impl SavedStores {
    pub(super) fn new(shared: &Shared, loaded: Vec<KnownStore>) -> Self {
        if !loaded.is_empty() {
            shared.inbox.push(Source::Group(NO_GROUP));
        }
        Self {
            unreported: Mutex::new(loaded),
            unsaved: Mutex::default(),
            writing: Mutex::default(),
        }
    }
}

impl Registry {
    /// Adds a flag to this node's record.
    pub(in crate::groups) fn set_flag(&self, flag: Abilities) {
        // A flag takes no room, so this cannot fail.
        let _ = self.shared.edit(|entry| known_data::set_flag(entry, flag));
    }

    /// GRP-166: lists or withdraws the tag of an open store.
    pub(in crate::groups) fn on_kept_store(
        self: &Arc<Self>,
        group: &GroupConfig,
        role: StoreRole,
        zone: StoreTag,
    ) {
        let tag =
            if group.is_zoned() { zone } else { StoreTag::of_key(&stored_groups::key(group)) };
        let tag = (role == StoreRole::Data).then_some(tag);
        self.change_stored(|stored| stored.set_tag(&group.id, tag));
        if group.store_dir.is_some()
            && self.stored(|it| it.set_copy(group.id, role == StoreRole::Copy))
        {
            let this = Arc::clone(self);
            let group = group.id;
            self.shared.background.run(move || this.save_copy_mark(group));
        }
    }

    /// Records whether a store is a reader's copy, which the next start cannot tell from its log.
    fn save_copy_mark(&self, group: GroupId) {
        let _writing = lock(&self.known_stores.writing);
        let is_copy = self.stored(|stored| stored.is_copy(&group));
        if let Some(dir) = &self.shared.data_dir
            && let Err(error) = copy_mark::set(&dir.dir().join(group.to_string()), is_copy)
        {
            tracing::debug!(%group, %error, "cannot record whether the store is a reader's copy");
        }
    }

    /// GRP-168: lists the stores of departed peers. A full record leaves that to other nodes.
    pub(in crate::groups) fn on_departed_stores(&self, stores: &[KnownStore]) {
        let _ = self.shared.edit(|entry| known_data::set_departed_stores(entry, stores));
    }

    /// Takes the saved stores, unless the core has been given them.
    pub(in crate::groups) fn take_known_stores(&self) -> NodeInput {
        NodeInput::KnownStores(std::mem::take(&mut *lock(&self.known_stores.unreported)))
    }

    /// GRP-169: saves the stores of peers.
    pub(in crate::groups) fn on_known_stores(self: &Arc<Self>, stores: Vec<KnownStore>) {
        let is_queued = lock(&self.known_stores.unsaved).replace(stores).is_some();
        if !is_queued {
            let this = Arc::clone(self);
            self.shared.background.run(move || this.save_known_stores());
        }
    }

    fn save_known_stores(&self) {
        let _writing = lock(&self.known_stores.writing);
        let stores = lock(&self.known_stores.unsaved).take();
        let dir = self.shared.data_dir.as_ref().filter(|dir| dir.is_held());
        if let Some((dir, stores)) = dir.zip(stores)
            && let Err(error) = known_stores_file::store(&Directory::new(dir.dir()), &stores)
        {
            tracing::debug!(%error, "cannot save which groups peers have on their disks; other nodes tell that again after a restart");
        }
    }
}
