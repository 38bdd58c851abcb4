//! The operations of a volume, with the errors that Linux gives: paths, space and failing devices.

pub(super) mod handles;
pub(super) mod inodes;

use std::{
    ffi::OsString,
    io::{self, ErrorKind},
    path::{Component, Path, PathBuf},
    time::SystemTime,
};

use mosaik_proto::{
    host::fs::{DirEntry, Metadata, OpenOptions},
    internal::sorted::SortedMap,
    rng::Rng,
};

use self::{
    handles::Handles,
    inodes::{BLOCK, Body, Device, Edit, InodeId, Inodes, ROOT, Subtree},
};
use super::file_contents::{Change, Contents};

/// The mount point of the second device, below the root.
const BACKUP: &str = "backup";
/// The free space of a device without a capacity.
const PLENTY: u64 = 1 << 40;

pub(super) struct FileSystem {
    inodes: Inodes,
    pub(super) handles: Handles,
    pub(super) capacity: Option<u64>,
    pub(super) is_copy_on_write: bool,
    /// The host's wall clock at the current operation.
    pub(super) now: SystemTime,
    /// The error with which the data device fails the current operation, if it writes.
    pub(super) error: Option<ErrorKind>,
    rng: Rng,
}

/// The directory entry that a path names, which may not exist.
struct Place {
    directory: InodeId,
    name: OsString,
    target: Option<InodeId>,
}

impl FileSystem {
    pub(super) fn new(rng: Rng) -> Self {
        let now = SystemTime::UNIX_EPOCH;
        let mut inodes = Inodes::new(now);
        let backup = inodes.add(Device::Backup, 0o755, now, Body::directory());
        inodes.edit(vec![Edit { directory: ROOT, name: BACKUP.into(), target: Some(backup) }], now);
        inodes.sync_directory(ROOT);
        Self {
            inodes,
            handles: Handles::default(),
            capacity: None,
            is_copy_on_write: false,
            now,
            error: None,
            rng,
        }
    }

    // --- paths -----------------------------------------------------------------------------

    pub(super) fn find(&self, path: &Path) -> io::Result<InodeId> {
        Ok(self.walk(path)?.last().map_or(ROOT, |(_, id)| *id))
    }

    pub(super) fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        let names: PathBuf = self.walk(path)?.into_iter().map(|(name, _)| name).collect();
        Ok(Path::new("/").join(names))
    }

    pub(super) fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let entries = self.inodes.entries(self.find(path)?)?.iter().map(|(name, id)| DirEntry {
            path: path.join(name),
            inode: Some(self.inodes.get(*id).attributes.number),
        });
        Ok(entries.collect())
    }

    /// Finds, creates or truncates a file as the options say.
    pub(super) fn open(&mut self, path: &Path, options: &OpenOptions) -> io::Result<InodeId> {
        let creates = options.create || options.create_new;
        if !options.write && (creates || options.truncate || !options.read) {
            return Err(ErrorKind::InvalidInput.into());
        }
        let id = match self.find(path) {
            Ok(_) if options.create_new => return Err(ErrorKind::AlreadyExists.into()),
            Err(error) if error.kind() == ErrorKind::NotFound && creates => {
                let mode = options.mode.unwrap_or(0o644);
                return self.create(path, mode, Body::File(Contents::default()));
            }
            found => found?,
        };
        if options.write && self.is_directory(id) {
            return Err(ErrorKind::IsADirectory.into());
        }
        if options.truncate {
            self.set_len(id, 0)?;
        }
        Ok(id)
    }

    pub(super) fn create_dir(&mut self, path: &Path, mode: u32) -> io::Result<()> {
        if self.find(path).is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        self.create(path, mode, Body::directory()).map(drop)
    }

    pub(super) fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        let place = self.place(path)?;
        self.check_replaceable(&place, true)?;
        self.inodes.edit(vec![place.set(None)], self.now);
        Ok(())
    }

    pub(super) fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        let place = self.place(path)?;
        self.check_replaceable(&place, false)?;
        self.inodes.edit(vec![place.set(None)], self.now);
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let old = self.place(from)?;
        let new = self.place(to)?;
        let moved = old.target.ok_or(ErrorKind::NotFound)?;
        if new.target == Some(moved) {
            return Ok(());
        }
        if [old.directory, moved].iter().any(|id| self.device(*id) != self.device(new.directory)) {
            return Err(ErrorKind::CrossesDevices.into());
        }
        if self.walk(to.parent().unwrap_or(to))?.iter().any(|(_, above)| *above == moved) {
            return Err(ErrorKind::InvalidInput.into());
        }
        if new.target.is_some() {
            self.check_replaceable(&new, self.is_directory(moved))?;
        }
        self.inodes.edit(vec![old.set(None), new.set(Some(moved))], self.now);
        Ok(())
    }

    pub(super) fn hard_link(&mut self, original: &Path, link: &Path) -> io::Result<()> {
        let id = self.find(original)?;
        let place = self.place(link)?;
        if place.target.is_some() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        if self.device(id) != self.device(place.directory) {
            return Err(ErrorKind::CrossesDevices.into());
        }
        if self.is_directory(id) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        self.inodes.edit(vec![place.set(Some(id))], self.now);
        Ok(())
    }

    // --- inodes ----------------------------------------------------------------------------

    pub(super) fn metadata(&self, id: InodeId) -> Metadata {
        let inode = self.inodes.get(id);
        let attributes = inode.attributes;
        Metadata {
            is_dir: inode.body.is_directory(),
            is_file: !inode.body.is_directory(),
            len: inode.body.len(),
            id: Some((attributes.device as u64, attributes.number)),
            owner: None,
            mode: Some(attributes.mode),
            modified: Some(attributes.modified),
            created: Some(attributes.created),
        }
    }

    /// Returns true if an open file has a name or a second handle.
    pub(super) fn is_shared(&self, id: InodeId) -> bool {
        self.handles.inodes().filter(|open| *open == id).count() > 1 || self.inodes.has_name(id)
    }

    pub(super) fn set_mode(&mut self, id: InodeId, mode: u32) {
        self.inodes.get_mut(id).attributes.mode = mode;
    }

    pub(super) fn contents(&self, id: InodeId) -> io::Result<&Contents> {
        match &self.inodes.get(id).body {
            Body::File(contents) => Ok(contents),
            Body::Directory { .. } => Err(ErrorKind::IsADirectory.into()),
        }
    }

    /// Writes as many bytes as fit.
    pub(super) fn write_at(&mut self, id: InodeId, bytes: &[u8], at: u64) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        if self.is_copy_on_write && self.free_space(id) == 0 {
            return Err(ErrorKind::StorageFull.into());
        }
        let end = self.allocate(id, at + bytes.len() as u64);
        if end <= at {
            return Err(ErrorKind::StorageFull.into());
        }
        let count = (end - at) as usize;
        self.change(id, Change::Write(at as usize, bytes[..count].to_vec()))?;
        Ok(count)
    }

    /// Files have no holes, so growing one needs space.
    pub(super) fn set_len(&mut self, id: InodeId, length: u64) -> io::Result<()> {
        if self.allocate(id, length) < length {
            return Err(ErrorKind::StorageFull.into());
        }
        let before = self.inodes.get(id).allocated();
        self.change(id, Change::Length(length as usize))?;
        let keeps_extent = self.is_copy_on_write && length > 0;
        self.inodes.get_mut(id).pinned = if keeps_extent { before } else { 0 };
        Ok(())
    }

    pub(super) fn sync(&mut self, id: InodeId) -> io::Result<()> {
        if self.is_directory(id) {
            self.inodes.sync_directory(id);
            self.inodes.collect_garbage(self.handles.inodes());
            return Ok(());
        }
        self.check_device(id)?;
        if let Body::File(contents) = &mut self.inodes.get_mut(id).body {
            contents.sync();
        }
        Ok(())
    }

    // --- devices ---------------------------------------------------------------------------

    pub(super) fn used(&self) -> u64 {
        self.inodes.used(self.handles.inodes())
    }

    /// Returns the free bytes of the device that has this inode, in whole blocks.
    pub(super) fn free_space(&self, id: InodeId) -> u64 {
        let capacity = self.capacity.filter(|_| self.device(id) == Device::Data);
        capacity.map_or(PLENTY, |capacity| capacity.saturating_sub(self.used()) / BLOCK * BLOCK)
    }

    pub(super) fn close_files_of(&mut self, process: u32) {
        self.handles.close_all_of(process);
    }

    pub(super) fn lose_power(&mut self) {
        self.inodes.lose_power(&mut self.rng);
        self.inodes.collect_garbage(self.handles.inodes());
    }

    pub(super) fn snapshot(&self) -> Subtree {
        self.inodes.copy(ROOT)
    }

    /// Durably replaces all that is on the data device, with a snapshot or with nothing.
    pub(super) fn replace(&mut self, snapshot: Option<&Subtree>) {
        let old = self.inodes.entries(ROOT).into_iter().flat_map(SortedMap::keys);
        let old = old.filter(|name| *name != BACKUP);
        let mut edits: Vec<_> =
            old.map(|name| Edit { directory: ROOT, name: name.clone(), target: None }).collect();
        for (name, id) in snapshot.map(|root| self.inodes.paste(root)).unwrap_or_default() {
            edits.push(Edit { directory: ROOT, name, target: Some(id) });
        }
        self.inodes.edit(edits, self.now);
        self.inodes.sync_directory(ROOT);
        self.inodes.collect_garbage(self.handles.inodes());
    }

    /// Returns the entries from the root to the end of a path. Relative paths start at the root.
    fn walk(&self, path: &Path) -> io::Result<Vec<(OsString, InodeId)>> {
        if path.as_os_str().is_empty() {
            return Err(ErrorKind::NotFound.into());
        }
        let mut steps: Vec<(OsString, InodeId)> = Vec::new();
        for component in path.components() {
            let entries = self.inodes.entries(steps.last().map_or(ROOT, |(_, id)| *id))?;
            match component {
                Component::Normal(name) => {
                    steps.push((name.into(), *entries.get(name).ok_or(ErrorKind::NotFound)?));
                }
                Component::ParentDir => drop(steps.pop()),
                Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
            }
        }
        Ok(steps)
    }

    fn place(&self, path: &Path) -> io::Result<Place> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::InvalidInput)?;
        let directory = self.find(&Path::new("/").join(parent))?;
        let target = self.inodes.entries(directory)?.get(name).copied();
        Ok(Place { directory, name: name.into(), target })
    }

    fn create(&mut self, path: &Path, mode: u32, body: Body) -> io::Result<InodeId> {
        let place = self.place(path)?;
        self.check_device(place.directory)?;
        if self.free_space(place.directory) < body.len() {
            return Err(ErrorKind::StorageFull.into());
        }
        let id = self.inodes.add(self.device(place.directory), mode, self.now, body);
        self.inodes.edit(vec![place.set(Some(id))], self.now);
        Ok(id)
    }

    /// Fails unless the place has an empty directory, if `is_directory`, or else a file.
    fn check_replaceable(&self, place: &Place, is_directory: bool) -> io::Result<()> {
        let id = place.target.ok_or(ErrorKind::NotFound)?;
        if !is_directory {
            return self.contents(id).map(drop);
        }
        if self.device(id) != self.device(place.directory) {
            return Err(ErrorKind::ResourceBusy.into());
        }
        if !self.inodes.entries(id)?.is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        Ok(())
    }

    /// Returns the length, at most `wanted`, up to which a file can grow.
    fn allocate(&self, id: InodeId, wanted: u64) -> u64 {
        let allocated = self.inodes.get(id).body.len().next_multiple_of(BLOCK);
        if wanted <= allocated { wanted } else { wanted.min(allocated + self.free_space(id)) }
    }

    fn change(&mut self, id: InodeId, change: Change) -> io::Result<()> {
        self.check_device(id)?;
        let inode = self.inodes.get_mut(id);
        let Body::File(contents) = &mut inode.body else {
            return Err(ErrorKind::IsADirectory.into());
        };
        contents.change(change);
        inode.attributes.modified = self.now;
        Ok(())
    }

    fn check_device(&self, id: InodeId) -> io::Result<()> {
        let error = self.error.filter(|_| self.device(id) == Device::Data);
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    fn device(&self, id: InodeId) -> Device {
        self.inodes.get(id).attributes.device
    }

    fn is_directory(&self, id: InodeId) -> bool {
        self.inodes.get(id).body.is_directory()
    }
}

impl Place {
    fn set(self, target: Option<InodeId>) -> Edit {
        Edit { directory: self.directory, name: self.name, target }
    }
}
