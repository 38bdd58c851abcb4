//! Runs nodes of a released commit together with current ones.

use super::{
    Checked,
    current::Current,
    history::folder,
    package, program,
    release::{KEPT, Release},
    timed,
};

/// Builds `wire` against both versions, and runs the release's scenarios.
pub(super) fn check(current: &Current, release: &Release) -> Checked {
    if release.scenarios.is_empty() {
        return Ok(Vec::new());
    }
    let root = &current.root;
    let old = timed("released wire", || package::build(root, release, "wire"))?;
    let source = root.join(KEPT).join("wire/main.rs");
    let features = [release.features, &["current"]].concat();
    let new = timed("current wire", || current.program(&source, "wire", &features, &[]))?;
    let mut found = Vec::new();
    for scenario in release.scenarios {
        let place = folder(root, &format!("run/{scenario}-{}", release.name()));
        found.extend(timed(scenario, || program::run(&place, &new, &[scenario, &old])).err());
    }
    Ok(found)
}
