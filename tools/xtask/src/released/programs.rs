//! Programs, data and nodes of a released commit, with the current crates.

use std::{collections::BTreeSet, path::Path};

use super::{
    exhaustive_types,
    history::{changed_examples, copy, put, take},
    package::{Package, folder},
    release::{KEPT, Release},
};
use crate::finding::Finding;

/// Sources of the program that is built against both versions.
const WIRE: [&str; 7] = [
    "wire/main.rs",
    "wire/crowd.rs",
    "wire/member.rs",
    "wire/node.rs",
    "wire/replicas.rs",
    "wire/services.rs",
    "wire/split.rs",
];

/// Builds a program that destructures and constructs every exhaustive type.
pub(super) fn exhaustive(
    root: &Path,
    promised: &BTreeSet<String>,
) -> Result<Vec<Finding>, Finding> {
    let package = Package::current(root, "matches")?;
    put(&package.folder.join("src/main.rs"), exhaustive_types::program(promised).as_bytes())?;
    Ok(package.cargo("build"))
}

/// Builds and runs the released programs, opens the data, and runs both versions together.
pub(super) fn programs(root: &Path, release: &Release) -> Result<Vec<Finding>, Finding> {
    let name = release.name();
    let sources = folder(root, name);
    take(root, release.commit, &[], &sources)?;
    if release.queues {
        return pages_and_queues(root, release);
    }
    let old = Package::released(root, &format!("wire-{name}"), &sources)?;
    add_examples(root, &old, &WIRE)?;
    let new = Package::current(root, &format!("programs-{name}"))?;
    // `cargo xtask examples` builds and runs those that are the same today.
    let changed = changed_examples(root, release.commit)?;
    for example in &changed {
        take(root, release.commit, &[&format!("examples/{example}*")], &new.folder)?;
    }
    put(&new.folder.join("src/lib.rs"), pages(release).as_bytes())?;
    add_examples(root, &new, &WIRE)?;
    add_examples(root, &new, &["stores.rs"])?;
    let mut build = String::from("build --examples");
    if release.services {
        add_examples(root, &new, &["collections.rs"])?;
        build.push_str(" --features services");
    }
    if release.replicas {
        add_examples(root, &new, &["backups.rs"])?;
        build.push_str(" --features replicas");
    }
    let mut built = new.cargo(&format!("{build} --features eventual,queues"));
    built.extend(old.cargo(&build));
    if !built.is_empty() {
        return Ok(built);
    }

    let mut found = new.cargo("test --doc");
    let mut run = |program: &str, args: &[&str], expected: &str| {
        found.extend(print(new.run(program, args), &format!("{program} of {name}"), expected));
    };
    for (example, expected) in release.examples.iter().filter(|it| changed.contains(it.0)) {
        run(example, &[], expected);
    }
    let archive = |file| release.recorded(root, file).display().to_string();
    run("stores", &["check", &archive("stores.tar.gz")], "all are whole");
    run("wire", &["upgrade", &old.program("wire")], "no write was lost");
    if release.services {
        run("collections", &["check", &archive("collections.tar.gz")], "all are intact");
        run("wire", &["split", &old.program("wire")], "exactly one continued");
        run("wire", &["crowd", &old.program("wire")], "all nodes know each other");
    }
    if release.replicas {
        run("backups", &["check", &archive("backups.tar.gz")], "all are intact");
        run("wire", &["private", &old.program("wire")], "no write was lost");
    }
    Ok(found)
}

/// Builds the pages of a release and opens its queues. Its nodes do not run, because the messages
/// between nodes have not changed since, and its other formats are those of the release before.
fn pages_and_queues(root: &Path, release: &Release) -> Result<Vec<Finding>, Finding> {
    let name = release.name();
    let new = Package::current(root, &format!("programs-{name}"))?;
    put(&new.folder.join("src/lib.rs"), pages(release).as_bytes())?;
    add_examples(root, &new, &["queues.rs"])?;
    let mut found = new.cargo("build --examples");
    found.extend(new.cargo("test --doc"));
    let archive = release.recorded(root, "queues.tar.gz").display().to_string();
    let printed = new.run("queues", &["check", &archive]);
    found.extend(print(printed, &format!("queues of {name}"), "all are intact"));
    Ok(found)
}

fn add_examples(root: &Path, package: &Package, files: &[&str]) -> Result<(), Finding> {
    let (from, to) = (root.join(KEPT), package.folder.join("examples"));
    files.iter().try_for_each(|file| copy(&from.join(file), &to.join(file)))
}

/// Source of a crate whose documentation tests are the code blocks of the released pages.
fn pages(release: &Release) -> String {
    let name = release.name();
    let pages = release.pages.iter().map(|page| format!("docs/{page}")).chain(["README".into()]);
    let item = |(number, page)| {
        format!("#[doc = include_str!(\"../../{name}/{page}.md\")]\npub struct Page{number};\n")
    };
    pages.enumerate().map(item).collect()
}

/// Prints the output of a program; a finding if it lacks the word.
fn print(printed: Result<String, Finding>, what: &str, word: &str) -> Option<Finding> {
    match printed {
        Ok(printed) if printed.contains(word) => {
            print!("{printed}");
            None
        }
        Ok(printed) => {
            Some(Finding::new(what, format!("expected {word:?} in the output:\n{printed}")))
        }
        Err(finding) => Some(Finding::new(what, finding.to_string())),
    }
}
