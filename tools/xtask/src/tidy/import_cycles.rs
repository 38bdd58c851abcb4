//! Checks for import cycles between files. Cycles between a module and its children are allowed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::RustFile;
use crate::{
    finding::Finding,
    rust_source::{line_of, words},
};

/// For each module, named by its path without `.rs`, the modules that it imports.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let modules: BTreeMap<_, _> =
        rust.iter().map(|file| (file.path.trim_end_matches(".rs"), file)).collect();
    let mut imports = Imports::new();
    for (module, file) in &modules {
        let root = crate_root(module, &modules);
        let targets = used(file).into_iter().filter_map(|path| {
            let path = resolve(module, root, &path)?;
            let mut enclosing = std::iter::successors(Some(path.as_str()), |path| parent(path));
            enclosing.find_map(|path| Some(*modules.get_key_value(path)?.0))
        });
        let encloses = |target: &str| format!("{module}/").starts_with(&format!("{target}/"));
        imports.insert(module, targets.filter(|target| !encloses(target)).collect());
    }
    let (mut found, mut named) = (Vec::new(), BTreeSet::new());
    for module in imports.keys() {
        if !named.contains(module)
            && let Some(circle) = circle(&imports, module)
        {
            let what = format!(
                "imports itself through {}; move what they share into a file of its own",
                circle.join(", ")
            );
            found.push(Finding::new(format!("{module}.rs"), what));
            named.extend(circle);
        }
    }
    found
}

/// Returns the folder of the `lib.rs` or `main.rs` that a module belongs to.
fn crate_root<'a, T>(module: &'a str, modules: &BTreeMap<&str, T>) -> Option<&'a str> {
    let is_root = |folder: &&str| {
        let has = |name| modules.contains_key(&*format!("{folder}/{name}"));
        folder.ends_with("src") || has("main") || has("lib")
    };
    std::iter::successors(parent(module), |folder| parent(folder)).find(is_root)
}

/// The paths that a file imports, except in tests. Exports count only in the simulator, whose parent
/// modules have code of their own; in the libraries, they give features their public paths.
fn used(file: &RustFile<'_>) -> Vec<String> {
    let code = &file.source.code;
    let counts = |at: &usize| {
        let before = code[..*at].rsplit('\n').next().unwrap_or_default().trim();
        before.is_empty() || before.starts_with("pub") && file.path.starts_with("sim/src/")
    };
    // Other rules exempt benchmarks as tests.
    let is_benchmark = file.path.starts_with("benches/");
    let is_test = |at: &usize| !is_benchmark && file.is_test_line(line_of(code, *at));
    let mut paths = Vec::new();
    for at in words(code, "use").filter(counts).filter(|at| !is_test(at)) {
        let tree = code[at + 3..].split(';').next().unwrap_or_default();
        let mut open = Vec::new();
        for piece in tree.split_inclusive(['{', ',', '}']) {
            let name = piece.trim_end_matches(['{', ',', '}']).split_whitespace().next();
            if piece.ends_with('{') {
                open.push(name.unwrap_or_default());
                continue;
            }
            paths.extend(name.map(|name| open.concat() + name));
            if piece.ends_with('}') {
                open.pop();
            }
        }
    }
    paths
}

/// An import of `module` as a path from the workspace's root. `None` for one of another crate.
fn resolve(module: &str, root: Option<&str>, import: &str) -> Option<String> {
    match import.split_once("::")? {
        ("super", rest) if rest.starts_with("super::") => resolve(parent(module)?, root, rest),
        ("super", rest) => Some(format!("{}/{rest}", parent(module)?)),
        ("self", rest) => Some(format!("{module}/{rest}")),
        ("crate", rest) => Some(format!("{}/{rest}", root?)),
        _ => None,
    }
    .map(|path| path.replace("::", "/"))
}

fn parent(path: &str) -> Option<&str> {
    Some(path.rsplit_once('/')?.0)
}

/// Returns the other modules of the shortest import cycle through `start`.
fn circle<'a>(imports: &Imports<'a>, start: &'a str) -> Option<Vec<&'a str>> {
    let (mut ways, mut seen) = (VecDeque::from([Vec::new()]), BTreeSet::new());
    while let Some(way) = ways.pop_front() {
        for next in &imports[way.last().unwrap_or(&start)] {
            if *next == start {
                return Some(way);
            }
            if seen.insert(next) {
                ways.push_back([&way[..], &[next]].concat());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, tidy::rust_files, tree::Tree};

    #[test]
    fn circles_are_found_but_not_those_of_families_and_tests() {
        let tree = Tree::fake(&[
            ("a/src/one.rs", "use crate::{free::A, two::{self, B}};\n"),
            ("a/src/two.rs", "use self::child::C as D;\n"),
            ("a/src/two/child.rs", "use super::{B, super::one::E};\n"),
            (
                "a/src/free.rs",
                "use self::child::F;\n#[cfg(test)]\nmod tests {\n    use crate::one::E;\n}\n",
            ),
            ("a/src/free/child.rs", "use super::A;\n"),
        ]);
        assert_eq!(
            texts(&check(&rust_files(&tree))),
            [
                "a/src/one.rs: imports itself through a/src/two, a/src/two/child; move what they share into a file of its own"
            ]
        );
    }

    #[test]
    fn circles_are_found_in_benchmarks_and_through_exports_of_the_simulator() {
        let tree = Tree::fake(&[
            ("benches/b/main.rs", ""),
            ("benches/b/one.rs", "use crate::two::B;\n"),
            ("benches/b/two.rs", "use crate::one::A;\n"),
            ("sim/src/one.rs", "use crate::two::B;\n"),
            ("sim/src/two.rs", "pub use self::child::B;\n"),
            ("sim/src/two/child.rs", "use crate::one::A;\n"),
        ]);
        let found = texts(&check(&rust_files(&tree)));
        let files = found.iter().filter_map(|finding| finding.split(':').next());
        assert!(files.eq(["benches/b/one.rs", "sim/src/one.rs"]), "{found:?}");
    }
}
