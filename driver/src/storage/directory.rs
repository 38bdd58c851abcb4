//! A directory of this machine as a disk, and differences between operating systems.

use std::{
    fmt,
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use super::{
    disk::{Disk, DiskFile},
    holder,
};

/// The owner of a directory, where that is known.
pub(crate) trait Owner: Send + Sync + fmt::Debug {
    /// Prepares the directory before it is created or locked: what belongs there may have another
    /// name.
    fn settle(&self) -> io::Result<()>;

    /// Takes the directory, which is locked, unless it is another owner's.
    fn claim(&self, path: &Path) -> io::Result<()>;

    /// Remembers in this directory that a store was begun in it.
    fn note_begun(&self, path: &Path);

    /// True if a store was begun in this directory.
    fn was_begun(&self, path: &Path) -> bool;
}

/// A directory of this machine.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    writable: bool,
    lock: Option<File>,
    owner: Option<Box<dyn Owner>>,
}

impl Directory {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), writable: true, lock: None, owner: None }
    }

    /// A directory whose files are opened for reading only.
    pub(crate) fn read_only(path: &Path) -> Self {
        Self { writable: false, ..Self::new(path) }
    }

    pub(super) fn of(path: &Path, owner: Box<dyn Owner>) -> Self {
        Self { owner: Some(owner), ..Self::new(path) }
    }
}

/// The file that whoever uses the directory has locked.
pub(crate) const LOCK: &str = "lock";

impl Disk for Directory {
    fn lock(&mut self) -> io::Result<()> {
        if self.lock.is_some() {
            return Ok(());
        }
        self.owner.as_ref().map_or(Ok(()), |owner| owner.settle())?;
        let at = |error: io::Error| {
            io::Error::new(error.kind(), format!("{}: {error}", self.path.display()))
        };
        fs::create_dir_all(&self.path).map_err(at)?;
        let options =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).clone();
        let file = options.open(self.path.join(LOCK)).map_err(at)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) if is_missing(&error) => {
                let why = "this file system cannot lock files: keep the data on another";
                return Err(at(io::Error::new(error.kind(), format!("{why} ({error})"))));
            }
            Err(TryLockError::Error(error)) => return Err(at(error)),
        }
        self.owner.as_ref().map_or(Ok(()), |owner| owner.claim(&self.path))?;
        // The file tells others who uses the directory; a full disk has no room for that.
        let _ = file.set_len(0).and_then(|()| (&file).write_all(holder::me().as_bytes()));
        // The names of the directory, and of those above that were made with it, must survive as
        // well. Not every system can sync them, and not every one is ours to open.
        for above in self.path.ancestors().skip(1) {
            let _ = sync_directory(above);
        }
        self.lock = Some(file);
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

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // A name that is not Unicode is none of ours.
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
        sync_directory(&self.path)
    }
}

#[cfg(unix)]
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    match File::open(path)?.sync_all() {
        // Shared folders of virtual machines, and some file systems in user space, cannot sync
        // names: they keep them by themselves, or not at all.
        Err(error) if is_missing(&error) => Ok(()),
        synced => synced,
    }
}

/// The error for a request that a file system does not know.
const ENOTTY: i32 = 25;

/// True if the file system has no such operation; other errors say that it failed.
fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput)
}

/// Does nothing: these systems cannot open directories, and their file systems keep names.
#[cfg(not(unix))]
pub(crate) fn sync_directory(_: &Path) -> io::Result<()> {
    Ok(())
}

impl DiskFile for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        #[cfg(unix)]
        return std::os::unix::fs::FileExt::read_at(self, into, at);
        #[cfg(windows)]
        return std::os::windows::fs::FileExt::seek_read(self, into, at);
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        #[cfg(unix)]
        return std::os::unix::fs::FileExt::write_at(self, bytes, at);
        #[cfg(windows)]
        return std::os::windows::fs::FileExt::seek_write(self, bytes, at);
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        // This syncs the length as well, where it changed.
        self.sync_data().map_err(|error| {
            // macOS is asked to have the drive write (`F_FULLFSYNC`); volumes of a network, and some in user
            // space, know no such thing, each in its own words.
            let unknown = cfg!(target_vendor = "apple") && error.raw_os_error() == Some(ENOTTY);
            if !unknown && !is_missing(&error) {
                return error;
            }
            let why = "this file system cannot make files durable: keep the data on another";
            io::Error::new(error.kind(), format!("{why} ({error})"))
        })
    }
}
