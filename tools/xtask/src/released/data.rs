//! Opens the recorded data directories and backup files with the current crates.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    thread,
};

use super::{
    Checked,
    current::Current,
    history::{folder, make},
    package, program,
    release::{KEPT, RELEASES, Release},
};
use crate::{command, finding::Finding};

/// Builds each checking program once, and runs it on the archive of every release that has one.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let names: BTreeSet<_> = RELEASES.iter().flat_map(Release::archives).collect();
    let env = [("MOSAIK_BIN", &*current.built("mosaik"))];
    let mut found = Vec::new();
    for name in names {
        let checker = current.program(&source(root, name), name, &env)?;
        // The programs mostly wait for elections and expiries.
        thread::scope(|scope| {
            let runs: Vec<_> = RELEASES
                .iter()
                .filter(|release| release.archives().any(|archive| archive == name))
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
    if release.should_record(&path) {
        program::run(&place, &package::build(root, &source(root, name), name)?, &["write"])?;
        make(&release.recorded(root, ""))?;
        // Reserved space does not compress.
        command::capture(&place, "tar", &["--exclude=reserve*", "-czf", &archive, "."])?;
    }
    program::run(&place, checker, &["check", &archive]).map(drop).map_err(|failure| {
        let what = format!("this data of {} does not open whole: {failure}", release.version);
        Finding::new(archive, what)
    })
}

fn source(root: &Path, name: &str) -> PathBuf {
    root.join(KEPT).join(format!("{name}.rs"))
}
