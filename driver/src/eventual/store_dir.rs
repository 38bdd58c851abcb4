//! Labels the store of an eventual collection in a data directory, and checks the stored types.
//!
//! The directory is named after the collection's id, which all versions of its types share.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_os::internal::fs;
use mosaik_storage::internal::{Owner, permissions};

use crate::{
    data_dir::{
        copies::Copies,
        schema::{Record, Versioned, check_name, has_commands},
        store_label::{About, Label, Labels},
    },
    storage::Wal,
};

/// The directory of one collection's store within a data directory.
#[derive(Debug)]
pub(super) struct StoreDir {
    pub(super) data_dir: PathBuf,
    pub(super) label: Label,
    pub(super) about: About,
    pub(super) labels: Arc<Labels>,
    pub(super) types: Arc<dyn Versioned>,
    /// True if a peer has the collection, so that opening it does not create it.
    pub(super) exists_elsewhere: bool,
}

impl StoreDir {
    /// Returns the collection's write-ahead log, which need not exist on disk yet.
    pub(super) fn into_store(self) -> Wal {
        Wal::new(self.data_dir.join(self.label.name())).owned_by(Box::new(self))
    }
}

impl Owner for StoreDir {
    /// COL-53: fails if a new collection has the name of a stored one with other type names.
    fn settle(&self) -> io::Result<()> {
        crate::data_dir::check_in_place(&self.data_dir)?;
        if self.exists_elsewhere || fs::is_present(self.data_dir.join(self.label.name())) {
            return Ok(());
        }
        for entry in fs::read_dir(&self.data_dir)?.flatten() {
            let (label, path) = (self.labels.of(&self.data_dir, &entry.file_name()), entry.path());
            if label.is_some_and(|label| label.has_key_of(&self.label)) && has_commands(&path) {
                check_name(&*self.types, &path)?;
            }
        }
        Ok(())
    }

    fn claim(&self, path: &Path) -> io::Result<()> {
        permissions::restrict(path);
        self.label.claim(path)?;
        let stored = Record::read(path);
        let record = Record::updated(stored.as_ref(), &*self.types, path)?;
        // The record is all that keeps incompatible types from the data, so it must be durable first.
        if stored.as_ref() != Some(&record) {
            record.write(path, true)?;
        }
        if let Err(error) = self.about.write(path) {
            tracing::debug!(?path, %error, "cannot record the name of the collection");
        }
        if let Err(error) = Copies::create(path) {
            tracing::debug!(?path, %error, "cannot record the copies of the collection");
        }
        Ok(())
    }

    fn note_begun(&self, path: &Path) {
        self.label.note_begun(path);
    }

    fn was_begun(&self, path: &Path) -> bool {
        self.label.was_begun(path)
    }
}
