//! Files from the latest release.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::release::LATEST;
use crate::{command, finding::Finding};

/// Checks that this clone reaches back to the released commit, and says what to do if not.
fn is_here(root: &Path, commit: &str) -> Result<(), Finding> {
    let object = format!("{commit}^{{commit}}");
    match command::capture(root, "git", &["cat-file", "-e", &object]) {
        Ok(_) => Ok(()),
        Err(_) => Err(Finding::new(
            format!("the released commit {commit}"),
            "is not in this clone, which has only a part of the history; \
             `git fetch --unshallow` brings the rest",
        )),
    }
}

/// The path of a file or folder that the checks generate.
pub(super) fn folder(root: &Path, name: &str) -> PathBuf {
    root.join("target/released").join(name)
}

/// Unpacks the files of the release unless that was done before, and returns their folder.
pub(super) fn sources(root: &Path) -> Result<PathBuf, Finding> {
    is_here(root, LATEST.commit)?;
    let sources = folder(root, LATEST.name());
    if !sources.exists() {
        // An interrupted run must not leave a folder that looks complete.
        let partial = sources.with_extension("partial");
        let packed = sources.with_extension("tar").display().to_string();
        make(&partial)?;
        command::capture(root, "git", &["archive", "--output", &packed, LATEST.commit])?;
        command::capture(&partial, "tar", &["-xf", &packed])?;
        fs::rename(&partial, &sources).map_err(|error| at(&sources, &error))?;
    }
    Ok(sources)
}

/// The paths of all files of the release.
pub(super) fn files(root: &Path) -> Result<Vec<String>, Finding> {
    let paths = command::capture(root, "git", &["ls-tree", "-r", "--name-only", LATEST.commit])?;
    Ok(paths.lines().map(str::to_owned).collect())
}

/// Makes a folder with all its parents.
pub(super) fn make(folder: &Path) -> Result<(), Finding> {
    fs::create_dir_all(folder).map_err(|error| at(folder, &error))
}

/// Writes a file, unless it has this content already: then it keeps its date.
pub(super) fn put(path: &Path, content: &[u8]) -> Result<(), Finding> {
    if fs::read(path).is_ok_and(|old| old == content) {
        return Ok(());
    }
    make(path.parent().unwrap_or(path))?;
    fs::write(path, content).map_err(|error| at(path, &error))
}

/// Reads a text file.
pub(super) fn read(path: &Path) -> Result<String, Finding> {
    fs::read_to_string(path).map_err(|error| at(path, &error))
}

/// Copies a file as [`put`] does.
pub(super) fn copy(from: &Path, to: &Path) -> Result<(), Finding> {
    put(to, &fs::read(from).map_err(|error| at(from, &error))?)
}

fn at(path: &Path, error: &io::Error) -> Finding {
    Finding::new(path.display().to_string(), error.to_string())
}
