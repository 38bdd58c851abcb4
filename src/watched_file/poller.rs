//! Reads a file again and again, to tell finished contents from a write in progress.
//!
//! Each read opens the path again, and so follows renames and symbolic links, unlike a notification
//! of the operating system.

use std::{
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use mosaik_os::internal::fs::File;

/// The result of one read.
pub type Contents = Result<Vec<u8>, Unreadable>;

/// Counts how long a file has stayed the same.
#[derive(Debug)]
pub struct FilePoller {
    path: PathBuf,
    read: fn(&Path) -> io::Result<Vec<u8>>,
    latest: Option<Contents>,
    repeats: u32,
}

impl FilePoller {
    /// `read` is usually [`read_up_to`] with a limit.
    pub fn new(path: &Path, read: fn(&Path) -> io::Result<Vec<u8>>) -> Self {
        Self { path: path.into(), read, latest: None, repeats: 0 }
    }

    /// Reads the file, which blocks. Also returns how many earlier reads in a row gave the same.
    pub fn poll(&mut self) -> (Contents, u32) {
        let contents = (self.read)(&self.path)
            .map_err(|error| Unreadable { kind: error.kind(), cause: error.to_string() });
        let is_same = self.latest.as_ref() == Some(&contents);
        self.repeats = if is_same { self.repeats.saturating_add(1) } else { 0 };
        self.latest = Some(contents.clone());
        (contents, self.repeats)
    }
}

/// Reads a file, or fails with [`io::ErrorKind::InvalidData`] if it is too large.
pub fn read_up_to(path: &Path, limit_mib: u64) -> io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    let limit = limit_mib << 20;
    File::open(path)?.take(limit + 1).read_to_end(&mut contents)?;
    if contents.len() as u64 > limit {
        let cause = format!("the file is larger than the limit of {limit_mib} MiB");
        return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
    }
    Ok(contents)
}

/// Why a file could not be read. Unlike an [`io::Error`], it can be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct Unreadable {
    /// The kind of the error.
    pub kind: io::ErrorKind,
    cause: String,
}
