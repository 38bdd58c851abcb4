//! Checks that a page has one title, and that its links into the repository lead to files and
//! headings.

use crate::{
    finding::Finding,
    tree::{File, Tree},
};

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let mut found: Vec<Finding> = tree.ending(".md").filter_map(one).collect();
    found.extend(tree.ending(".md").flat_map(|page| dead_links(tree, page)));
    found
}

/// Links of a page that name no file, folder or heading of ours.
fn dead_links(tree: &Tree, page: &File) -> Vec<Finding> {
    let mut found = Vec::new();
    for (number, line) in prose(page) {
        for link in links(line) {
            if !link.contains(':') && !is_alive(tree, page, link) {
                found.push(Finding::at(&page.path, number, format!("`{link}` is a broken link")));
            }
        }
    }
    found
}

/// The lines of a page outside of code blocks, with their numbers.
fn prose(page: &File) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    (1..).zip(page.text.lines()).filter(move |(_, line)| {
        fenced ^= line.trim_start().starts_with("```");
        !fenced
    })
}

/// The targets of a line's inline links, or of its definition of a reference.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let inline = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    let definition = line.strip_prefix('[').and_then(|rest| rest.split_once("]: "));
    inline.chain(definition.map(|(_, target)| target))
}

fn is_alive(tree: &Tree, page: &File, link: &str) -> bool {
    let (target, fragment) = link.split_once('#').unwrap_or((link, ""));
    let path = if target.is_empty() { page.path.clone() } else { resolve(&page.path, target) };
    match tree.ending(".md").find(|file| file.path == path) {
        Some(file) => fragment.is_empty() || anchors(file).any(|anchor| anchor == fragment),
        None => leads(tree, &path),
    }
}

/// The anchors that GitHub and rustdoc give to the headings of a page.
fn anchors(page: &File) -> impl Iterator<Item = String> {
    prose(page).filter_map(|(_, line)| {
        let heading = line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')?;
        let mut anchor = heading.to_lowercase().replace(' ', "-");
        anchor.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        Some(anchor)
    })
}

/// The path from the root that a link `target` on `page` names.
pub(super) fn resolve(page: &str, target: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in target.trim_end_matches('/').split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

fn leads(tree: &Tree, path: &str) -> bool {
    let inside = format!("{path}/");
    tree.files.iter().any(|file| file.path == path || file.path.starts_with(&inside))
}

fn one(file: &File) -> Option<Finding> {
    let mut fence: Option<&str> = None;
    let mut titles = 0;
    for line in file.text.lines().map(str::trim_start) {
        let mark = ["```", "~~~"].into_iter().find(|mark| line.starts_with(mark));
        match (fence, mark) {
            (None, Some(mark)) => fence = Some(mark),
            (Some(open), Some(mark)) if open == mark => fence = None,
            (None, None) if line.starts_with("# ") => titles += 1,
            _ => {}
        }
    }
    (titles != 1)
        .then(|| Finding::new(&file.path, format!("{titles} titles (`# …`) instead of one")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::texts;

    #[test]
    fn links_lead_to_files_and_folders() {
        let page = "# A\n[b](../b.rs) [c](c.md#c) [d](../docs/spec/) [e](https://e.e) [f](#a)\n\
                    ```text\n[g](g.rs)\n```\n[h](h.rs), [c](c.md), [i](../docs/sp)\n";
        let tree = Tree::fake(&[
            ("b.rs", ""),
            ("docs/a.md", page),
            ("docs/c.md", "# C\n"),
            ("docs/spec/d.md", "# D\n"),
        ]);
        assert_eq!(
            texts(&check(&tree)),
            ["docs/a.md:6: `h.rs` is a broken link", "docs/a.md:6: `../docs/sp` is a broken link"]
        );
    }

    #[test]
    fn links_and_definitions_lead_to_headings() {
        let page = "# A\n[b](b.md#2-run-mosaik-top) [c](b.md#code) [d](#b)\n\n\
                    [e]: b.md#b\n[f]: b.md#f\n[g]: g.md\n";
        let other = "# B\n## 2. Run `mosaik top`\n```sh\n# code\n```\n";
        assert_eq!(
            texts(&check(&Tree::fake(&[("a.md", page), ("b.md", other)]))),
            [
                "a.md:2: `b.md#code` is a broken link",
                "a.md:2: `#b` is a broken link",
                "a.md:5: `b.md#f` is a broken link",
                "a.md:6: `g.md` is a broken link",
            ]
        );
    }

    #[test]
    fn a_page_has_one_title_and_code_has_none() {
        let tree = Tree::fake(&[
            ("good.md", "# A\n\n```sh\n# a comment\n```\n## B\n"),
            ("none.md", "## B\n"),
            ("two.md", "# A\n# B\n"),
        ]);
        assert_eq!(
            texts(&check(&tree)),
            ["none.md: 0 titles (`# …`) instead of one", "two.md: 2 titles (`# …`) instead of one"]
        );
    }
}
