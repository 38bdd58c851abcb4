//! The label file that records which group owns a store directory, and a cache of those labels.

use std::{
    collections::HashMap,
    ffi::{OsStr, OsString},
    io::{self, Write},
    path::Path,
    sync::Mutex,
};

use mosaik_os::internal::fs::{self, File};
use mosaik_proto::{
    NetworkId,
    groups::GroupKey,
    ids::{GroupId, UniqueId},
};
use mosaik_storage::internal::Owner;
use serde::{Deserialize, Serialize};

use crate::{storage::StoreError, sync::watch::lock};

/// The name of the label file.
const LABEL: &str = "group";

/// The file that holds [`About`].
const ABOUT: &str = "about";

/// The line in the label file which records that a log was created. Part of the stored format.
const BEGUN: &str = "A log was begun here. To begin anew, remove the whole directory.";

/// The owner of a store: a group and its state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Label {
    group: GroupId,
    /// An id that all groups of one key have in common.
    key: UniqueId,
    machine: UniqueId,
}

/// A cache of the labels that this node has read, by directory name. A directory is named after a
/// hash of the key and state machine in its label, so a cached label never becomes wrong.
#[derive(Debug, Default)]
pub(crate) struct Labels {
    known: Mutex<HashMap<OsString, Label>>,
    #[cfg(test)]
    pub(crate) reads: std::sync::atomic::AtomicUsize,
}

impl Labels {
    /// Drops the label of a store that was removed.
    pub(crate) fn forget(&self, name: &OsStr) {
        lock(&self.known).remove(name);
    }

    /// Returns the label of the subdirectory `name`, if that is a labelled store.
    pub(crate) fn of(&self, data_dir: &Path, name: &OsStr) -> Option<Label> {
        if let Some(label) = lock(&self.known).get(name) {
            return Some(*label);
        }
        let id = store_id(name)?;
        #[cfg(test)]
        self.reads.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let label = Label::read(&data_dir.join(name))?;
        // Do not cache the label of a renamed store: another store may replace it.
        if label.group == id {
            lock(&self.known).insert(name.to_owned(), label);
        }
        Some(label)
    }
}

/// Keeps another group from using a store directory that the application chose.
impl Owner for Label {
    fn settle(&self) -> io::Result<()> {
        Ok(())
    }

    fn claim(&self, path: &Path) -> io::Result<()> {
        match Self::read(path) {
            Some(label) if label == *self => Ok(()),
            Some(label) => {
                let what = if label.key == self.key { "state machine" } else { "group" };
                Err(misplaced(format!(
                    "{} holds data of another {what} (group {}, expected {}); nothing was changed. Use the key and state machine that wrote it, or a different directory",
                    path.display(),
                    label.group,
                    self.group
                )))
            }
            None => {
                self.write(path, "");
                Ok(())
            }
        }
    }

    fn note_begun(&self, path: &Path) {
        if !self.was_begun(path) {
            self.write(path, BEGUN);
        }
    }

    fn was_begun(&self, path: &Path) -> bool {
        let text = fs::read_to_string(path.join(LABEL)).unwrap_or_default();
        Self::read(path).is_some() && text.lines().any(|line| line == BEGUN)
    }
}

impl Label {
    /// Creates the label of the group with this key and state machine signature.
    pub(crate) fn new(key: &GroupKey, machine: UniqueId) -> Self {
        Self { group: key.group_of(&machine), key: key.group_of(&UniqueId::zero()), machine }
    }

    /// Creates the label of an eventual collection. It shares no id with a group of the same key.
    pub(crate) fn eventual(id: GroupId, key: &GroupKey, types: UniqueId) -> Self {
        Self { group: id, key: key.group_of(&"eventual".into()), machine: types }
    }

    /// The name of the group's store in a data directory.
    pub(crate) fn name(&self) -> String {
        self.group.to_string()
    }

    pub(crate) const fn machine(&self) -> UniqueId {
        self.machine
    }

    /// The id that all groups with this label's key share.
    pub(crate) const fn key(&self) -> UniqueId {
        self.key
    }

    /// Returns true if both labels belong to groups with the same key.
    pub(crate) fn has_key_of(&self, other: &Self) -> bool {
        self.key == other.key
    }

    /// Reads a directory's label. Returns `None` if the file is corrupt or missing, as it is in
    /// a store that is named after a legacy id.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        let text = fs::read_to_string(path.join(LABEL)).ok()?;
        let field = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name))?;
            line.trim().parse::<UniqueId>().ok()
        };
        let label =
            Self { group: field("group:")?, key: field("key:")?, machine: field("machine:")? };
        (field("check:") == Some(label.check())).then_some(label)
    }

    /// The checksum of the label, which detects a corrupt file.
    fn check(&self) -> UniqueId {
        UniqueId::from_parts(&[self.group, self.key, self.machine])
    }

    /// Writes the label. A failure, such as a full disk, is only logged: the next start retries.
    fn write(&self, path: &Path, more: &str) {
        if let Err(error) = self.try_write(path, more) {
            tracing::debug!(?path, %error, "cannot write the file that names the store's group");
        }
    }

    /// Replaces the label of a store that another version of the same types has written.
    pub(crate) fn replace(&self, path: &Path) -> io::Result<()> {
        match Self::read(path) {
            Some(label) if label != *self && label.has_key_of(self) => {
                self.try_write(path, if label.was_begun(path) { BEGUN } else { "" })
            }
            _ => Ok(()),
        }
    }

    /// Labels a directory that has a log.
    pub(crate) fn write_begun(&self, path: &Path) -> io::Result<()> {
        self.try_write(path, BEGUN)
    }

    fn try_write(&self, path: &Path, more: &str) -> io::Result<()> {
        let Self { group, key, machine } = self;
        let text = format!(
            "This directory is one member's store of a mosaik group.\n\
             group: {group}\nkey: {key}\nmachine: {machine}\ncheck: {}\n{more}\n",
            self.check()
        );
        fs::replace(&path.join(LABEL), &|file| {
            file.write_all(text.as_bytes())?;
            file.sync_all()
        })
    }
}

/// The network and group name that tools show for a store. A store may record neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    pub(crate) network: Option<NetworkId>,
    /// The name, followed by the suffix of a [`StoreKind`]. Backup files have no field for the kind.
    name: Option<String>,
}

/// The stores that a node does not advertise by the keys of their groups (GRP-90).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreKind {
    Zoned,
    /// An eventual collection that is, or may be, in a zone.
    Eventual,
    /// An eventual collection that is in no zone. It is advertised by its id (EVT-23).
    ListedEventual,
}

impl StoreKind {
    const fn suffix(self) -> &'static str {
        match self {
            Self::Zoned => "\nkind: zoned",
            Self::Eventual => "\nkind: eventual",
            Self::ListedEventual => "\nkind: listed eventual",
        }
    }
}

impl About {
    pub(crate) fn new(network: NetworkId, name: Option<&str>, kind: Option<StoreKind>) -> Self {
        let suffixed = kind.map(|kind| [name.unwrap_or_default(), kind.suffix()].concat());
        Self { network: Some(network), name: suffixed.or_else(|| name.map(str::to_owned)) }
    }

    /// Returns the declared name of the group.
    pub fn name(&self) -> Option<&str> {
        let name = self.name.as_deref()?;
        let Some(kind) = self.kind() else { return Some(name) };
        name.strip_suffix(kind.suffix()).filter(|name| !name.is_empty())
    }

    pub(crate) fn kind(&self) -> Option<StoreKind> {
        let name = self.name.as_deref()?;
        let kinds = [StoreKind::Zoned, StoreKind::Eventual, StoreKind::ListedEventual];
        kinds.into_iter().find(|it| name.ends_with(it.suffix()))
    }

    /// Returns true for the store of an eventual collection.
    pub fn is_eventual(&self) -> bool {
        matches!(self.kind(), Some(StoreKind::Eventual | StoreKind::ListedEventual))
    }

    /// Reads the description in a store. A missing file gives an empty one.
    pub fn read(path: &Path) -> Self {
        let text = fs::read_to_string(path.join(ABOUT)).unwrap_or_default();
        let (network, rest) = text.split_once('\n').unwrap_or_default();
        let network = network.strip_prefix("network: ").and_then(|id| store_id(id.as_ref()));
        let name = rest.strip_prefix("name: ").and_then(|name| name.strip_suffix('\n'));
        Self { network, name: name.map(str::to_owned) }
    }

    /// Rewrites the `about` file if its contents differ. It is synced, because a collection that stays
    /// closed has no other record of its name and its zone.
    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        let Some(network) = self.network.filter(|_| Self::read(path) != *self) else {
            return Ok(());
        };
        let name = self.name.as_ref().map(|name| format!("name: {name}\n")).unwrap_or_default();
        let mut file = File::create(path.join(ABOUT))?;
        file.write_all(format!("network: {network}\n{name}").as_bytes())?;
        file.sync_all()
    }
}

/// Parses a directory name as a group id. Returns `None` if it is not the name of a store.
pub fn store_id(name: &OsStr) -> Option<GroupId> {
    let name = name.to_str()?;
    name.parse::<GroupId>().ok().filter(|id| id.to_string() == name)
}

pub(crate) fn misplaced(why: String) -> io::Error {
    io::Error::other(StoreError::Misplaced(why))
}
