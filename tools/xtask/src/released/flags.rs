//! Checks that the subcommands, flags and variables in the latest release's manual exist.

use std::{collections::BTreeSet, path::Path};

use super::{Checked, breaks::mentions, current::Current, lists};
use crate::{command, finding::Finding, tree::Tree};

/// Reports every line of `flags.txt` that the current CLI and libraries lack.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let tree = Tree::load(root)?;
    let mut lines = BTreeSet::new();
    walk(root, &current.built("mosaik"), "mosaik", &mut lines)?;
    // No help names the variables that only a library reads.
    for file in tree.ending(".rs").filter(|file| is_library(&file.path)) {
        let names = file.text.split('"').filter(|text| is_variable(text));
        lines.extend(names.map(|name| format!("${name}")));
    }
    let manual = Vec::from_iter(tree.files.iter().filter(|file| is_for_users(&file.path)));
    lists::check(root, "flags.txt", &lines, |line| {
        let name = line.trim_end_matches(" VALUE").rsplit([' ', '$']).next().unwrap_or(line);
        manual.iter().any(|file| mentions(&file.text, name))
    })
}

fn is_library(path: &str) -> bool {
    path.contains("src/") && !path.starts_with("cli/") && !path.starts_with("tools/")
}

fn is_variable(text: &str) -> bool {
    text.strip_prefix("MOSAIK_").is_some_and(|it| it.chars().all(|c| c.is_uppercase() || c == '_'))
}

fn is_for_users(path: &str) -> bool {
    let internal = ["docs/adr/", "docs/internals/", "docs/spec/"];
    ["README.md", "deploy/", "docs/"].iter().any(|start| path.starts_with(start))
        && !internal.iter().any(|start| path.starts_with(start))
}

/// Adds the lines of a command, such as `mosaik ticket`, and of its subcommands.
fn walk(
    root: &Path,
    program: &str,
    name: &str,
    lines: &mut BTreeSet<String>,
) -> Result<(), Finding> {
    let args: Vec<_> = name.split(' ').skip(1).chain(["-h"]).collect();
    let help = command::capture(root, program, &args)?;
    lines.insert(name.to_owned());
    lines.extend(help.lines().flat_map(options).map(|option| format!("{name} {option}")));
    subcommands(&help).try_for_each(|sub| walk(root, program, &format!("{name} {sub}"), lines))
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let section = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let section = section.take_while(|line| line.is_empty() || line.starts_with(' '));
    // The commands may be in groups, each under a heading.
    let lines = section.filter(|line| !line.ends_with(':'));
    lines.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help")
}

/// The spellings of the option in a line of help: short, long and environment variable.
fn options(line: &str) -> Vec<String> {
    let head = line.trim().split("  ").next().filter(|head| head.starts_with('-')).unwrap_or("");
    let values: &[&str] = match (head.contains(" [<"), head.contains(" <")) {
        (true, _) => &["", " VALUE"],
        (false, true) => &[" VALUE"],
        (false, false) => &[""],
    };
    let flags = head.split([' ', ',']).filter(|word| word.starts_with('-'));
    let flags = flags.filter(|flag| !["-h", "--help"].contains(flag));
    let variable = line.split_once("[env: ").and_then(|(_, rest)| rest.split([']', '=']).next());
    let spellings = flags.flat_map(|flag| values.iter().map(move |value| format!("{flag}{value}")));
    spellings.chain(variable.map(|it| format!("${it}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_is_parsed() {
        let help = "Commands:\n  top   Unlike --x\n  help  Help\n\nOptions:\n  \
                    -n, --net <NAME>  Needs --key [env: NET]\n      --json  As <JSON>\n";
        assert!(subcommands(help).eq(["top"]));
        let grouped =
            "Commands:\n  See it:\n    top  A\n\n  Run:\n    node  B\n\nOptions:\n  -h  C\n";
        assert!(subcommands(grouped).eq(["top", "node"]));
        assert!(help.lines().flat_map(options).eq(["-n VALUE", "--net VALUE", "$NET", "--json"]));
        assert_eq!(options("      --join [<SEED>]  Join"), ["--join", "--join VALUE"]);
    }
}
