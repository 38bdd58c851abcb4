//! The attributes of files, the entries of directories, and the options for opening a file.

use std::{ffi::OsString, path::PathBuf, time::SystemTime};

/// The attributes of a file or directory. Those that the system lacks are `None`.
#[derive(Clone, Debug)]
pub struct Metadata {
    /// True for a directory.
    pub is_dir: bool,
    /// True for a regular file.
    pub is_file: bool,
    /// The length in bytes.
    pub len: u64,
    /// The device and inode number.
    pub id: Option<(u64, u64)>,
    /// The ids of the user and the group.
    pub owner: Option<(u32, u32)>,
    /// The Unix permission bits.
    pub mode: Option<u32>,
    /// The time of the last change of the contents.
    pub modified: Option<SystemTime>,
    /// The birth time.
    pub created: Option<SystemTime>,
}

#[expect(clippy::len_without_is_empty, reason = "as in `std`")]
impl Metadata {
    /// Returns true for a directory.
    #[must_use]
    pub const fn is_dir(&self) -> bool {
        self.is_dir
    }

    /// Returns true for a regular file.
    #[must_use]
    pub const fn is_file(&self) -> bool {
        self.is_file
    }

    /// Returns the length in bytes.
    #[must_use]
    pub const fn len(&self) -> u64 {
        self.len
    }
}

impl From<std::fs::Metadata> for Metadata {
    fn from(real: std::fs::Metadata) -> Self {
        let portable = Self {
            is_dir: real.is_dir(),
            is_file: real.is_file(),
            len: real.len(),
            id: None,
            owner: None,
            mode: None,
            modified: real.modified().ok(),
            created: real.created().ok(),
        };
        #[cfg(unix)]
        {
            use std::os::unix::fs::MetadataExt as _;
            Self {
                id: Some((real.dev(), real.ino())),
                owner: Some((real.uid(), real.gid())),
                mode: Some(real.mode() & 0o7777),
                ..portable
            }
        }
        #[cfg(not(unix))]
        portable
    }
}

/// An entry of a directory.
#[derive(Clone, Debug)]
pub struct DirEntry {
    /// The path of the directory, joined with the entry's name.
    pub path: PathBuf,
    /// The inode number, where the system has one.
    pub inode: Option<u64>,
}

impl DirEntry {
    /// Returns the path of the directory, joined with the entry's name.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.path.clone()
    }

    /// Returns the name of the entry.
    #[must_use]
    pub fn file_name(&self) -> OsString {
        self.path.file_name().unwrap_or_default().into()
    }
}

impl From<std::fs::DirEntry> for DirEntry {
    fn from(real: std::fs::DirEntry) -> Self {
        #[cfg(unix)]
        let inode = Some(std::os::unix::fs::DirEntryExt::ino(&real));
        #[cfg(not(unix))]
        let inode = None;
        Self { path: real.path(), inode }
    }
}

/// How to open a file. The methods of the same names describe the fields.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "documented by the methods")]
pub struct OpenOptions {
    pub read: bool,
    pub write: bool,
    pub create: bool,
    pub create_new: bool,
    pub truncate: bool,
    pub mode: Option<u32>,
}

impl OpenOptions {
    /// Returns options with which nothing is allowed yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Allows reading.
    pub const fn read(&mut self, read: bool) -> &mut Self {
        self.read = read;
        self
    }

    /// Allows writing.
    pub const fn write(&mut self, write: bool) -> &mut Self {
        self.write = write;
        self
    }

    /// Creates the file if it is missing.
    pub const fn create(&mut self, create: bool) -> &mut Self {
        self.create = create;
        self
    }

    /// Creates the file, and fails if it exists.
    pub const fn create_new(&mut self, create_new: bool) -> &mut Self {
        self.create_new = create_new;
        self
    }

    /// Empties an existing file.
    pub const fn truncate(&mut self, truncate: bool) -> &mut Self {
        self.truncate = truncate;
        self
    }

    /// Sets the permission bits of a new file, where the system has them. Default: 0600.
    pub const fn mode(&mut self, mode: u32) -> &mut Self {
        self.mode = Some(mode);
        self
    }
}
