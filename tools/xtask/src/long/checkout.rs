//! Identifies the sources on which a part runs.

use std::{path::Path, time::SystemTime};

use sha2::{Digest, Sha256};

use super::RECORD_PATH;
use crate::{command, tree};

/// The state of the working tree, apart from the record.
#[derive(Debug)]
pub(super) struct Checkout {
    pub(super) commit: String,
    /// A hash of the commit's files, which a commit of the record does not change. `None` if
    /// there are uncommitted changes, or if git cannot tell.
    pub(super) sources: Option<String>,
    /// The last write to any file, which reveals a change that was undone.
    modified: Option<SystemTime>,
}

impl Checkout {
    pub(super) fn read(root: &Path) -> Self {
        let git = |args: &str| command::capture(root, "git", &Vec::from_iter(args.split(' '))).ok();
        let commit = git("rev-parse --short=10 HEAD");
        let commit = commit.as_deref().map_or("unknown", str::trim).to_owned();
        let changes =
            git(&format!("--no-optional-locks status --porcelain -unormal -- :!{RECORD_PATH}"));
        let listing = git(&format!("ls-tree -rz {commit}"));
        let sources = listing.filter(|_| changes.as_deref() == Some("")).map(|listing| {
            let files = listing.split_inclusive('\0').filter(|file| !file.contains(RECORD_PATH));
            const_hex::encode(&Sha256::digest(String::from_iter(files))[..8])
        });
        let paths = tree::paths(root).into_iter().flatten().filter(|path| path != RECORD_PATH);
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
