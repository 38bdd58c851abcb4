//! How a member's store appears in the node's record (GRP-90, GRP-166).
//!
//! This follows `StoredGroups` of the built-in driver, for groups that are not in a zone.

use mosaik_proto::{
    discovery::StoredGroup,
    groups::{GroupConfig, GroupKey},
    ids::UniqueId,
    internal::known_data::{StoreRole, StoreTag},
};

/// The state of a store, as far as the record shows it.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The item in the list of stored groups.
    pub(crate) item: Option<StoredGroup>,
    /// The tag under which peers should remember the store.
    pub(crate) tag: Option<StoreTag>,
    /// True if the store is a reader's copy. This mark is on the disk, because the next start cannot
    /// tell that from the log.
    is_copy: bool,
}

/// What a member leaves on its disk when it closes.
pub(crate) enum Remains {
    /// The member has not loaded its store.
    Unchanged,
    /// The commands of a group in which the member votes.
    Data,
    /// Nothing that the group needs.
    Nothing,
}

impl Listing {
    /// Lists a store that has commands. Only its key is known until the program opens the group.
    pub(crate) fn on_start(&mut self, config: &GroupConfig, has_commands: bool) {
        self.is_copy &= has_commands;
        self.item = has_commands.then(|| StoredGroup::Id(key(config)));
        self.tag = (has_commands && !self.is_copy).then(|| StoreTag::of_key(&key(config)));
    }

    /// A listed store stays listed while it is open, because loading it and connecting take time.
    pub(crate) fn on_opened(&mut self, config: &GroupConfig) {
        self.item = self.item.map(|_| StoredGroup::Id(config.id));
    }

    pub(crate) fn on_role(&mut self, config: &GroupConfig, role: StoreRole) {
        self.tag = (role == StoreRole::Data).then(|| StoreTag::of_key(&key(config)));
        self.is_copy = role == StoreRole::Copy;
    }

    pub(crate) const fn on_closed(&mut self, config: &GroupConfig, remains: &Remains) {
        match remains {
            Remains::Unchanged if self.item.is_some() => {}
            Remains::Data => self.item = Some(StoredGroup::Id(config.id)),
            Remains::Unchanged | Remains::Nothing => (self.item, self.tag) = (None, None),
        }
    }
}

/// Returns the id that all groups with this group's key share.
pub(crate) fn key(config: &GroupConfig) -> UniqueId {
    GroupKey::new(config.secret).group_of(&UniqueId::zero())
}
