//! Tests the code blocks of a released manual with the current crates.

use std::collections::BTreeSet;

use super::{
    Checked,
    current::Current,
    history::{files, folder, put, read, sources},
    release::Release,
};
use crate::tree::Tree;

/// Tests the blocks that today's manual lacks. The others are among the workspace's doctests.
pub(super) fn check(current: &Current, release: &Release) -> Checked {
    let root = &current.root;
    let tree = Tree::load(root)?;
    let pages = tree.files.iter().filter(|file| is_page(&file.path));
    let today: BTreeSet<_> = pages.flat_map(|page| blocks(&page.text)).collect();
    let sources = sources(root, release)?;
    let mut items = Vec::new();
    for page in files(root, release.commit)?.iter().filter(|path| is_page(path)) {
        let text = read(&sources.join(page))?;
        let name = page.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        for (number, block) in blocks(&text).iter().enumerate() {
            if !today.contains(block) {
                items.push(format!("#[doc = {block:?}]\npub mod {name}_{number} {{}}\n"));
            }
        }
    }
    println!("{} code blocks have changed", items.len());
    if !items.is_empty() {
        let source = folder(root, &format!("pages_{}/pages.rs", release.name()));
        put(&source, items.concat().as_bytes())?;
        let place = source.with_file_name("");
        let args = ["--test".into(), format!("--test-run-directory={}", place.display())];
        current.compile("rustdoc", &source, &args, &[])?;
    }
    Ok(Vec::new())
}

fn is_page(path: &str) -> bool {
    path == "README.md" || path.starts_with("docs/") && path.ends_with(".md")
}

/// The Rust blocks of a page, with their fences.
fn blocks(page: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut lines = page.lines();
    while let Some(fence) = lines.find(|line| line.trim_start().starts_with("```rust")) {
        let code: Vec<_> = lines.by_ref().take_while(|line| line.trim() != "```").collect();
        blocks.push(format!("{}\n{}\n```", fence.trim(), code.join("\n")));
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rust_blocks_are_taken_and_keep_their_attributes() {
        let page = "a\n```sh\nls\n```\n```rust\nb();\n```\nc\n  ```rust,no_run\n  d();\n  ```\n";
        assert_eq!(blocks(page), ["```rust\nb();\n```", "```rust,no_run\n  d();\n```"]);
    }
}
