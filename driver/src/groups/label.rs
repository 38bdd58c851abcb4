//! The label of a store, which says whose it is, and the labels of a data directory.

use std::{
    collections::HashMap,
    ffi::{OsStr, OsString},
    fs::{self, File},
    io::{self, Write},
    path::Path,
    sync::Mutex,
};

use mosaik_proto::{
    NetworkId,
    groups::GroupKey,
    ids::{GroupId, UniqueId},
};
use serde::{Deserialize, Serialize};

use crate::{
    storage::{StoreError, directory::Owner},
    sync::cell::lock,
};

/// The file that says whose store a directory is.
const LABEL: &str = "group";

/// The file that holds [`About`].
const ABOUT: &str = "about";

/// The line in the label that says that there is, or was, a log.
const BEGUN: &str = "A log was begun here. To begin anew, remove the whole directory.";

/// The owner of a store: a group and its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Label {
    group: GroupId,
    /// An id that all groups of one key have in common.
    key: UniqueId,
    machine: UniqueId,
}

/// The labels that this node has read, by the names of their directories. A store is named by its group's id, which is made
/// of the key and the machine that the label tells: what a name means never changes, and is read once.
#[derive(Debug, Default)]
pub(crate) struct Labels {
    known: Mutex<HashMap<OsString, Label>>,
    #[cfg(test)]
    pub(super) reads: std::sync::atomic::AtomicUsize,
}

impl Labels {
    /// The label of the store with this name in a data directory, if it is one and has a label.
    pub(super) fn of(&self, home: &Path, name: &OsStr) -> Option<Label> {
        if let Some(label) = lock(&self.known).get(name) {
            return Some(*label);
        }
        let id = store_id(name)?;
        #[cfg(test)]
        self.reads.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let label = Label::read(&home.join(name))?;
        // Who renamed a store may put another one in its place.
        if label.group == id {
            lock(&self.known).insert(name.to_owned(), label);
        }
        Some(label)
    }
}

/// The owner of a directory that an application chose.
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
                    "{} holds data of another {what}, and nothing of it was touched: join with what it \
                     belongs to, or with another directory",
                    path.display()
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
    /// The label of the group with this key and a machine with this signature.
    pub(crate) fn new(key: &GroupKey, machine: UniqueId) -> Self {
        Self { group: key.group_of(&machine), key: key.group_of(&UniqueId::zero()), machine }
    }

    /// The name of the group's store in a data directory.
    pub(super) fn name(&self) -> String {
        self.group.to_string()
    }

    pub(super) const fn machine(&self) -> UniqueId {
        self.machine
    }

    /// True if both are stores of groups with one key.
    pub(super) fn has_key_of(&self, other: &Self) -> bool {
        self.key == other.key
    }

    /// Reads a directory's label; nothing if an earlier version made the directory, or the file is
    /// no label.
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

    /// A checksum that tells a label from a damaged one, which says nothing.
    fn check(&self) -> UniqueId {
        UniqueId::from_parts(&[self.group, self.key, self.machine])
    }

    /// Writes the label. A disk that is full has room for it another time.
    fn write(&self, path: &Path, more: &str) {
        if let Err(error) = self.try_write(path, more) {
            tracing::debug!(?path, %error, "the label of a store stays as it is");
        }
    }

    /// Replaces the label of a store that another version of the same types has written.
    pub(super) fn replace(&self, path: &Path) -> io::Result<()> {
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
        let temporary = path.join(format!("{LABEL}.tmp"));
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(temporary, path.join(LABEL))
    }
}

/// What tools show about a store. Released versions record neither field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct About {
    pub(crate) network: Option<NetworkId>,
    pub(crate) name: Option<String>,
}

impl About {
    pub(crate) fn read(path: &Path) -> Self {
        let text = fs::read_to_string(path.join(ABOUT)).unwrap_or_default();
        let (network, rest) = text.split_once('\n').unwrap_or_default();
        let network = network.strip_prefix("network: ").and_then(|id| store_id(id.as_ref()));
        let name = rest.strip_prefix("name: ").and_then(|name| name.strip_suffix('\n'));
        Self { network, name: name.map(str::to_owned) }
    }

    /// Updates the file if it differs. Needs no sync, because every start repeats it.
    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        let Some(network) = self.network.filter(|_| Self::read(path) != *self) else {
            return Ok(());
        };
        let name = self.name.as_ref().map(|name| format!("name: {name}\n")).unwrap_or_default();
        fs::write(path.join(ABOUT), format!("network: {network}\n{name}"))
    }
}

/// The group whose store has this name; nothing if it is no store's.
pub(crate) fn store_id(name: &OsStr) -> Option<GroupId> {
    let name = name.to_str()?;
    name.parse::<GroupId>().ok().filter(|id| id.to_string() == name)
}

pub(super) fn misplaced(why: String) -> io::Error {
    io::Error::other(StoreError::Misplaced(why))
}
