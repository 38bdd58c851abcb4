//! The file system and the wall clock, for code that must also run in the simulator.

extern crate std;

pub use std::fs::{
    DirBuilder, DirEntry, File, Metadata, OpenOptions, ReadDir, TryLockError, canonicalize,
    create_dir, create_dir_all, exists, hard_link, metadata, read, read_dir, read_to_string,
    remove_dir, remove_dir_all, remove_file, rename, symlink_metadata, write,
};
use std::time::SystemTime;

/// Reads the wall clock.
#[must_use]
pub fn now() -> SystemTime {
    SystemTime::now()
}
