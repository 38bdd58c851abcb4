//! Labels the store of an eventual collection in a data directory, and checks the stored types.
//!
//! The directory is named after the collection's id, which all versions of its types share.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_host::internal::fs;
use mosaik_storage::internal::{Owner, permissions};

use crate::{
    data_dir::{
        copies::Copies,
        schema::{Record, Versioned, has_commands},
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
}

impl StoreDir {
    /// Returns the collection's write-ahead log, which need not exist on disk yet.
    pub(super) fn into_store(self) -> Wal {
        Wal::new(self.data_dir.join(self.label.name())).owned_by(Box::new(self))
    }
}

impl Owner for StoreDir {
    /// Warns if a new collection has the name of a stored one with other type names.
    fn settle(&self) -> io::Result<()> {
        crate::data_dir::check_in_place(&self.data_dir)?;
        if fs::is_present(self.data_dir.join(self.label.name())) {
            return Ok(());
        }
        for entry in fs::read_dir(&self.data_dir)?.flatten() {
            let (label, path) = (self.labels.of(&self.data_dir, &entry.file_name()), entry.path());
            if label.is_some_and(|label| label.has_key_of(&self.label)) && has_commands(&path) {
                tracing::warn!(
                    collection = self.about.name(),
                    opened = self.types.name(),
                    stored = Record::read(&path).map(|record| record.name),
                    ?path,
                    "opening an empty collection beside stored data of the same name and another type; \
                     if the type was renamed, use `CollectionConfig::with_renamed_type`"
                );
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
