//! Checks that no package compiles a file of another through `#[path]` or `include!`. Such a file
//! is compiled once per user, and no manifest shows the dependency.

use super::{RustFile, markdown::resolve};
use crate::{
    finding::Finding,
    rust_source::{line_of, words},
    tree::Tree,
};

/// The models must compile the driver's own source against loom's primitives.
const EXEMPT: &str = "tools/loom/";

pub(super) fn check(tree: &Tree, rust: &[RustFile<'_>]) -> Vec<Finding> {
    let packages: Vec<&str> =
        tree.files.iter().filter_map(|file| file.path.strip_suffix("Cargo.toml")).collect();
    let package_of = |path: &str| {
        packages
            .iter()
            .filter(|folder| path.starts_with(**folder))
            .max_by_key(|folder| folder.len())
    };
    let mut found = Vec::new();
    for file in rust.iter().filter(|file| !file.path.starts_with(EXEMPT)) {
        for at in inclusions(&file.source.code) {
            let Some(literal) = file.source.uncommented[at..].split('"').nth(1) else { continue };
            let target = resolve(file.path, literal);
            if package_of(&target) != package_of(file.path) {
                let what = format!("{target} belongs to another package; share it as a library");
                found.push(Finding::at(file.path, line_of(&file.source.code, at), what));
            }
        }
    }
    found
}

/// The offsets of all `path` attributes, also those in `cfg_attr`, and of all `include!` calls.
fn inclusions(code: &str) -> impl Iterator<Item = usize> {
    let attributes = code.match_indices("#[").filter_map(|(start, _)| {
        let (attribute, _) = code[start..].split_once(']')?;
        let is_key = |at: &usize| attribute[*at..].starts_with("path =");
        words(attribute, "path").find(is_key).map(|at| start + at)
    });
    attributes.chain(words(code, "include").filter(|at| code[*at..].starts_with("include!")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, tidy::rust_files};

    #[test]
    fn only_files_of_other_packages_are_refused() {
        let tree = Tree::fake(&[
            ("Cargo.toml", ""),
            ("a/Cargo.toml", ""),
            ("a/inner/Cargo.toml", ""),
            ("a/tests/conditional.rs", "#[cfg_attr(unix, path = \"../../src/x.rs\")]\nmod x;\n"),
            ("a/tests/included.rs", "\ninclude!(\"../../src/x.rs\");\n"),
            ("a/tests/nested.rs", "#[path = \"../inner/x.rs\"]\nmod x;\n"),
            ("a/tests/own.rs", "#[path = \"../src/x.rs\"]\nmod x;\n"),
            ("a/tests/text.rs", "// #[path = \"../../x.rs\"]\ninclude_str!(\"../../x.md\");\n"),
            ("tools/loom/Cargo.toml", ""),
            ("tools/loom/lib.rs", "#[path = \"../../a/src/x.rs\"]\nmod x;\n"),
        ]);
        let expected = [
            "a/tests/conditional.rs:1: src/x.rs",
            "a/tests/included.rs:2: src/x.rs",
            "a/tests/nested.rs:1: a/inner/x.rs",
        ]
        .map(|place| format!("{place} belongs to another package; share it as a library"));
        assert_eq!(texts(&check(&tree, &rust_files(&tree))), expected);
    }
}
