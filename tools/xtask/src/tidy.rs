//! `cargo xtask tidy`: the house rules that a text search can see.

mod doc_examples;
mod forbidden_code;
mod forbidden_imports;
mod foreign_modules;
mod function_length;
mod import_cycles;
mod markdown;
mod metric_help;
mod module_order;
mod spec_coverage;
mod tables;
mod unused_files;

use std::ops::RangeInclusive;

use crate::{
    finding::Finding,
    optimized,
    rust_source::{RustSource, line_of, words},
    tree::Tree,
};

/// A Rust file of the project, with its test lines.
#[derive(Debug)]
struct RustFile<'a> {
    path: &'a str,
    text: &'a str,
    source: RustSource,
    /// Lines that only tests compile; all of them in a test's own file.
    tests: Vec<RangeInclusive<usize>>,
}

impl<'a> RustFile<'a> {
    fn new(path: &'a str, text: &'a str) -> Self {
        let source = RustSource::new(text);
        let all = 1..=text.lines().count();
        let tests = if is_test_path(path) { vec![all] } else { source.test_lines() };
        Self { path, text, source, tests }
    }

    fn is_test_line(&self, line: usize) -> bool {
        self.tests.iter().any(|lines| lines.contains(&line))
    }

    /// A finding for each place where the code names `word`.
    fn naming(&self, word: &str, why: &str) -> Vec<Finding> {
        words(&self.source.code, word)
            .map(|at| {
                let line = line_of(&self.source.code, at);
                Finding::at(self.path, line, format!("`{word}`: {why}"))
            })
            .collect()
    }

    /// Findings as [`Self::naming`] gives them, outside of tests.
    fn naming_outside_tests(&self, word: &str, why: &str) -> Vec<Finding> {
        words(&self.source.code, word)
            .map(|at| line_of(&self.source.code, at))
            .filter(|&line| !self.is_test_line(line))
            .map(|line| Finding::at(self.path, line, format!("`{word}`: {why}")))
            .collect()
    }
}

/// True for files of tests, and for the checkers and suites that other tests run.
fn is_test_path(path: &str) -> bool {
    let folder =
        |name: &str| path.starts_with(&format!("{name}/")) || path.contains(&format!("/{name}/"));
    folder("tests")
        || folder("benches")
        || path.ends_with("/tests.rs")
        || path.ends_with("_tests.rs")
        || path.starts_with("driver/src/conformance")
        || path.starts_with("sim/src/check")
}

/// Everything that tidy finds in a tree.
pub(crate) fn tidy(tree: &Tree) -> Vec<Finding> {
    let rust = rust_files(tree);
    let mut found = function_length::check(&rust);
    found.extend(import_cycles::check(&rust));
    found.extend(module_order::check(&rust));
    found.extend(forbidden_imports::check(&rust));
    found.extend(forbidden_code::check(tree, &rust));
    found.extend(doc_examples::check(&rust));
    found.extend(metric_help::check(&rust));
    found.extend(markdown::check(tree));
    found.extend(tables::check(tree, &rust));
    found.extend(unused_files::check(tree, &rust));
    found.extend(foreign_modules::check(tree, &rust));
    found.extend(spec_coverage::check(tree, &rust));
    found.extend(optimized::check(tree));
    found
}

fn rust_files(tree: &Tree) -> Vec<RustFile<'_>> {
    tree.ending(".rs").map(|file| RustFile::new(&file.path, &file.text)).collect()
}
