//! Exempts the breaks that the changelog lists from the checks of programs, flags and routes.

use std::path::Path;

use super::{Checked, history::read, release::LATEST};
use crate::finding::Finding;

const FILE: &str = "tests/released/breaks.txt";

/// Returns the findings that no entry exempts, and the entries that are stale or not announced.
pub(super) fn unlisted(root: &Path, found: Vec<Finding>) -> Checked {
    let heading = format!("Upgrading from {}", LATEST.version);
    Ok(compare(&read(&root.join(FILE))?, &read(&root.join("CHANGELOG.md"))?, &heading, &found))
}

fn compare(entries: &str, changelog: &str, heading: &str, found: &[Finding]) -> Vec<Finding> {
    let announced = section(changelog, heading);
    let failures = Vec::from_iter(found.iter().map(Finding::to_string));
    let mut patterns = Vec::new();
    let mut faults = Vec::new();
    for (number, entry) in (1..).zip(entries.lines().map(str::trim)) {
        if entry.is_empty() || entry.starts_with('#') {
            continue;
        }
        let (pattern, name) = entry.split_once(" => ").unwrap_or((entry, entry));
        if !mentions(&announced, name) {
            let what = format!("the section \"{heading}\" of CHANGELOG.md does not name `{name}`");
            faults.push(Finding::at(FILE, number, what));
        }
        if !failures.iter().any(|failure| mentions(failure, pattern)) {
            let what = format!("no failure mentions `{pattern}`; remove this entry");
            faults.push(Finding::at(FILE, number, what));
        }
        patterns.push(pattern);
    }
    let advice = format!("restore it, or list the break under \"{heading}\" and in {FILE}");
    let unlisted = failures.iter().filter(|it| !patterns.iter().any(|name| mentions(it, name)));
    faults.extend(unlisted.map(|failure| Finding::new(failure, &advice)));
    faults
}

/// The text below a heading, with its subsections.
fn section(page: &str, heading: &str) -> String {
    let level = |line: &str| line.len() - line.trim_start_matches('#').len();
    let is_start = |line: &&str| level(line) > 0 && line[level(line)..].trim() == heading;
    let mut lines = page.lines().skip_while(|line| !is_start(line));
    let own = lines.next().map_or(0, level);
    Vec::from_iter(lines.take_while(|line| !(1..=own).contains(&level(line)))).join("\n")
}

/// True if `text` has `name` other than as a part of a longer name.
pub(super) fn mentions(text: &str, name: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
    text.match_indices(name).any(|(at, _)| {
        !text[..at].ends_with(is_word) && !text[at + name.len()..].starts_with(is_word)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::texts;

    const CHANGELOG: &str = "## New\n`--fast`\n### Up\n#### Breaks\n`--port` is gone\n## Old\n`-x`";

    fn faults(entries: &str, missing: &str) -> Vec<String> {
        texts(&compare(entries, CHANGELOG, "Up", &[Finding::new(missing, "is missing")]))
    }

    #[test]
    fn an_announced_break_is_exempt() {
        assert_eq!(faults("# a comment\n\n--port", "mosaik top --port VALUE"), [""; 0]);
        assert_eq!(faults("a.md:7 => --port", "a.md:7"), [""; 0]);
    }

    #[test]
    fn a_break_must_be_named_in_its_section() {
        for name in ["--fast", "-x"] {
            let [fault] = &faults(name, name)[..] else { panic!("{name} is accepted") };
            assert!(fault.contains("does not name"), "{fault}");
        }
    }

    #[test]
    fn an_entry_exempts_no_longer_name_and_is_then_stale() {
        let [stale, unlisted] = &faults("--port", "--port-mapping")[..] else { panic!("not two") };
        assert!(stale.ends_with(":1: no failure mentions `--port`; remove this entry"), "{stale}");
        assert!(unlisted.starts_with("--port-mapping: is missing"), "{unlisted}");
    }
}
