//! Checks that the CLI and the examples keep their released subcommands, flags and variables.

use std::{collections::BTreeSet, path::Path};

use super::{
    Checked,
    current::{Current, list, text},
    history::read,
    lists,
};
use crate::{command, finding::Finding};

/// The folders of the example targets whose flags are released.
const RELEASED_EXAMPLES: [&str; 2] = ["examples", "tools/soak"];

/// Reports every line of a recorded `flags.txt` that the current programs lack.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let mut lines = BTreeSet::new();
    for artifact in &current.artifacts {
        let Some(program) = artifact["executable"].as_str() else { continue };
        let [name, path] = ["name", "src_path"].map(|key| text(&artifact["target"][key]));
        let is_example = list(&artifact["target"]["kind"]).any(|kind| kind == "example");
        let is_in = |folder| Path::new(&path).starts_with(root.join(folder));
        if is_example && !RELEASED_EXAMPLES.into_iter().any(is_in) {
            continue;
        }
        let source = read(Path::new(&path))?;
        if source.contains("clap::") {
            walk(root, program, &name, &mut lines)?;
        } else {
            // Without clap there is no help, and flags are string literals.
            let flags = source.split('"').filter(|it| it.starts_with("--") && !it.contains(' '));
            lines.extend(flags.map(|flag| format!("{name} {flag}")));
            lines.insert(name);
        }
    }
    lists::check(root, "flags", &lines)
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
