//! Copies in memory of small files, from which those are repaired (STORE-82).

use std::{
    collections::BTreeMap,
    fmt,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use mosaik_os::internal::{
    Fsync,
    fs::{self, File},
};

/// The contents of files, by their paths.
#[derive(Default)]
pub struct KeptFiles(BTreeMap<PathBuf, Vec<u8>>);

impl KeptFiles {
    /// Takes the present contents of a file as the right ones. One that cannot be read is not repaired.
    pub fn keep(&mut self, path: PathBuf) {
        match fs::read(&path) {
            Ok(bytes) => self.0.insert(path, bytes),
            Err(_) => self.0.remove(&path),
        };
    }

    /// Rewrites the files that differ or are missing, and returns their paths.
    pub fn repair(&self) -> Vec<PathBuf> {
        let mut repaired = Vec::new();
        for (path, bytes) in &self.0 {
            let is_damaged = match fs::read(path) {
                Ok(found) => found != *bytes,
                Err(error) => is_damage(&error),
            };
            if !is_damaged {
                continue;
            }
            match replace(path, bytes) {
                Ok(()) => repaired.push(path.clone()),
                Err(error) => {
                    tracing::warn!(?path, %error, "cannot repair a corrupt or missing file")
                }
            }
        }
        repaired
    }
}

/// One of the files is the node's secret key.
impl fmt::Debug for KeptFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

/// Returns true if a file is missing or the device cannot read it. Other errors, such as a lack of
/// file descriptors, say nothing about the file.
pub(super) fn is_damage(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    error.kind() == io::ErrorKind::NotFound || cfg!(unix) && error.raw_os_error() == Some(EIO)
}

/// Replaces a file atomically and durably with one that only its owner can read.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_with(path, &|file| file.write_all(bytes))
}

/// Like [`replace`], for contents that depend on the new file.
pub fn replace_with(path: &Path, write: &dyn Fn(&mut File) -> io::Result<()>) -> io::Result<()> {
    fs::replace(path, &|file| write(file).and_then(|()| file.sync_all()))?;
    path.parent().map_or(Ok(()), Fsync::directory)
}
