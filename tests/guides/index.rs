//! Checks that `programs.md` lists each long-running code block, and that the tests have its text.

use std::{fs, path::Path};

use crate::support::files_below;

/// What makes a block of Rust or Python long-running.
const IN_CODE: [&str; 6] = ["fn main", "while ", "loop {", "select!", "spawn(", "::handler("];
/// What makes a block of shell commands long-running.
const IN_SHELL: [&str; 10] = [
    " &\n",
    " & ",
    "; do",
    " serve ",
    "mosaik http",
    "mosaik lock",
    "mosaik node",
    "mosaik tail",
    "mosaik top",
    "mosaik watch",
];

/// A code block, and the heading above it.
struct Block {
    section: String,
    language: String,
    text: String,
}

impl Block {
    fn is_long_running(&self) -> bool {
        let signs: &[&str] = match self.language.as_str() {
            "sh" | "console" => &IN_SHELL,
            "json" | "text" | "toml" | "yaml" => &[],
            _ => &IN_CODE,
        };
        let mut code = self.text.split_inclusive('\n').filter_map(|line| line.split("// ").next());
        code.any(|line| signs.iter().any(|sign| line.contains(sign)))
    }
}

fn blocks(page: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut section = "";
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            section = line.trim_start_matches(['#', ' ']);
        } else if let Some(language) = line.trim_start().strip_prefix("```") {
            let body = lines.by_ref().take_while(|line| line.trim() != "```");
            let text = body.flat_map(|line| [line, "\n"]).collect();
            blocks.push(Block { section: section.into(), language: language.into(), text });
        }
    }
    blocks
}

/// Returns code without its white space, its empty functions and the visibility that a copy adds.
fn normalized(code: &str) -> String {
    let lines = code.lines().filter(|line| !(line.contains("fn ") && line.ends_with("{}")));
    lines.flat_map(str::split_whitespace).filter(|word| *word != "pub(super)").collect()
}

/// Returns what is wrong with the tests that a row names.
fn check_tests(root: &Path, block: &Block, tests: &str) -> Result<(), String> {
    let named = Vec::from_iter(tests.split('`').filter_map(|span| span.split_once(".rs::")));
    if named.is_empty() && !tests.starts_with("None: ") {
        return Err("name a test, or give a reason after `None: `".into());
    }
    for (file, test) in named {
        let source = fs::read_to_string(root.join(format!("{file}.rs"))).unwrap_or_default();
        if !source.contains(&format!("fn {test}(")) {
            return Err(format!("{file}.rs has no test `{test}`"));
        }
        let is_copy = file.starts_with("tests/guides/") && !block.text.contains("fn main");
        if is_copy && !normalized(&source).contains(&normalized(&block.text)) {
            return Err(format!("the copy in {file}.rs differs from the page"));
        }
    }
    Ok(())
}

#[test]
fn each_long_running_block_has_a_test_of_its_text() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let table = fs::read_to_string(root.join("tests/guides/programs.md")).expect("the table");
    let mut rows = Vec::from_iter(table.lines().filter(|line| line.starts_with('|')).skip(2));
    let mut faults = Vec::new();
    for path in files_below(&root.join("docs/guides")).into_iter().chain([root.join("README.md")]) {
        let name = path.file_stem().expect("a file").to_string_lossy();
        let page = fs::read_to_string(&path).expect("a page");
        for block in blocks(&page).into_iter().filter(Block::is_long_running) {
            let key = format!("| {name} | {} | ", block.section);
            let result = match rows.iter().position(|row| row.starts_with(&key)) {
                Some(position) => check_tests(&root, &block, &rows.remove(position)[key.len()..]),
                None => Err("add a test, and a row to tests/guides/programs.md".into()),
            };
            faults.extend(result.err().map(|fault| format!("{key}{fault}")));
        }
    }
    faults.extend(rows.iter().map(|row| format!("no block belongs to {row}")));
    assert!(faults.is_empty(), "{faults:#?}");
}
