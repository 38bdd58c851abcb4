//! Copies in memory of the files that record deletions, from which those are repaired (STORE-82).

use std::path::{Path, PathBuf};

use mosaik_proto::internal::sorted::SortedSet;
use mosaik_storage::internal::kept_files::KeptFiles;

use crate::data_dir::{check_in_place, log_end_file, tombstone_file};

/// The tombstones and log ends of a data directory, as they were after the last write.
#[derive(Debug)]
pub(crate) struct Copies {
    dir: PathBuf,
    files: KeptFiles,
    /// The files that were repaired before a write, until that is reported.
    repaired: SortedSet<PathBuf>,
}

impl Copies {
    pub(crate) fn new(dir: &Path) -> Self {
        let mut copies =
            Self { dir: dir.to_owned(), files: KeptFiles::default(), repaired: SortedSet::new() };
        copies.read();
        copies
    }

    /// Runs a write to the files. They are repaired first, so that the new copies have no damage.
    pub(crate) fn around<T>(&mut self, write: impl FnOnce() -> T) -> T {
        if check_in_place(&self.dir).is_err() {
            return write();
        }
        self.repaired.extend(self.files.repair());
        let result = write();
        self.read();
        result
    }

    /// Repairs the files, and returns the paths of all that were repaired since the last call.
    pub(crate) fn repair(&mut self) -> Vec<PathBuf> {
        if check_in_place(&self.dir).is_ok() {
            self.repaired.extend(self.files.repair());
        }
        std::mem::take(&mut self.repaired).into_iter().collect()
    }

    fn read(&mut self) {
        for name in [tombstone_file::FILE, log_end_file::FILE] {
            self.files.keep(self.dir.join(name));
        }
    }
}
