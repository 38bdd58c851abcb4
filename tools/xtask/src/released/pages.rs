//! Type-checks the code blocks of the latest release's README and manual with the current crates.

use std::collections::BTreeSet;

use super::{
    Checked,
    current::Current,
    history::{files, folder, put, read, sources},
    release::LATEST,
};
use crate::tree::Tree;

/// Checks the blocks that today's pages lack. The others are among the workspace's doctests.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let tree = Tree::load(root)?;
    let pages = tree.files.iter().filter(|file| is_page(&file.path));
    let today: BTreeSet<_> = pages.flat_map(|page| programs(&page.text)).map(|it| it.1).collect();
    let sources = sources(root)?;
    let mut found = Vec::new();
    for page in files(root)?.iter().filter(|path| is_page(path)) {
        for (line, program) in programs(&read(&sources.join(page))?) {
            if !today.contains(&program) {
                let source = folder(root, &format!("pages/{page}.{line}.rs"));
                put(&source, program.as_bytes())?;
                let name = format!("{page}:{line} of {}", LATEST.version);
                found.extend(current.type_check(&name, &source, &["--crate-name=block"])?);
            }
        }
    }
    Ok(found)
}

fn is_page(path: &str) -> bool {
    path == "README.md" || path.starts_with("docs/") && path.ends_with(".md")
}

/// The Rust blocks of a page as rustdoc would compile them, each with the line of its fence.
fn programs(page: &str) -> Vec<(usize, String)> {
    let mut programs = Vec::new();
    let mut lines = (1..).zip(page.lines().map(str::trim));
    while let Some((fence, _)) = lines.find(|(_, line)| line.starts_with("```rust")) {
        let block = lines.by_ref().map(|(_, line)| line).take_while(|line| *line != "```");
        let shown = block.filter(|line| *line != "#").map(|it| it.strip_prefix("# ").unwrap_or(it));
        let mut code = Vec::from_iter(shown).join("\n");
        if !code.contains("fn main") {
            // In a closure, the block may end with `Ok(())` or without a value.
            code = format!("fn main() {{ let _ = || {{ {code}\n}}; }}");
        }
        programs.push((fence, code));
    }
    programs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rust_blocks_become_programs_with_their_hidden_lines() {
        let page =
            "```sh\nls\n```\n```rust\nb();\n```\n  ```rust,no_run\n  # fn main() {}\n  ```\n";
        let expected = [(4, "fn main() { let _ = || { b();\n}; }"), (7, "fn main() {}")];
        assert_eq!(programs(page), expected.map(|(line, code)| (line, code.to_owned())));
    }
}
