//! The copy of the project that bugs are put into.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

use crate::{finding::Finding, tree};

/// Makes `copy` the project at `root`, with these texts in place of its own. What is as it should be is not
/// written again: cargo would build it again.
pub(super) fn write(
    root: &Path,
    copy: &Path,
    woven: &BTreeMap<&str, String>,
) -> Result<(), Vec<Finding>> {
    let paths = tree::paths(root).map_err(|finding| vec![finding])?;
    let put = |path: &String| {
        let wanted = match woven.get(&**path) {
            Some(text) => text.clone().into_bytes(),
            None => match fs::read(root.join(path)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
                read => read?,
            },
        };
        let file = copy.join(path);
        if fs::read(&file).is_ok_and(|present| present == wanted) {
            return Ok(());
        }
        fs::create_dir_all(file.parent().unwrap_or(copy))?;
        fs::write(file, wanted)
    };
    let written = paths.iter().try_for_each(put).and_then(|()| clear(root, copy, copy, &paths));
    written.map_err(|error| vec![Finding::new(copy.display().to_string(), error.to_string())])
}

/// Removes what the project has no more.
fn clear(root: &Path, copy: &Path, folder: &Path, paths: &BTreeSet<String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.strip_prefix(copy).unwrap_or(&path);
        if path.is_dir() {
            clear(root, copy, &path, paths)?;
        } else if !name.to_str().is_some_and(|name| paths.contains(name))
            || !root.join(name).exists()
        {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}
