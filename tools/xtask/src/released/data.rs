//! Opens the recorded data directories and backup files with the current crates.

use std::{collections::BTreeSet, path::Path, thread};

use super::{
    Checked,
    current::Current,
    history::folder,
    package, program,
    release::{KEPT, Release, should_record},
};
use crate::{command, finding::Finding};

/// Builds each checking program once, and runs it on the archive of every commit that has one.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let names: BTreeSet<_> = Release::all().flat_map(|release| release.archives).collect();
    let env = [("MOSAIK_BIN", &*current.built("mosaik"))];
    let mut found = Vec::new();
    for name in names {
        let checker =
            current.program(&root.join(KEPT).join(format!("{name}.rs")), name, &[], &env)?;
        // The programs mostly wait for elections and expiries.
        thread::scope(|scope| {
            let runs: Vec<_> = Release::all()
                .filter(|release| release.archives.contains(name))
                .map(|release| scope.spawn(|| open(root, release, name, &checker)))
                .collect();
            found.extend(runs.into_iter().filter_map(|run| run.join().expect("no panic").err()));
        });
    }
    Ok(found)
}

fn open(root: &Path, release: &Release, name: &str, checker: &str) -> Result<(), Finding> {
    let place = folder(root, &format!("run/{name}-{}", release.name()));
    let path = release.recorded(root, &format!("{name}.tar.gz"));
    let archive = path.display().to_string();
    if should_record(&path) {
        program::run(&place, &package::build(root, release, name)?, &["write"])?;
        // Reserved space does not compress.
        command::capture(&place, "tar", &["--exclude=reserve*", "-czf", &archive, "."])?;
    }
    program::run(&place, checker, &["check", &archive]).map(drop)
}
