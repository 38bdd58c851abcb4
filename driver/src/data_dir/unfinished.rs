//! Recognizes a restore or offline recovery that has not finished, so that its directory is not taken
//! for that of a new host (STORE-91).

use std::{
    io,
    path::{Path, PathBuf},
};

use mosaik_os::internal::{
    Fsync,
    fs::{self, File},
    process::Process,
};

use super::{
    atomic_swap::{BEGUN, STAGING, is_committed},
    create_private_dir,
    schema::has_content,
    store_label::store_id,
    user,
};

/// What an interrupted command has left in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfinished {
    /// Nothing was replaced, and no store has content.
    Empty,
    /// Nothing was replaced, and the directory has its earlier data.
    Unchanged,
    /// The new stores are complete, but some may not be in place.
    Committed,
}

impl Unfinished {
    /// Examines a directory. Blocks.
    pub fn find(dir: &Path) -> Option<Self> {
        if is_committed(dir) {
            return Some(Self::Committed);
        }
        leftovers(dir).next()?;
        let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let has_data = entries
            .any(|entry| store_id(&entry.file_name()).is_some() && has_content(&entry.path()));
        Some(if has_data { Self::Unchanged } else { Self::Empty })
    }

    /// Fails if the directory lacks its data. Returns a warning if it still has its earlier data. Blocks.
    pub(crate) fn check(dir: &Path) -> io::Result<Option<String>> {
        match Self::find(dir) {
            None => Ok(None),
            Some(state @ Self::Unchanged) => Ok(Some(state.describe(dir))),
            Some(state) => Err(io::Error::other(state.describe(dir))),
        }
    }

    /// Says what has happened, and what to do.
    pub fn describe(self, dir: &Path) -> String {
        let what = format!("a restore or recovery of {dir:?} has not finished");
        let repeat = "Unless it is still running, repeat `mosaik restore` or `mosaik recover`";
        let paths: Vec<_> = leftovers(dir).map(|path| format!("{path:?}")).collect();
        let paths = paths.join(" and ");
        match self {
            Self::Empty => format!(
                "{what}, so the directory has no data. {repeat}. To start without that data, remove {paths}"
            ),
            Self::Unchanged => format!(
                "{what}, so its groups are as they were before, and those that it lacked start empty. \
                 {repeat} while the node is stopped. To give it up, remove {paths}"
            ),
            Self::Committed => format!(
                "{what}: the new data is complete but not yet in place. Start a node with this data \
                 directory, which finishes it"
            ),
        }
    }
}

fn leftovers(dir: &Path) -> impl Iterator<Item = PathBuf> {
    [BEGUN, STAGING].into_iter().map(|name| dir.join(name)).filter(|path| fs::is_present(path))
}

/// Marks a data directory as the target of a restore, before the backup is read. Dropping it undoes
/// that, so only a process that is killed leaves the mark.
#[derive(Debug)]
#[must_use]
#[non_exhaustive]
pub struct RestoreMark {
    /// The file to remove, unless an earlier restore is unfinished too.
    file: Option<PathBuf>,
    /// The directories that did not exist, innermost first.
    created: Vec<PathBuf>,
    process: Process,
}

impl RestoreMark {
    /// Marks `dir`, unless it is in use. Errors are left to the restore, which meets them too. Blocks.
    pub fn new(dir: &Path) -> Self {
        let is_absent = |path: &&Path| fs::exists(path).is_ok_and(|exists| !exists);
        let created = dir.ancestors().take_while(is_absent).map(Path::to_owned).collect();
        let is_first = leftovers(dir).next().is_none();
        let path = dir.join(BEGUN);
        let is_marked = matches!(user(dir), Ok(None))
            && create_private_dir(dir).and_then(|()| File::create_new(&path)).is_ok();
        if is_marked {
            let _ = Fsync::directory(dir);
        }
        Self { file: (is_marked && is_first).then_some(path), created, process: Process::current() }
    }
}

impl Drop for RestoreMark {
    fn drop(&mut self) {
        self.process.enter(|| {
            if let Some(file) = &self.file
                && fs::remove_file(file).is_ok()
            {
                let _ = file.parent().map(Fsync::directory);
            }
            // This fails for a directory that has got any content.
            let _ = self.created.iter().try_for_each(fs::remove_dir);
        });
    }
}
