//! Compares the default ids of streams, functions, collections and groups with the recorded ones.

use super::{
    Checked,
    current::Current,
    history::{folder, put, read},
    package, program,
    release::{KEPT, LATEST, RELEASES},
};
use crate::finding::Finding;

const FILE: &str = "ids.txt";
/// The program that prints the ids.
const PROGRAM: &str = "api";

pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let place = folder(root, "run/ids");
    let source = root.join(KEPT).join(format!("{PROGRAM}.rs"));
    let latest = LATEST.recorded(root, FILE);
    if LATEST.should_record(&latest) {
        let released = package::build(root, &source, PROGRAM)?;
        put(&latest, program::run(&place, &released, &[])?.as_bytes())?;
    }
    let today = program::run(&place, &current.program(&source, PROGRAM, &[])?, &[])?;
    let mut found = Vec::new();
    for release in RELEASES {
        let path = release.recorded(root, FILE);
        // A later list has the ids of the releases without one.
        if path != latest && !path.exists() {
            continue;
        }
        let what = format!(
            "this default id of {} has changed, so upgraded nodes would miss their peers and data",
            release.version
        );
        let recorded = read(&path)?;
        let changed = recorded.lines().filter(|id| !today.lines().any(|line| line == *id));
        found.extend(changed.map(|id| Finding::new(id, &what)));
    }
    Ok(found)
}
