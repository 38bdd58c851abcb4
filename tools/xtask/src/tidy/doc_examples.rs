//! Checks that the examples in rustdoc name only crates that a user of `mosaik` can import.

use super::{RustFile, is_test_path};
use crate::finding::Finding;

/// The crates that `mosaik` re-exports.
const LIBRARIES: [&str; 9] = [
    "src",
    "proto",
    "driver",
    "driver-tokio",
    "driver-smol",
    "collections",
    "json",
    "tickets",
    "tee",
];

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let is_library = |file: &&RustFile<'_>| {
        LIBRARIES.contains(&file.path.split('/').next().unwrap_or_default())
            && !is_test_path(file.path)
    };
    rust.iter().filter(is_library).flat_map(in_file).collect()
}

fn in_file(file: &RustFile<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut in_example = false;
    for (line, number) in file.text.lines().map(str::trim).zip(1..) {
        let Some(doc) = line.strip_prefix("///").or_else(|| line.strip_prefix("//!")) else {
            in_example = false;
            continue;
        };
        let doc = doc.trim();
        if doc.starts_with("```") {
            in_example = !in_example;
        } else if in_example && !doc.starts_with("# ") && names_inner_crate(doc) {
            let what = "the example names a crate that users do not have; use a `mosaik::` path";
            found.push(Finding::at(file.path, number, what));
        }
    }
    found
}

fn names_inner_crate(code: &str) -> bool {
    let mut paths = code.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
    paths.any(|path| {
        let first = path.split_once("::").map_or("", |(first, _)| first);
        first.starts_with("mosaik_") || first == "futures_util"
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{tidy::rust_files, tree::Tree};

    #[test]
    fn only_the_visible_lines_of_examples_count() {
        let text = "/// [`A`](mosaik_proto::A)\n/// ```\n/// # use mosaik_proto::A;\n\
                    /// use mosaik::B;\n/// f(&mosaik_driver::C);\n/// ```\n";
        let found = check(&rust_files(&Tree::fake(&[("driver/src/a.rs", text)])));
        assert!(matches!(&found[..], [it] if it.to_string().starts_with("driver/src/a.rs:5:")));
    }
}
