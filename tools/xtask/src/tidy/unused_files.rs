//! Checks that every Rust file belongs to a crate: a file that no `mod` names is never compiled,
//! and its tests never run.

use std::collections::BTreeSet;

use super::{RustFile, markdown::resolve};
use crate::{finding::Finding, tree::Tree};

/// Folders in which each file is a crate of its own.
const PROGRAMS: [&str; 5] = ["tests", "examples", "benches", "bin", "fuzz_targets"];
/// What tasks put into copies of the workspace: programs for `released`, the switch for `mutants`.
const KEPT: [&str; 2] = ["tests/released/", "tools/xtask/mutants/"];

pub(super) fn check(tree: &Tree, rust: &[RustFile<'_>]) -> Vec<Finding> {
    let mut named: BTreeSet<String> = rust.iter().flat_map(named_by).collect();
    for manifest in tree.ending("Cargo.toml") {
        named.extend(paths(&manifest.text).map(|path| resolve(&manifest.path, path)));
    }
    let orphans = rust.iter().filter(|file| !is_crate(file.path) && !named.contains(file.path));
    orphans
        .map(|file| Finding::new(file.path, "is never compiled, because no `mod` declares it"))
        .collect()
}

/// True if cargo finds the file by itself.
fn is_crate(path: &str) -> bool {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    let folder = folder.rsplit('/').next().unwrap_or(folder);
    ["main.rs", "lib.rs", "build.rs"].contains(&name)
        || PROGRAMS.contains(&folder)
        || KEPT.iter().any(|folder| path.starts_with(folder))
}

/// The files that the modules of a file may be in.
fn named_by(file: &RustFile<'_>) -> Vec<String> {
    let (folder, name) = file.path.rsplit_once('/').unwrap_or(("", file.path));
    let stem = name.trim_end_matches(".rs");
    let mut folders = vec![format!("{folder}/{stem}")];
    if ["main", "lib", "mod"].contains(&stem) || is_crate(file.path) {
        folders.push(folder.to_owned());
    }
    let modules = file.text.lines().filter_map(|line| {
        let (_, name) = line.trim().strip_suffix(';')?.rsplit_once("mod ")?;
        name.chars().all(|c| c.is_alphanumeric() || c == '_').then_some(name)
    });
    let mut all: Vec<String> = modules
        .flat_map(|name| folders.iter().map(move |folder| format!("{folder}/{name}")))
        .flat_map(|path| [format!("{path}.rs"), format!("{path}/mod.rs")])
        .collect();
    all.extend(paths(file.text).map(|path| resolve(file.path, path)));
    all
}

/// The values of all `path = "…"` in a text.
fn paths(text: &str) -> impl Iterator<Item = &str> {
    text.split("path = \"").skip(1).filter_map(|rest| rest.split('"').next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, tidy::rust_files};

    #[test]
    fn files_outside_the_module_tree_are_found() {
        let tree = Tree::fake(&[
            ("a/Cargo.toml", "[[bench]]\npath = \"../benches/deep/speed.rs\"\n"),
            ("a/src/lib.rs", "mod one;\npub(crate) mod two;\n"),
            ("a/src/one.rs", "mod inner;\n"),
            ("a/src/one/inner.rs", ""),
            ("a/src/two/mod.rs", "#[path = \"../far.rs\"]\nmod near;\n"),
            ("a/src/far.rs", ""),
            ("a/src/inner.rs", ""),
            ("a/tests/alone.rs", ""),
            ("a/tests/many/main.rs", "mod first;\n"),
            ("a/tests/many/first.rs", ""),
            ("a/tests/many/forgotten.rs", "#[test]\nfn never() {}\n"),
            ("benches/deep/speed.rs", ""),
        ]);
        let found = check(&tree, &rust_files(&tree));
        assert_eq!(
            texts(&found),
            [
                "a/src/inner.rs: is never compiled, because no `mod` declares it",
                "a/tests/many/forgotten.rs: is never compiled, because no `mod` declares it"
            ]
        );
    }
}
