//! Checks that each module of the driver imports only those above it in the table of its `lib.rs`.

use super::RustFile;
use crate::{
    finding::Finding,
    rust_source::{line_of, words},
};

const SOURCES: &str = "driver/src/";
const ROOT: &str = "driver/src/lib.rs";

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let Some(root) = rust.iter().find(|file| file.path == ROOT) else { return Vec::new() };
    let order = listed_modules(root.text);
    let mut found = Vec::new();
    for file in rust.iter().filter(|file| file.path != ROOT) {
        let Some(path) = file.path.strip_prefix(SOURCES) else { continue };
        let module = first_name(path);
        let Some(row) = order.iter().position(|name| *name == module) else {
            found.push(Finding::new(file.path, format!("add `{module}` to the table in {ROOT}")));
            continue;
        };
        let code = &file.source.code;
        let to_root = "super::".repeat(path.split('/').count());
        // Names that are no modules are exports of the root, which lies above all modules.
        let absolute = names_after(code, "crate::").filter(|(_, it)| !order[..=row].contains(it));
        // In an inline module, the same path ends below the root, so only modules count.
        let relative = names_after(code, &to_root).filter(|(_, it)| order[row + 1..].contains(it));
        for (at, name) in absolute.chain(relative) {
            let line = line_of(code, at);
            if !file.is_test_line(line) {
                let what = format!("`{name}` is not a module that {ROOT} lists above `{module}`");
                found.push(Finding::at(file.path, line, what));
            }
        }
    }
    found
}

/// Returns the quoted name in the first column of each row of the crate's documentation.
fn listed_modules(root: &str) -> Vec<&str> {
    let cells = root.lines().filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
    cells.filter_map(|cell| cell.split('`').nth(1)).collect()
}

/// Returns the next name of each path that starts with `prefix`, with the offset of the path.
fn names_after<'a>(code: &'a str, prefix: &'a str) -> impl Iterator<Item = (usize, &'a str)> {
    words(code, first_name(prefix)).flat_map(move |at| {
        let names = code[at..].strip_prefix(prefix).map(branches).unwrap_or_default();
        names.into_iter().map(move |name| (at, name))
    })
}

/// Returns the first name of a path, or that of each path in a group such as `{a::{b, c}, d}`.
fn branches(tree: &str) -> Vec<&str> {
    if !tree.starts_with('{') {
        return vec![first_name(tree)];
    }
    let mut names = Vec::new();
    let mut depth = 0;
    for (at, mark) in tree.match_indices(['{', ',', '}']) {
        match mark {
            "{" => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            break;
        }
        if depth == 1 && mark != "}" {
            names.push(first_name(tree[at + 1..].trim_start()));
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

fn first_name(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, tidy::rust_files, tree::Tree};

    const TABLE: &str = "//! | module | contents |\n//! |---|---|\n//! | `low` | for `high` |\n\
                         //! | [`middle`] | |\n//! | `high` | |\n";

    fn found(path: &str, text: &str) -> Vec<String> {
        texts(&check(&rust_files(&Tree::fake(&[(ROOT, TABLE), (path, text)]))))
    }

    #[test]
    fn every_form_of_an_upward_import_is_found() {
        for text in [
            "use crate::high::A;",
            "pub use crate::high;",
            "use crate::{\n    low::{A, B},\n    high::{C},\n};",
            "fn a() { crate::high::b(); }",
            "use super::super::high::A;",
            "use crate::Exported;",
        ] {
            assert_eq!(found("driver/src/middle/a.rs", text).len(), 1, "{text}");
        }
        assert_eq!(
            found("driver/src/low.rs", "\nuse super::middle;"),
            [
                "driver/src/low.rs:2: `middle` is not a module that driver/src/lib.rs lists above `low`"
            ]
        );
    }

    #[test]
    fn downward_imports_links_and_tests_are_accepted() {
        let text = "use crate::{low::{high, A}, middle::B,};\nuse super::high;\n\
                    /// [`A`](crate::high::A)\npub(crate) fn a() {}\n\
                    #[cfg(test)]\nmod tests {\n    use crate::high::A;\n}\n";
        assert_eq!(found("driver/src/middle/a.rs", text), [""; 0]);
    }

    #[test]
    fn a_module_must_be_listed() {
        assert_eq!(
            found("driver/src/new.rs", ""),
            ["driver/src/new.rs: add `new` to the table in driver/src/lib.rs"]
        );
    }
}
