//! A small file that follows a value in memory, and is written in the background.

use std::{
    io,
    path::Path,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use mosaik_storage::internal::Directory;

use super::checked_file;
use crate::sync::watch::lock;

/// A value that is in its file, or on its way there.
#[derive(Debug, Default)]
pub(crate) struct SavedFile<T> {
    content: Mutex<T>,
    /// Set while a write is due. Whoever sets it schedules that write.
    is_unsaved: AtomicBool,
    is_failing: AtomicBool,
    /// Serializes the writes, which users of the content must not wait for.
    writing: Mutex<()>,
}

/// What a [`SavedFile`] holds.
pub(crate) trait Content {
    /// The name of the file in a data directory.
    const FILE: &str;
    /// What an operator has to repeat after deleting the file.
    const AFTER_DELETION: &str;
    /// What holds while the file cannot be written.
    const WHILE_FAILING: &str;

    fn encode(&self) -> Bytes;

    /// Takes in the bytes of the file, and keeps the changes of this run. Returns `None` if they
    /// are invalid.
    fn merge(&mut self, bytes: &[u8]) -> Option<()>;
}

impl<T: Content> SavedFile<T> {
    /// Merges the file of `dir` into the content. Blocks.
    pub(super) fn load(&self, dir: &Path) -> io::Result<()> {
        let merged = checked_file::read(&Directory::read_only(dir), T::FILE).and_then(|bytes| {
            lock(&self.content).merge(&bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
        });
        merged.or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(()),
            kind => {
                let text = format!(
                    "cannot read `{}` ({error}); put back a copy, or delete it and {}",
                    T::FILE,
                    T::AFTER_DELETION
                );
                Err(io::Error::new(kind, text))
            }
        })
    }

    /// Writes the file if a write is due. Returns false if the caller must try again. Blocks.
    pub(crate) fn save(&self, dir: &Path) -> bool {
        let _writing = lock(&self.writing);
        if !self.is_unsaved.swap(false, SeqCst) {
            return true;
        }
        let bytes = lock(&self.content).encode();
        let result = checked_file::replace(&Directory::new(dir), T::FILE, &bytes);
        if let (false, Err(error)) = (self.is_failing.swap(result.is_err(), SeqCst), &result) {
            tracing::error!(
                %error,
                "cannot write the file `{}`; {} until the data directory is writable",
                T::FILE,
                T::WHILE_FAILING
            );
        }
        result.is_ok() || self.is_unsaved.swap(true, SeqCst)
    }

    /// Lends the content to `act`, which returns true if it has changed it. Returns true if the
    /// caller must schedule a write.
    pub(crate) fn change(&self, act: impl FnOnce(&mut T) -> bool) -> bool {
        let mut content = lock(&self.content);
        act(&mut content) && !self.is_unsaved.swap(true, SeqCst)
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&lock(&self.content))
    }

    /// Returns true if the last write has failed.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(SeqCst)
    }
}
