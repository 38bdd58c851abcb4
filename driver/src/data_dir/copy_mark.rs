//! The empty file that marks a store as a reader's copy, for which no new group waits (GRP-166).

use std::{io, path::Path};

use mosaik_os::internal::{
    Fsync,
    fs::{self, File},
};

/// The name of the file in a store.
const FILE: &str = "reader";

pub(crate) fn is_set(store: &Path) -> bool {
    fs::is_present(store.join(FILE))
}

/// Creates or removes the mark durably.
pub(crate) fn set(store: &Path, is_copy: bool) -> io::Result<()> {
    if is_copy {
        File::create(store.join(FILE))?;
    } else {
        fs::remove_file(store.join(FILE))?;
    }
    Fsync::directory(store)
}
