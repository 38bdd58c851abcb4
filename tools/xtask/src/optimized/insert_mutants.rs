//! Known bugs as data: what stands in the sources, and what would stand there with a bug behind its switch.
//!
//! `docs/internals/simulator.md` describes the lists.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    finding::Finding,
    tree::{File, Tree},
};

/// Where the lists are, and what goes with them.
const FOLDER: &str = "tools/xtask/mutants/";
/// The module that tells which bug is on, and what it takes the place of.
const SWITCH: [&str; 2] = ["tools/xtask/mutants/switch.rs", "proto/src/mutant.rs"];

/// A replacement in one file.
#[derive(Debug)]
struct Change<'a> {
    /// Where it stands, to complain.
    list: &'a str,
    line: usize,
    /// What it changes.
    path: &'a str,
    /// As in a diff: a sign, and the text behind it.
    lines: Vec<(char, &'a str)>,
}

/// A list of bugs and their changes.
#[derive(Debug, Default)]
struct List<'a> {
    name: &'a str,
    /// The name of each bug, and the seed that detects it in parentheses, if that is recorded.
    bugs: Vec<&'a str>,
    changes: Vec<Change<'a>>,
}

/// Every file that bugs change, with all of them in it; what does not fit is found.
pub(crate) fn weave(tree: &Tree) -> Result<BTreeMap<&str, String>, Vec<Finding>> {
    let mut findings = Vec::new();
    let files = tree.ending(".diff").filter(|file| file.path.starts_with(FOLDER));
    let lists: Vec<List<'_>> = files.map(|file| read(file, &mut findings)).collect();
    let mut changes: BTreeMap<&str, Vec<&Change<'_>>> = BTreeMap::new();
    for change in lists.iter().flat_map(|list| &list.changes) {
        changes.entry(change.path).or_default().push(change);
    }
    let mut woven = BTreeMap::new();
    for (path, changes) in changes {
        match text(tree, path) {
            Some((path, text)) => {
                woven.insert(path, apply(text, &changes, &mut findings));
            }
            None => findings.extend(changes.iter().map(|it| it.finding("no such file"))),
        }
    }
    if let [Some((_, switch)), Some((path, _))] = SWITCH.map(|path| text(tree, path)) {
        woven.insert(path, format!("{switch}\nmutants! {{\n{}}}\n", names(&lists)));
    }
    if findings.is_empty() { Ok(woven) } else { Err(findings) }
}

fn text<'a>(tree: &'a Tree, path: &str) -> Option<(&'a str, &'a str)> {
    tree.files.iter().find(|file| file.path == path).map(|file| (&*file.path, &*file.text))
}

/// The bugs of all lists, as the switch wants them.
fn names(lists: &[List<'_>]) -> String {
    lists
        .iter()
        .map(|list| format!("    {} {{ {} }}\n", list.name.to_uppercase(), list.bugs.join(" ")))
        .collect()
}

/// Reads a list. Each bug must be what a switch in it asks for, and the other way round.
fn read<'a>(file: &'a File, findings: &mut Vec<Finding>) -> List<'a> {
    let name = file.path.trim_start_matches(FOLDER).trim_end_matches(".diff");
    let mut list = List { name, ..List::default() };
    let mut open = false;
    for (line, text) in (1..).zip(file.text.lines()) {
        if let Some(bug) = text.strip_prefix("@@ ") {
            list.bugs.push(bug.split(':').next().unwrap_or(bug));
            open = false;
        } else if let Some(path) = text.strip_prefix("--- ") {
            list.changes.push(Change { list: &file.path, line, path, lines: Vec::new() });
            open = true;
        } else if text.is_empty() {
            open = false;
        } else if let Some(change) = list.changes.last_mut().filter(|_| open) {
            let (sign, rest) = text.split_at(text.chars().next().map_or(0, char::len_utf8));
            change.lines.push((sign.chars().next().unwrap_or(' '), rest));
        } else if !list.bugs.is_empty() {
            findings.push(Finding::at(&file.path, line, "this hunk has no `--- file` header"));
        }
    }
    let named: BTreeSet<&str> = list.bugs.iter().filter_map(|bug| bug.split(" (").next()).collect();
    let asked = file.text.split("bug!(").skip(1).filter_map(|rest| rest.split(')').next());
    for odd in named.symmetric_difference(&asked.collect()) {
        findings.push(Finding::new(
            &file.path,
            format!("`{odd}` needs an `@@ {odd}: what it is`, and a `bug!({odd})`"),
        ));
    }
    list
}

/// A file with these changes. All are looked for in the text as it is, so none sees another.
fn apply(text: &str, changes: &[&Change<'_>], findings: &mut Vec<Finding>) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let mut gone = vec![false; lines.len()];
    let mut added = vec![String::new(); lines.len() + 1];
    for change in changes {
        let mut at = match change.places(&lines)[..] {
            [at] => at,
            ref places => {
                let found = format!("found {} times in {}", places.len(), change.path);
                findings.push(change.finding(&found));
                continue;
            }
        };
        for (sign, text) in &change.lines {
            if *sign == '+' {
                added[at] += text;
                added[at] += "\n";
                continue;
            }
            if *sign == '-' && std::mem::replace(&mut gone[at], true) {
                findings.push(change.finding("removes a line that another hunk also removes"));
            }
            at += 1;
        }
    }
    let mut woven = String::new();
    for (at, added) in added.iter().enumerate() {
        woven += added;
        if gone.get(at) == Some(&false) {
            woven += lines[at];
            woven += "\n";
        }
    }
    woven
}

impl Change<'_> {
    /// Where the text begins that must be there. Indentation does not count.
    fn places(&self, lines: &[&str]) -> Vec<usize> {
        let old = self.lines.iter().filter(|(sign, _)| *sign != '+');
        let old: Vec<&str> = old.map(|(_, text)| text.trim()).collect();
        if old.is_empty() {
            return Vec::new();
        }
        let windows = lines.windows(old.len()).enumerate();
        let same = |lines: &[&str]| lines.iter().zip(&old).all(|(line, old)| line.trim() == *old);
        windows.filter(|(_, lines)| same(lines)).map(|(at, _)| at).collect()
    }

    fn finding(&self, what: &str) -> Finding {
        Finding::at(self.list, self.line, what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::texts;

    const SOURCE: &str =
        "fn room(&self) -> usize {\n    if self.open {\n        return 1;\n    }\n    0\n}\n";

    fn woven(source: &str, list: &str) -> Result<String, Vec<String>> {
        let tree = Tree::fake(&[
            ("proto/src/a.rs", source),
            ("proto/src/mutant.rs", "old"),
            ("tools/xtask/mutants/doors.diff", list),
            ("tools/xtask/mutants/switch.rs", "new"),
        ]);
        let mut woven = weave(&tree).map_err(|findings| texts(&findings))?;
        assert_eq!(woven["proto/src/mutant.rs"], "new\nmutants! {\n    DOORS { Shut Ajar }\n}\n");
        Ok(woven.remove("proto/src/a.rs").unwrap_or_default())
    }

    #[test]
    fn bugs_stand_beside_each_other_whatever_the_indentation() {
        let list = "About.\n\n@@ Shut: never open\n--- proto/src/a.rs\n-if self.open {\n+if self.open && !crate::bug!(Shut) {\n\n\
                    @@ Ajar: has room for two\n--- proto/src/a.rs\n         if self.open {\n+        if crate::bug!(Ajar) { return 2; }\n";
        let expected = "fn room(&self) -> usize {\nif self.open && !crate::bug!(Shut) {\n        \
                        if crate::bug!(Ajar) { return 2; }\n        return 1;\n    }\n    0\n}\n";
        assert_eq!(woven(SOURCE, list).as_deref(), Ok(expected));
    }

    #[test]
    fn a_bug_in_another_crate_has_its_seed_in_the_switch() {
        let list = "@@ Shut (seed 7): never open\n--- json/src/a.rs\n-if self.open {\n+if mosaik_proto::bug!(Shut) {\n";
        let tree = Tree::fake(&[
            ("json/src/a.rs", SOURCE),
            ("proto/src/mutant.rs", "old"),
            ("tools/xtask/mutants/doors.diff", list),
            ("tools/xtask/mutants/switch.rs", "new"),
        ]);
        let woven = weave(&tree).map_err(|findings| texts(&findings)).expect("the list fits");
        assert_eq!(
            woven["proto/src/mutant.rs"],
            "new\nmutants! {\n    DOORS { Shut (seed 7) }\n}\n"
        );
        assert!(woven["json/src/a.rs"].contains("if mosaik_proto::bug!(Shut) {"));
    }

    #[test]
    fn what_does_not_fit_is_found() {
        let list = "@@ Shut: never open\n--- proto/src/a.rs\n-if self.open {\n+if crate::bug!(Shut) {\n\n\
                    @@ Ajar: has room for two\n--- proto/src/a.rs\n-if self.open {\n+if crate::bug!(Ajar) {\n";
        let taken =
            "tools/xtask/mutants/doors.diff:7: removes a line that another hunk also removes";
        assert_eq!(woven(SOURCE, list), Err(vec![taken.into()]));
        let found = |times: usize| {
            [2, 7].map(|line| {
                format!(
                    "tools/xtask/mutants/doors.diff:{line}: found {times} times in proto/src/a.rs"
                )
            })
        };
        assert_eq!(woven("", list), Err(found(0).into()));
        assert_eq!(woven(&SOURCE.repeat(2), list), Err(found(2).into()));
        let odd = "tools/xtask/mutants/doors.diff: `Ajar` needs an `@@ Ajar: what it is`, and a `bug!(Ajar)`";
        let nameless = "--- proto/src/a.rs\n-if self.open {\n+if crate::bug!(Ajar) {\n";
        assert_eq!(woven(SOURCE, nameless), Err(vec![odd.into()]));
    }
}
