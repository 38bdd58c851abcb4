//! Checks the length of functions, also in the workspaces that clippy does not see.

use super::RustFile;
use crate::finding::Finding;

const FUNCTION_LINES: usize = 70;

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in rust {
        for function in file.source.functions() {
            let (first, last) = function.lines.into_inner();
            let lines = last - first + 1;
            if lines > FUNCTION_LINES {
                let what =
                    format!("fn {} has {lines} lines, more than {FUNCTION_LINES}", function.name);
                found.push(Finding::at(file.path, first, what));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, tidy::rust_files, tree::Tree};

    #[test]
    fn functions_have_a_limit_and_files_have_none() {
        let body = "    x();\n";
        let fits = format!("fn fits() {{\n{}}}\n", body.repeat(68));
        let long = format!("fn long() {{\n{}}}\n", body.repeat(69));
        let tree = Tree::fake(&[("a.rs", &fits.repeat(100)), ("b.rs", &long)]);
        assert_eq!(
            texts(&check(&rust_files(&tree))),
            ["b.rs:1: fn long has 71 lines, more than 70"]
        );
    }
}
