//! Runs the scripts in `tools/deploy` on a release archive.

use std::path::Path;

use super::Run;
use crate::{command, dist, finding::Finding, skip::skip};

const SUITES: [&str; 2] = ["systemd", "kubernetes"];

/// Runs each suite, or reports that this host cannot.
pub(super) fn check(run: &Run<'_>) -> Vec<Finding> {
    run_suites(run).unwrap_or_else(|finding| vec![finding])
}

fn run_suites(run: &Run<'_>) -> Result<Vec<Finding>, Finding> {
    if let Some(reason) = unmet_requirement(run.root)? {
        return Ok(skip("deploy", &reason));
    }
    let folder = command::target(run.root).join("deploy");
    let archive = dist::archive(run.root, &folder.join("archive"))?;
    Ok(run.steps(&SUITES, 1, |index, _| {
        let args = [&*folder.to_string_lossy(), &archive.to_string_lossy(), SUITES[index]];
        command::run(run.root, "tools/deploy/run.sh", &args, &[])
    }))
}

fn unmet_requirement(root: &Path) -> Result<Option<String>, Finding> {
    if !cfg!(target_os = "linux") {
        return Ok(Some("needs Linux".into()));
    }
    let output = command::capture(root, "tools/deploy/requirements.sh", &[])?;
    Ok(output.lines().next().map(String::from))
}
