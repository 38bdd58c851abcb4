//! Checks that the commands of the README and the tutorial select the same features for the crates
//! that take longest to build. See `tools/features`.

use std::{collections::BTreeSet, path::Path};

use crate::{command, finding::Finding};

/// The features of `cargo run --bin demo`, as arguments of `cargo tree`.
const DEMO: &str = "-e normal";
/// Other commands, each with the package up to which it must share the build of the demonstration.
const SHARERS: [(&str, &str); 2] = [
    ("-e normal --no-default-features", "mosaik-driver-tokio"),
    ("-e normal,dev --workspace --all-features", "mosaik-storage"),
];

pub(super) fn check(root: &Path) -> Result<Vec<Finding>, Finding> {
    let demo = tree(root, DEMO)?;
    let mut found = Vec::new();
    for (selection, package) in SHARERS {
        let needed = tree(root, &format!("-e normal -p {package}"))?;
        found.extend(differing(&needed, &demo, &tree(root, selection)?).map(|line| {
            let what = format!("add the features that `cargo tree {selection}` selects: {line}");
            Finding::new("tools/features/Cargo.toml", what)
        }));
    }
    Ok(found)
}

/// Returns a line `PACKAGE|FEATURES` for each library that is linked into a program.
fn tree(root: &Path, selection: &str) -> Result<BTreeSet<String>, Finding> {
    let args = format!("tree --locked -e no-proc-macro --prefix none -f {{p}}|{{f}} {selection}");
    let printed = command::capture(root, "cargo", &Vec::from_iter(args.split(' ')))?;
    Ok(printed.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

/// Returns the lines of `other` about packages in `needed` that `demo` does not have.
fn differing<'a>(
    needed: &'a BTreeSet<String>,
    demo: &'a BTreeSet<String>,
    other: &'a BTreeSet<String>,
) -> impl Iterator<Item = &'a String> {
    other.difference(demo).filter(|line| needed.iter().any(|it| package(it) == package(line)))
}

fn package(line: &str) -> &str {
    line.split_once('|').map_or(line, |(package, _)| package)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_features_of_needed_packages_count() {
        let lines = |text: &str| text.split(',').map(str::to_owned).collect();
        let (needed, demo) = (lines("a v1|,b v1|"), lines("a v1|std,b v1|,c v1|"));
        let other = lines("a v1|std,a v2|,b v1|std,c v1|std");
        assert!(differing(&needed, &demo, &other).eq(["b v1|std"]));
    }
}
