//! The file system and the wall clock, for code that must also run in the simulator.
//!
//! Items behave as those of the same name in `std::fs`, to which they forward unless a simulator has
//! [replaced the system](super::simulation) on this thread. Methods of `Path` such as `exists` always
//! use the real file system, so `clippy.toml` forbids them in such code.
//!
//! Unlike with `std`, only its owner can use a new file, unless [`OpenOptions::mode`] says otherwise.

mod access;
mod busy;
mod file;

pub use std::fs::TryLockError;
use std::{
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

pub use self::file::File;
pub use super::file_types::{DirEntry, Metadata, OpenOptions};
use super::simulation::{FileSystem, current};

/// The entries of a directory.
pub type ReadDir = Box<dyn Iterator<Item = io::Result<DirEntry>> + Send>;

/// Reads the wall clock.
#[must_use]
pub fn now() -> SystemTime {
    current().map_or_else(SystemTime::now, |system| system.now())
}

/// Reads a whole file.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a whole file as UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(File::open(path)?)
}

/// Creates or truncates a file and writes `contents`, without syncing.
pub fn write(path: impl AsRef<Path>, contents: impl AsRef<[u8]>) -> io::Result<()> {
    File::create(path)?.write_all(contents.as_ref())
}

/// Returns the metadata of a path, following symbolic links.
pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    let path = path.as_ref();
    dispatch(|files| files.metadata(path), || std::fs::metadata(path).map(Metadata::from))
}

/// Returns the metadata of a path, without following a symbolic link.
pub fn symlink_metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    let path = path.as_ref();
    dispatch(|files| files.metadata(path), || std::fs::symlink_metadata(path).map(Metadata::from))
}

/// Returns whether a path exists, or an error if that cannot be determined.
pub fn exists(path: impl AsRef<Path>) -> io::Result<bool> {
    let simulated = |files: &dyn FileSystem| match files.metadata(path.as_ref()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    };
    dispatch(simulated, || std::fs::exists(&path))
}

/// Returns true if a path is known to exist, as `Path::exists` does.
pub fn is_present(path: impl AsRef<Path>) -> bool {
    metadata(path).is_ok()
}

/// Lists a directory.
pub fn read_dir(path: impl AsRef<Path>) -> io::Result<ReadDir> {
    Ok(match current() {
        Some(system) => Box::new(system.files().read_dir(path.as_ref())?.into_iter().map(Ok)),
        None => Box::new(std::fs::read_dir(path)?.map(|entry| entry.map(DirEntry::from))),
    })
}

impl DirEntry {
    /// Returns the metadata of the entry, without following a symbolic link.
    pub fn metadata(&self) -> io::Result<Metadata> {
        symlink_metadata(&self.path)
    }
}

/// Creates a directory.
pub fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    dispatch(|files| files.create_dir(path.as_ref(), 0o755), || std::fs::create_dir(&path))
}

/// Creates a directory and its missing ancestors.
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    dispatch(|files| create_missing(files, path, 0o755), || std::fs::create_dir_all(path))
}

/// Like [`create_dir_all`], for directories that only their owner can use.
pub fn create_private_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let mut builder = std::fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    let path = path.as_ref();
    dispatch(|files| create_missing(files, path, 0o700), || builder.recursive(true).create(path))
}

/// Removes an empty directory.
pub fn remove_dir(path: impl AsRef<Path>) -> io::Result<()> {
    dispatch(|files| files.remove_dir(path.as_ref()), || std::fs::remove_dir(&path))
}

/// Removes a directory and everything in it.
pub fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    dispatch(|files| remove_tree(files, path.as_ref()), || std::fs::remove_dir_all(&path))
}

/// Removes a file.
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    dispatch(|files| files.remove_file(path.as_ref()), || std::fs::remove_file(&path))
}

/// Renames a file or directory, replacing a file or an empty directory. On Windows, it waits for about
/// two seconds if other handles prevent that.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let real = || busy::retry(|| std::fs::rename(&from, &to));
    dispatch(|files| files.rename(from.as_ref(), to.as_ref()), real)
}

/// Replaces a file atomically with one that only its owner can use. Calls for one path must not overlap.
///
/// It is durable only if `write` syncs the file, and the caller then syncs the directory.
pub fn replace(path: &Path, write: &dyn Fn(&mut File) -> io::Result<()>) -> io::Result<()> {
    let temporary = path.with_added_extension("tmp");
    replace_through(File::create(&temporary)?, &temporary, path, write)
}

/// Like [`replace`], with a `file` that the caller has created at `temporary`. A failure removes it.
pub fn replace_through(
    mut file: File,
    temporary: &Path,
    path: &Path,
    write: &dyn Fn(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let written = write(&mut file);
    drop(file);
    written.and_then(|()| rename(temporary, path)).inspect_err(|_| _ = remove_file(temporary))
}

/// Gives a file a second name.
pub fn hard_link(original: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    let original = original.as_ref();
    let link = link.as_ref();
    dispatch(|files| files.hard_link(original, link), || std::fs::hard_link(original, link))
}

/// Returns the absolute form of an existing path, without `..` and symbolic links.
pub fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    dispatch(|files| files.canonicalize(path.as_ref()), || std::fs::canonicalize(&path))
}

/// Makes a path absolute. A simulated process works in the root directory.
pub fn absolute(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    dispatch(|_| Ok(Path::new("/").join(&path)), || std::path::absolute(&path))
}

/// Changes the owner of a path, without following a symbolic link. A simulated host has one user.
#[cfg(unix)]
pub fn lchown(path: impl AsRef<Path>, uid: Option<u32>, gid: Option<u32>) -> io::Result<()> {
    let refuse = |_: &dyn FileSystem| Err(io::ErrorKind::PermissionDenied.into());
    dispatch(refuse, || std::os::unix::fs::lchown(path, uid, gid))
}

fn dispatch<T>(simulated: impl FnOnce(&dyn FileSystem) -> T, real: impl FnOnce() -> T) -> T {
    match current() {
        Some(system) => simulated(system.files()),
        None => real(),
    }
}

fn create_missing(files: &dyn FileSystem, path: &Path, mode: u32) -> io::Result<()> {
    if path.as_os_str().is_empty() || files.metadata(path).is_ok_and(|found| found.is_dir()) {
        return Ok(());
    }
    match (files.create_dir(path, mode), path.parent()) {
        (Err(error), Some(parent)) if error.kind() == io::ErrorKind::NotFound => {
            create_missing(files, parent, mode)?;
            files.create_dir(path, mode)
        }
        (created, _) => created,
    }
}

fn remove_tree(files: &dyn FileSystem, path: &Path) -> io::Result<()> {
    for entry in files.read_dir(path)? {
        if files.metadata(&entry.path)?.is_dir() {
            remove_tree(files, &entry.path)?;
        } else {
            files.remove_file(&entry.path)?;
        }
    }
    files.remove_dir(path)
}
