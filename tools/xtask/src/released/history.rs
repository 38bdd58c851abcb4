//! Files from released commits.

use std::{collections::BTreeSet, fs, io, path::Path};

use crate::{command, finding::Finding};

/// Checks that this clone reaches back to the released commit, and says what to do if not.
pub(super) fn is_here(root: &Path, commit: &str) -> Result<(), Finding> {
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

/// Puts the commit's files, or those at these paths, into a folder. They keep the commit's date, so
/// that cargo does not build them again.
pub(super) fn take(
    root: &Path,
    commit: &str,
    paths: &[&str],
    folder: &Path,
) -> Result<(), Finding> {
    let packed = folder.with_extension("tar").display().to_string();
    make(folder)?;
    let args = [&["archive", "--output", &packed, commit], paths].concat();
    command::capture(root, "git", &args)?;
    unpack(&packed, folder)
}

/// The names of the commit's examples that have been changed or removed since.
pub(super) fn changed_examples(root: &Path, commit: &str) -> Result<BTreeSet<String>, Finding> {
    let args = ["diff", "--name-only", "--no-renames", "--diff-filter=a", commit, "--", "examples"];
    let paths = command::capture(root, "git", &args)?;
    Ok(paths.lines().filter_map(|path| path.split(['/', '.']).nth(1)).map(str::to_owned).collect())
}

/// Unpacks an archive into a folder.
pub(super) fn unpack(packed: &str, folder: &Path) -> Result<(), Finding> {
    command::capture(folder, "tar", &["-xf", packed]).map(drop)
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
