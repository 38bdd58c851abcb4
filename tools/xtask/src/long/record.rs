//! What has passed on the current sources, so that a run with a time budget can continue.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use crate::{command, finding::Finding};

/// The step that stands for a whole part.
pub(super) const WHOLE: &str = "";

/// A file below `target/long` that is named after the sources, with a line for each pass.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Record(PathBuf);

impl Record {
    /// Returns `None` unless the tree is a clean checkout, because nothing else identifies the sources.
    pub(super) fn of(root: &Path) -> Option<Self> {
        let git = |args: &[&str]| command::capture(root, "git", args).ok();
        let changes = git(&["--no-optional-locks", "status", "--porcelain", "-unormal"])?;
        let sources = git(&["rev-parse", "HEAD^{tree}"]).filter(|_| changes.is_empty())?;
        Some(Self(root.join("target/long").join(sources.trim())))
    }

    /// Without a readable file nothing has passed, so everything runs again.
    pub(super) fn has_passed(&self, part: &str, step: &str) -> bool {
        let text = fs::read_to_string(&self.0).unwrap_or_default();
        text.split_inclusive('\n').any(|it| it == line(part, step))
    }

    /// Appends a pass with one write, so that concurrent runs need no lock.
    pub(super) fn add(&self, part: &str, step: &str) -> Result<(), Finding> {
        let append = || -> io::Result<()> {
            fs::create_dir_all(self.0.parent().expect("the file is in a folder"))?;
            let mut file = File::options().create(true).append(true).open(&self.0)?;
            file.write_all(line(part, step).as_bytes())
        };
        let path = self.0.display().to_string();
        append().map_err(|error| Finding::new(&path, format!("cannot be written: {error}")))
    }
}

fn line(part: &str, step: &str) -> String {
    format!("{part} [{step}]\n")
}
