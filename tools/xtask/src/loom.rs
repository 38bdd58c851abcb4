//! `cargo xtask loom`: model-checks the driver's synchronization primitives.

use std::{path::Path, time::Duration};

use crate::{command, finding::Finding};

/// The flag that switches event-listener and our primitives to loom. quinn and tokio must never be
/// built with it, which is why `tools/loom/` is a workspace of its own.
const FLAGS: (&str, &str) = ("RUSTFLAGS", "--cfg loom");
/// A separate target directory, since the different flags would invalidate the main build.
const FOLDER: &str = "loom";
const MANIFEST: &str = "tools/loom/Cargo.toml";
/// Limit far above the usual time; models that hang become a finding.
const LIMIT: Duration = Duration::from_secs(300);

/// Builds the models, and checks them all.
pub(crate) fn loom(root: &Path) -> Vec<Finding> {
    let folder = command::target(root).join(FOLDER).display().to_string();
    let mut found = command::cargo(root, &format!("fmt --check --manifest-path {MANIFEST}"));
    let build = format!("build --release --locked --manifest-path {MANIFEST}");
    let built = command::cargo_with(root, &build, &[FLAGS, ("CARGO_TARGET_DIR", &*folder)]);
    if !built.is_empty() {
        found.extend(built);
        return found;
    }
    match command::capture_within(root, &format!("{folder}/release/mosaik-loom"), &[], LIMIT) {
        Ok(printed) => print!("{printed}"),
        Err(finding) => found.push(finding),
    }
    found
}
