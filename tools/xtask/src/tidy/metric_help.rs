//! Checks that every metric has a help text, in whichever crate it is registered.

use super::RustFile;
use crate::{finding::Finding, rust_source::line_of};

const HELP: &str = "driver/src/telemetry/metrics/help.rs";

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let Some(help) = rust.iter().find(|file| file.path == HELP) else { return Vec::new() };
    let mut found = Vec::new();
    for file in rust {
        let code = &file.source.uncommented;
        for kind in ["counter", "gauge", "histogram"] {
            for (at, _) in code.match_indices(&format!("{kind}!(\"mosaik.")) {
                let name = code[at..].split('"').nth(1).unwrap_or_default();
                let line = line_of(code, at);
                if !file.is_test_line(line) && !help.text.contains(&format!("\"{name}\"")) {
                    found.push(Finding::at(
                        file.path,
                        line,
                        format!("{name} needs a line in {HELP}"),
                    ));
                }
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
    fn a_metric_without_help_is_found() {
        let code = "gauge!(\"mosaik.a\");\ncounter!(\"mosaik.b\");\n";
        let tree = Tree::fake(&[(HELP, "(\"mosaik.a\", \"A.\")"), ("tee/src/a.rs", code)]);
        let expected = format!("tee/src/a.rs:2: mosaik.b needs a line in {HELP}");
        assert_eq!(texts(&check(&rust_files(&tree))), [expected]);
    }
}
