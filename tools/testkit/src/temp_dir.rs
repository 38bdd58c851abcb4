//! Temporary directories.

use std::{
    env, fs,
    hash::{BuildHasher, RandomState},
    ops::Deref,
    path::{Path, PathBuf},
    process,
};

/// Returns `prefix` with a random suffix, for names that no other test uses.
pub fn unique(prefix: &str) -> String {
    format!("{prefix}-{:016x}", RandomState::new().hash_one(process::id()))
}

/// A directory with a unique name, which is deleted on drop.
#[derive(Debug)]
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates an empty directory in the system's temporary directory.
    #[expect(clippy::new_without_default, reason = "it changes the file system")]
    pub fn new() -> Self {
        Self::new_in(env::temp_dir())
    }

    /// Creates an empty directory in `parent`.
    pub fn new_in(parent: impl AsRef<Path>) -> Self {
        let dir = Self::absent_in(parent);
        fs::create_dir_all(dir.path()).expect("the directory is created");
        dir
    }

    /// Picks a path in `parent`, and leaves creating the directory to the code under test.
    pub fn absent_in(parent: impl AsRef<Path>) -> Self {
        Self(parent.as_ref().join(unique("mosaik-test")))
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Creates or replaces a file in the directory.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.join(name), content).expect("the file is written");
    }
}

impl Deref for TempDir {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.0);
    }
}
