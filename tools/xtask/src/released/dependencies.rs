//! The third-party crates on which the workspace depends directly.

use std::{collections::BTreeSet, path::Path};

use crate::{command, finding::Finding, test_build::ALL};

/// A crate with the features that the workspace's build gives it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dependency {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) features: Vec<String>,
}

/// Lists the dependencies of all libraries and tests.
pub(super) fn direct(root: &Path) -> Result<BTreeSet<Dependency>, Finding> {
    // The dependencies of the macros are built for the host, with other features.
    let args = format!(
        "tree {ALL} --exclude mosaik-macros -e normal,dev --depth 1 --no-dedupe --prefix none -f {{p}}|{{f}}"
    );
    let tree = command::capture(root, "cargo", &args.split(' ').collect::<Vec<_>>())?;
    Ok(tree.lines().filter_map(parse).collect())
}

fn parse(line: &str) -> Option<Dependency> {
    let (package, features) = line.rsplit_once('|')?;
    let (name, version) = package.split_once(" v")?;
    // The version of one of our own packages is followed by its path.
    if version.contains(' ') {
        return None;
    }
    let features = features.split_terminator(',').map(str::to_owned).collect();
    Some(Dependency { name: name.into(), version: version.into(), features })
}
