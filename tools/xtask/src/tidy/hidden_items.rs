//! Checks that a crate hides its internals in one module, and that other hidden items are listed.

use super::{RustFile, is_test_path};
use crate::{
    finding::Finding,
    rust_source::{line_of, words},
    tree::Tree,
};

/// The hidden items that cannot be in `internal`, as lines of `FILE: NAME NAME…`.
const LIST: &str = "tools/xtask/hidden.txt";
/// The words that may precede the name of an item.
const KEYWORDS: [&str; 13] = [
    "async",
    "const",
    "crate",
    "enum",
    "fn",
    "macro_rules",
    "mod",
    "pub",
    "static",
    "struct",
    "trait",
    "type",
    "unsafe",
];

pub(super) fn check(tree: &Tree, rust: &[RustFile<'_>]) -> Vec<Finding> {
    let list = tree.files.iter().find(|file| file.path == LIST);
    let mut listed = entries(list.map_or("", |file| &file.text));
    let mut found = Vec::new();
    for file in rust.iter().filter(|file| !is_test_path(file.path)) {
        for (line, name) in hidden_names(&file.source.code) {
            if name == "internal" && file.path.ends_with("src/lib.rs") {
                continue;
            }
            if let Some(index) = listed.iter().position(|entry| *entry == (file.path, name)) {
                listed.remove(index);
                continue;
            }
            let what = format!(
                "`{name}` is hidden; make it private, or export it from the crate's module \
                 `internal`. {LIST} has the exceptions"
            );
            found.push(Finding::at(file.path, line, what));
        }
    }
    let stale = |(path, name)| Finding::new(LIST, format!("{path} has no hidden `{name}`"));
    found.extend(listed.into_iter().map(stale));
    found
}

/// Returns the file and the name of each listed item.
fn entries(list: &str) -> Vec<(&str, &str)> {
    let lines = list.lines().filter(|line| !line.starts_with('#'));
    let files = lines.filter_map(|line| line.split_once(": "));
    files.flat_map(|(path, names)| names.split_whitespace().map(move |name| (path, name))).collect()
}

/// Returns the name of each hidden item, with the line of its attribute.
fn hidden_names(code: &str) -> Vec<(usize, &str)> {
    let mut hidden = Vec::new();
    for at in words(code, "doc").filter(|at| code[*at..].starts_with("doc(")) {
        if let Some((attribute, item)) = code[at..].split_once(']')
            && words(attribute, "hidden").next().is_some()
        {
            hidden.extend(names(item).into_iter().map(|name| (line_of(code, at), name)));
        }
    }
    hidden
}

/// Returns the name of the item at the start of `code`, or all names of a `use`.
fn names(code: &str) -> Vec<&str> {
    let mut item = code.trim_start();
    while let Some((_, rest)) = item.strip_prefix("#[").and_then(|it| it.split_once(']')) {
        item = rest.trim_start();
    }
    let Some(paths) = item.strip_prefix("pub use ") else {
        let mut tokens = item.split(|c: char| !c.is_alphanumeric() && c != '_');
        return Vec::from_iter(tokens.find(|it| !it.is_empty() && !KEYWORDS.contains(it)));
    };
    let paths = paths.split(';').next().unwrap_or_default().split([',', '}']);
    let leaves = paths.filter_map(|path| path.rsplit(['{', ' ', '\n']).find(|it| !it.is_empty()));
    // A glob is named after its module.
    leaves.filter_map(|leaf| leaf.trim_end_matches("::*").rsplit("::").next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, tidy::rust_files};

    fn found(path: &str, text: &str, list: &str) -> Vec<String> {
        let tree = Tree::fake(&[(path, text), (LIST, list)]);
        texts(&check(&tree, &rust_files(&tree)))
    }

    #[test]
    fn only_the_root_of_a_crate_has_the_module_internal() {
        let text = "#[doc(hidden)]\npub mod internal;\n";
        assert_eq!(found("a/src/lib.rs", text, ""), [""; 0]);
        assert_eq!(found("a/src/b.rs", text, "").len(), 1);
    }

    #[test]
    fn each_other_hidden_name_needs_an_entry() {
        let text = "#[doc(hidden)]\npub use self::{\n    a::{A, B},\n    c::*,\n};\n\
                    #[doc(hidden)]\n#[must_use]\npub const fn d() {}\n// #[doc(hidden)]\n";
        assert_eq!(found("a.rs", text, "# Released: a\na.rs: A B c d\n"), [""; 0]);
        let found = found("a.rs", text, "a.rs: A c d e\n");
        let [new, stale] = &found[..] else { panic!("{found:?}") };
        assert!(new.starts_with("a.rs:1: `B` is hidden"), "{new}");
        assert!(stale.ends_with("a.rs has no hidden `e`"), "{stale}");
    }
}
