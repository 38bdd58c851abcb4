//! Identifies the sources on which a part runs.

use std::{path::Path, time::SystemTime};

use crate::{command, tree};

/// The state of the working tree.
#[derive(Debug)]
pub(super) struct Checkout {
    pub(super) commit: String,
    /// The hash of the commit's files. `None` if there are uncommitted changes, or if git cannot tell.
    pub(super) sources: Option<String>,
    /// The last write to any file, which reveals a change that was undone.
    modified: Option<SystemTime>,
}

impl Checkout {
    pub(super) fn read(root: &Path) -> Self {
        let git = |args: &str| command::capture(root, "git", &Vec::from_iter(args.split(' '))).ok();
        let commit = git("rev-parse --short=10 HEAD");
        let commit = commit.as_deref().map_or("unknown", str::trim).to_owned();
        let is_clean =
            git("--no-optional-locks status --porcelain -unormal").as_deref() == Some("");
        let files = git("rev-parse HEAD^{tree}").filter(|_| is_clean);
        let sources = files.map(|hash| hash.trim().to_owned());
        let paths = tree::paths(root).into_iter().flatten();
        let modified = paths.flat_map(|path| root.join(path).metadata()?.modified()).max();
        Self { commit, sources, modified }
    }

    /// Returns the hash of the sources, unless they have changed since they were read.
    pub(super) fn unchanged_sources(&self, root: &Path) -> Option<String> {
        let now = Self::read(root);
        if now.sources == self.sources && now.modified == self.modified {
            now.sources
        } else {
            None
        }
    }
}
