//! Builds and runs the examples of a released commit with the current crates.

use std::{collections::BTreeSet, fs, path::Path};

use super::{
    Checked,
    current::Current,
    history::{changed_examples, folder, read, sources},
    program,
    release::Release,
};
use crate::finding::Finding;

/// Checks the examples that have changed since. `cargo xtask examples` checks the others.
pub(super) fn check(current: &Current, release: &Release) -> Checked {
    let sources = sources(&current.root, release)?;
    let examples = sources.join("examples");
    let env = [("CARGO_MANIFEST_DIR", &*sources.display().to_string())];
    let check = |name: &String| {
        let mut source = examples.join(format!("{name}.rs"));
        if !source.exists() {
            source = examples.join(name).join("main.rs");
        }
        let example = current.program(&source, &name.replace('-', "_"), &[], &env)?;
        if let Some((_, expected)) = release.examples.iter().find(|(known, _)| known == name) {
            let place = folder(&current.root, &format!("run/{name}-{}", release.name()));
            if !program::run(&place, &example, &[])?.contains(expected) {
                let what = format!("did not print {expected:?}");
                return Err(Finding::new(source.display().to_string(), what));
            }
        }
        Ok(())
    };
    let mut changed = BTreeSet::new();
    for name in changed_examples(&current.root, release.commit)? {
        if examples.join(&name).join("mod.rs").exists() {
            changed.extend(users_of(&examples, &name)?);
        } else {
            changed.insert(name);
        }
    }
    println!("{} examples have changed", changed.len());
    Ok(changed.iter().filter_map(|name| check(name).err()).collect())
}

/// Returns the examples that include a shared module, which is no program itself.
fn users_of(examples: &Path, module: &str) -> Result<Vec<String>, Finding> {
    let unreadable = |error| Finding::new(examples.display().to_string(), format!("{error}"));
    let mut users = Vec::new();
    for entry in fs::read_dir(examples).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".rs")
            && read(&entry.path())?.contains(&format!("mod {module};"))
        {
            users.push(name.to_owned());
        }
    }
    Ok(users)
}
