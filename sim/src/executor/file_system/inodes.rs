//! The files and directories of a volume, and what a power loss leaves of them.
//!
//! A change of names is atomic. Syncing a directory makes its changes durable, and syncing a file
//! only its contents. A power loss keeps a random prefix of each directory's other changes.

use std::{
    ffi::OsString,
    io::{self, ErrorKind},
    time::SystemTime,
};

use mosaik_proto::{
    internal::sorted::{SortedMap, SortedSet},
    rng::Rng,
};

use crate::executor::file_contents::Contents;

/// The unit in which space is allocated.
pub(super) const BLOCK: u64 = 4_096;
pub(super) const ROOT: InodeId = InodeId(0);

/// The key of an inode, which is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InodeId(u64);

pub(super) struct Inodes {
    all: SortedMap<InodeId, Inode>,
    last: u64,
    /// The changes of names that are not durable yet, oldest first.
    unsynced: Vec<Vec<Edit>>,
}

pub(super) struct Inode {
    pub(super) attributes: Attributes,
    pub(super) body: Body,
    /// The space that the file keeps after a truncation, on a copy-on-write file system.
    pub(super) pinned: u64,
}

impl Inode {
    pub(super) fn allocated(&self) -> u64 {
        self.body.len().next_multiple_of(BLOCK).max(self.pinned)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Attributes {
    pub(super) device: Device,
    /// The number that programs see. Unlike the key, a restored snapshot has it again.
    pub(super) number: u64,
    pub(super) mode: u32,
    pub(super) created: SystemTime,
    pub(super) modified: SystemTime,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Device {
    Data,
    Backup,
}

pub(super) enum Body {
    File(Contents),
    Directory { now: Entries, synced: Entries },
}

pub(super) type Entries = SortedMap<OsString, InodeId>;

/// Sets or removes one entry of a directory.
pub(super) struct Edit {
    pub(super) directory: InodeId,
    pub(super) name: OsString,
    pub(super) target: Option<InodeId>,
}

/// A copy of a file, or of a directory with all that is in it.
pub(crate) struct Subtree {
    attributes: Attributes,
    /// `None` for a directory.
    contents: Option<Contents>,
    children: Vec<(OsString, Self)>,
}

impl Inodes {
    /// Creates an empty root directory.
    pub(super) fn new(now: SystemTime) -> Self {
        let attributes = Attributes {
            device: Device::Data,
            number: 0,
            mode: 0o755,
            created: now,
            modified: now,
        };
        let root = Inode { attributes, body: Body::directory(), pinned: 0 };
        Self { all: SortedMap::from([(ROOT, root)]), last: 0, unsynced: Vec::new() }
    }

    pub(super) fn get(&self, id: InodeId) -> &Inode {
        &self.all[&id]
    }

    pub(super) fn get_mut(&mut self, id: InodeId) -> &mut Inode {
        self.all.get_mut(&id).expect("an inode is kept while anything refers to it")
    }

    pub(super) fn entries(&self, id: InodeId) -> io::Result<&Entries> {
        match &self.get(id).body {
            Body::Directory { now, .. } => Ok(now),
            Body::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// Adds an inode that has no name yet.
    pub(super) fn add(
        &mut self,
        device: Device,
        mode: u32,
        now: SystemTime,
        body: Body,
    ) -> InodeId {
        self.last += 1;
        let attributes =
            Attributes { device, number: self.last, mode, created: now, modified: now };
        self.all.insert(InodeId(self.last), Inode { attributes, body, pinned: 0 });
        InodeId(self.last)
    }

    /// Changes names in one atomic step.
    pub(super) fn edit(&mut self, edits: Vec<Edit>, time: SystemTime) {
        for edit in &edits {
            let directory = self.get_mut(edit.directory);
            directory.attributes.modified = time;
            if let Body::Directory { now, .. } = &mut directory.body {
                edit.apply(now);
            }
        }
        self.unsynced.push(edits);
    }

    /// Makes the changes of a directory durable. A rename between two directories also needs the
    /// earlier changes of the other one.
    pub(super) fn sync_directory(&mut self, directory: InodeId) {
        let mut needed = SortedSet::from([directory]);
        let mut durable = Vec::new();
        for edits in std::mem::take(&mut self.unsynced).into_iter().rev() {
            if edits.iter().any(|edit| needed.contains(&edit.directory)) {
                needed.extend(edits.iter().map(|edit| edit.directory));
                durable.push(edits);
            } else {
                self.unsynced.push(edits);
            }
        }
        self.unsynced.reverse();
        for edits in durable.iter().rev() {
            self.persist(edits);
        }
    }

    pub(super) fn lose_power(&mut self, rng: &mut Rng) {
        // Mostly all or little is lost, so that each prefix of a long history can occur.
        let loss_ppm = [0, 50_000, 300_000, 1_000_000][rng.below(4) as usize];
        let mut cut_off = SortedSet::new();
        for edits in std::mem::take(&mut self.unsynced) {
            if rng.chance(loss_ppm) || edits.iter().any(|edit| cut_off.contains(&edit.directory)) {
                cut_off.extend(edits.iter().map(|edit| edit.directory));
            } else {
                self.persist(&edits);
            }
        }
        for inode in self.all.values_mut() {
            match &mut inode.body {
                Body::File(contents) => contents.lose_power(rng),
                Body::Directory { now, synced } => now.clone_from(synced),
            }
        }
    }

    /// Returns the bytes on the data device of all inodes that have a name or are `open`.
    pub(super) fn used(&self, open: impl Iterator<Item = InodeId>) -> u64 {
        let mut live = self.reachable(open.chain([ROOT]).collect(), false);
        live.remove(&ROOT);
        let inodes = live.into_iter().map(|id| self.get(id));
        let on_device = inodes.filter(|inode| inode.attributes.device == Device::Data);
        on_device.map(Inode::allocated).sum()
    }

    pub(super) fn has_name(&self, id: InodeId) -> bool {
        self.reachable(vec![ROOT], false).contains(&id)
    }

    /// Frees the inodes that are not `open`, have no name, and cannot get one back in a power loss.
    pub(super) fn collect_garbage(&mut self, open: impl Iterator<Item = InodeId>) {
        let mut roots: Vec<_> = open.chain([ROOT]).collect();
        for edit in self.unsynced.iter().flatten() {
            roots.push(edit.directory);
            roots.extend(edit.target);
        }
        let kept = self.reachable(roots, true);
        self.all.retain(|id, _| kept.contains(id));
    }

    /// Copies an inode and what is below it on the same device.
    pub(super) fn copy(&self, id: InodeId) -> Subtree {
        let Inode { attributes, body, .. } = self.get(id);
        let mut copy = Subtree { attributes: *attributes, contents: None, children: Vec::new() };
        match body {
            Body::File(contents) => copy.contents = Some(contents.copy()),
            Body::Directory { now, .. } => {
                for (name, child) in now {
                    if self.get(*child).attributes.device == attributes.device {
                        copy.children.push((name.clone(), self.copy(*child)));
                    }
                }
            }
        }
        copy
    }

    /// Adds durable inodes for the children of a copied directory, and returns their entries.
    pub(super) fn paste(&mut self, directory: &Subtree) -> Entries {
        let mut entries = Entries::new();
        for (name, child) in &directory.children {
            let body = if let Some(contents) = &child.contents {
                Body::File(contents.copy())
            } else {
                let now = self.paste(child);
                Body::Directory { synced: now.clone(), now }
            };
            // The copy may come from another volume, and new files must not repeat its numbers.
            self.last = self.last.max(child.attributes.number) + 1;
            self.all.insert(
                InodeId(self.last),
                Inode { attributes: child.attributes, body, pinned: 0 },
            );
            entries.insert(name.clone(), InodeId(self.last));
        }
        entries
    }

    fn persist(&mut self, edits: &[Edit]) {
        for edit in edits {
            if let Body::Directory { synced, .. } = &mut self.get_mut(edit.directory).body {
                edit.apply(synced);
            }
        }
    }

    fn reachable(&self, mut pending: Vec<InodeId>, with_synced: bool) -> SortedSet<InodeId> {
        let mut found = SortedSet::new();
        while let Some(id) = pending.pop() {
            if found.insert(id)
                && let Body::Directory { now, synced } = &self.get(id).body
            {
                pending.extend(now.values());
                if with_synced {
                    pending.extend(synced.values());
                }
            }
        }
        found
    }
}

impl Body {
    pub(super) const fn directory() -> Self {
        Self::Directory { now: Entries::new(), synced: Entries::new() }
    }

    pub(super) const fn is_directory(&self) -> bool {
        matches!(self, Self::Directory { .. })
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Self::File(contents) => contents.bytes().len() as u64,
            Self::Directory { .. } => BLOCK,
        }
    }
}

impl Edit {
    fn apply(&self, entries: &mut Entries) {
        match self.target {
            Some(target) => entries.insert(self.name.clone(), target),
            None => entries.remove(&self.name),
        };
    }
}
