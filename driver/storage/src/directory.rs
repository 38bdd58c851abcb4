//! Implements [`Disk`] with a directory of the local file system.

use std::{
    fmt,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use mosaik_os::internal::{
    Fsync,
    fs::{self, OpenOptions, TryLockError},
    simulation,
};

use super::{
    disk::{Disk, DiskFile, FreeSpace},
    file_lock::FileLock,
    lock_holder,
    permissions::create_private_dir,
};

/// Hooks with which the group that owns a store directory checks and labels it.
pub trait Owner: Send + Sync + fmt::Debug {
    /// Runs before the directory is created or locked, to migrate a store that has an older name.
    fn settle(&self) -> io::Result<()>;

    /// Labels the locked directory, or fails if it belongs to another owner.
    fn claim(&self, path: &Path) -> io::Result<()>;

    /// Records in the directory that a log has been created in it.
    fn note_begun(&self, path: &Path);

    /// Returns true if a log has ever been created in the directory.
    fn was_begun(&self, path: &Path) -> bool;
}

/// A store directory on the local file system.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    writable: bool,
    lock: Option<FileLock>,
    owner: Option<Box<dyn Owner>>,
}

impl Directory {
    /// A directory whose files are opened for reading and writing.
    pub fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), writable: true, lock: None, owner: None }
    }

    /// A directory whose files are opened for reading only.
    pub fn read_only(path: &Path) -> Self {
        Self { writable: false, ..Self::new(path) }
    }

    pub(super) fn of(path: &Path, owner: Box<dyn Owner>) -> Self {
        Self { owner: Some(owner), ..Self::new(path) }
    }
}

/// The name of the file that is locked while the directory is in use.
pub const LOCK: &str = "lock";

impl Disk for Directory {
    fn lock(&mut self) -> io::Result<()> {
        if self.lock.is_some() {
            return Ok(());
        }
        self.owner.as_ref().map_or(Ok(()), |owner| owner.settle())?;
        let at = |error: io::Error| {
            io::Error::new(error.kind(), format!("{}: {error}", self.path.display()))
        };
        create_private_dir(&self.path).map_err(at)?;
        let options =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).clone();
        let lock = FileLock(options.open(self.path.join(LOCK)).map_err(at)?);
        let mut file = &lock.0;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error))
                if matches!(
                    error.kind(),
                    io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput
                ) =>
            {
                let why = "this file system does not support file locks; use a data directory on one that does";
                return Err(at(io::Error::new(error.kind(), format!("{why} ({error})"))));
            }
            Err(TryLockError::Error(error)) => return Err(at(error)),
        }
        self.owner.as_ref().map_or(Ok(()), |owner| owner.claim(&self.path))?;
        // Write this process's name for other processes' error messages. Best effort: the disk may
        // be full.
        let _ = file.set_len(0).and_then(|()| file.write_all(lock_holder::me().as_bytes()));
        // Make the entries of newly created directories durable. Best effort: not every system can
        // sync a directory, and an ancestor may be unreadable.
        for above in self.path.ancestors().skip(1) {
            let _ = Fsync::directory(above);
        }
        self.lock = Some(lock);
        Ok(())
    }

    fn holder(&self) -> Option<String> {
        let said = fs::read_to_string(self.path.join(LOCK)).ok()?;
        // Another version may write more lines, and earlier ones wrote nothing.
        let said = said.lines().next()?.trim();
        (!said.is_empty()).then(|| said.to_owned())
    }

    fn note_begun(&self) {
        if let Some(owner) = &self.owner {
            owner.note_begun(&self.path);
        }
    }

    fn was_begun(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.was_begun(&self.path))
    }

    fn free_space(&self) -> Option<FreeSpace> {
        let path = self.path.clone();
        // Handles call the function, possibly from outside of a simulation.
        Some(match simulation::current() {
            Some(system) => Box::new(move || system.files().free_space(&path).ok()),
            None => Box::new(move || real_free_space(&path)),
        })
    }

    fn device(&self) -> Option<u64> {
        let (device, _) = fs::metadata(&self.path).ok()?.id?;
        Some(device)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // Store files have ASCII names, so skip names that are not Unicode.
            names.extend(entry?.file_name().into_string().ok());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(self.writable).open(self.path.join(name))?;
        Ok(Box::new(file))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let path = self.path.join(name);
        let options = OpenOptions::new().read(true).write(true).create(true).truncate(true).clone();
        Ok(Box::new(options.open(path)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        Fsync::directory(&self.path)
    }
}

#[cfg(unix)]
fn real_free_space(path: &Path) -> Option<u64> {
    // Some file systems, such as ramfs and many that use FUSE, report no size at all.
    let volume = rustix::fs::statvfs(path).ok().filter(|volume| volume.f_blocks > 0)?;
    Some(volume.f_bavail.saturating_mul(volume.f_frsize))
}

#[cfg(not(unix))]
const fn real_free_space(_: &Path) -> Option<u64> {
    None
}
