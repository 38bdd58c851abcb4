//! `cargo xtask released`: programs, data and nodes of released commits work with the current crates.

mod api;
mod exhaustive_types;
mod flags;
mod history;
mod package;
mod programs;
mod proto_items;
mod public_items;
mod release;
mod render;

use std::path::Path;

use self::release::RELEASES;
use crate::finding::Finding;

/// Checks the list of public items first, because it names the cause where a program only fails to
/// build.
pub(crate) fn released(root: &Path) -> Vec<Finding> {
    let cloned = RELEASES.iter().try_for_each(|release| history::is_here(root, release.commit));
    let promised = match cloned.and_then(|()| api::promised(root)) {
        Ok(promised) => promised,
        Err(finding) => return vec![finding],
    };
    let mut found = api::api(root, &promised);
    let mut checks = vec![flags::flags(root), programs::exhaustive(root, &promised)];
    checks.extend(RELEASES.iter().map(|release| programs::programs(root, release)));
    found.extend(checks.into_iter().flat_map(|check| check.unwrap_or_else(|error| vec![error])));
    found
}

/// Checks only the lists of public items, which is the first part of [`released`].
pub(crate) fn api(root: &Path) -> Vec<Finding> {
    api::promised(root).map_or_else(|finding| vec![finding], |promised| api::api(root, &promised))
}
