//! The driver's part in telling peers which data exists: it edits the node's record, and saves the
//! stores of its peers. See ADR 0068.

use std::sync::{Arc, Mutex};

use mosaik_proto::{
    groups::Fact,
    internal::known_data::{self, KnownStore, StoreTag},
};
use mosaik_storage::internal::Directory;

use super::{Registry, deletion::NO_GROUP};
use crate::{
    data_dir::known_stores_file,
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
    /// GRP-164: advertises that this node has stored commands.
    pub(in crate::groups) fn on_commands(&self) {
        // The flag takes no room in the record.
        let _ = self.shared.edit(known_data::set_has_commands);
    }

    /// GRP-88: advertises that this node has refused to open a log.
    pub(in crate::groups) fn on_refused_log(&self) {
        let _ = self.shared.edit(known_data::set_refused_log);
    }

    /// GRP-166: lists or withdraws the tag of an open store.
    pub(in crate::groups) fn on_kept_store(
        &self,
        group: &GroupConfig,
        keeps_data: bool,
        zone: StoreTag,
    ) {
        let tag =
            if group.is_zoned() { zone } else { StoreTag::of_key(&stored_groups::key(group)) };
        self.change_stored(|stored| stored.set_tag(&group.id, keeps_data.then_some(tag)));
    }

    /// GRP-168: lists the stores of departed peers. A full record leaves that to other nodes.
    pub(in crate::groups) fn on_departed_stores(&self, stores: &[KnownStore]) {
        let _ = self.shared.edit(|entry| known_data::set_departed_stores(entry, stores));
    }

    /// Takes the saved stores, unless the core has been given them.
    pub(in crate::groups) fn take_known_stores(&self) -> Fact {
        Fact::KnownStores(std::mem::take(&mut *lock(&self.known_stores.unreported)))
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
