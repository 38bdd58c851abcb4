//! Compares the instruction counts of the protocol cores with the table in their documentation.

use std::{env, fs, path::Path};

use crate::{command, finding::Finding, skip::skip};

const PAGE: &str = "docs/internals/benchmarks.md";
const BEGIN: &str = "<!-- begin instructions -->";
const END: &str = "<!-- end instructions -->";
const HEADER: &str = "| case | instructions |\n|---|--:|\n";
const BENCH: &str = "bench --locked -p mosaik-proto-benches";
const REWRITE: &str = "REWRITE=1 cargo xtask instructions";
/// How far a count may rise above its recorded value.
const RISE_PERCENT_MAX: u64 = 5;

/// The name of each case, and the instructions of one of its operations.
type Counts = Vec<(String, u64)>;

/// Reports each count that has risen, or rewrites the table if `REWRITE` is set.
pub(super) fn check(root: &Path) -> Vec<Finding> {
    if !cfg!(all(target_arch = "x86_64", target_os = "linux")) {
        return skip("instructions", "the counts are recorded for x86-64 Linux");
    }
    if command::capture(root, "valgrind", &["--version"]).is_err() {
        return skip("instructions", "needs valgrind");
    }
    let failed_build = command::cargo(root, &format!("{BENCH} --no-run"));
    if !failed_build.is_empty() {
        return failed_build;
    }
    count_and_compare(root).unwrap_or_else(|finding| vec![finding])
}

fn count_and_compare(root: &Path) -> Result<Vec<Finding>, Finding> {
    let counted = count(root)?;
    let path = root.join(PAGE);
    let page = fs::read_to_string(&path).map_err(|error| Finding::new(PAGE, error.to_string()))?;
    if env::var_os("REWRITE").is_some() {
        let page = with_table(&page, &counted)?;
        fs::write(&path, page).map_err(|error| Finding::new(PAGE, error.to_string()))?;
        return Ok(Vec::new());
    }
    Ok(compare(&recorded(&page)?, &counted))
}

/// Runs the benchmarks under callgrind, and prints their counts.
fn count(root: &Path) -> Result<Counts, Finding> {
    println!("$ ONLY_INSTRUCTIONS=1 cargo {BENCH}");
    let args = Vec::from_iter(BENCH.split(' '));
    let output = command::capture_with(root, "cargo", &args, &[("ONLY_INSTRUCTIONS", "1")])?;
    let counted = Counts::from_iter(output.lines().filter_map(parse_result));
    if counted.is_empty() {
        return Err(Finding::new(BENCH, "printed no instruction counts"));
    }
    for (case, count) in &counted {
        println!("{case:<40} {:>9}", with_commas(*count));
    }
    Ok(counted)
}

/// Parses a line such as `RESULT name=raft-instr/64/16B ours=374.2 unit=instructions`.
fn parse_result(line: &str) -> Option<(String, u64)> {
    let fields = line.strip_prefix("RESULT name=")?.strip_suffix(" unit=instructions")?;
    let (name, count) = fields.split_once(" ours=")?;
    Some((name.replacen("-instr/", "/", 1), count.parse::<f64>().ok()?.round() as u64))
}

/// Reads the table of a page.
fn recorded(page: &str) -> Result<Counts, Finding> {
    let [_, table, _] = split(page)?;
    let rows = table.lines().filter(|line| !line.is_empty()).skip(HEADER.lines().count());
    let invalid = |row: &str| Finding::new(PAGE, format!("`{row}` is not a case and its count"));
    rows.map(|row| parse_row(row).ok_or_else(|| invalid(row))).collect()
}

fn parse_row(row: &str) -> Option<(String, u64)> {
    let (case, count) = row.strip_prefix("| `")?.strip_suffix(" |")?.split_once("` | ")?;
    Some((case.to_owned(), count.replace(',', "").parse().ok()?))
}

/// Returns the page with a table of these counts.
fn with_table(page: &str, counts: &Counts) -> Result<String, Finding> {
    let [before, _, after] = split(page)?;
    let mut table = HEADER.to_owned();
    for (case, count) in counts {
        table += &format!("| `{case}` | {} |\n", with_commas(*count));
    }
    Ok(format!("{before}{BEGIN}\n\n{table}\n{END}{after}"))
}

/// Returns the text before, between and after the markers.
fn split(page: &str) -> Result<[&str; 3], Finding> {
    let missing = || Finding::new(PAGE, format!("needs `{BEGIN}` and then `{END}`"));
    let (before, rest) = page.split_once(BEGIN).ok_or_else(missing)?;
    let (table, after) = rest.split_once(END).ok_or_else(missing)?;
    Ok([before, table, after])
}

/// Reports the cases that have risen too far, and those that only one side has.
fn compare(recorded: &Counts, counted: &Counts) -> Vec<Finding> {
    let mut found = Vec::new();
    for (case, old) in recorded {
        let what = match count_of(counted, case) {
            None => "is recorded, but no benchmark counted it".to_owned(),
            Some(new) if new * 100 > old * (100 + RISE_PERCENT_MAX) => format!(
                "takes {} instructions, more than {RISE_PERCENT_MAX} % above the recorded {}",
                with_commas(new),
                with_commas(*old),
            ),
            Some(_) => continue,
        };
        found.push(Finding::new(case, format!("{what}; if that is intended, run `{REWRITE}`")));
    }
    for (case, _) in counted.iter().filter(|(case, _)| count_of(recorded, case).is_none()) {
        found.push(Finding::new(case, format!("has no recorded count; run `{REWRITE}`")));
    }
    found
}

fn count_of(counts: &Counts, case: &str) -> Option<u64> {
    counts.iter().find(|(name, _)| name == case).map(|(_, count)| *count)
}

fn with_commas(count: u64) -> String {
    match count {
        0..1_000 => count.to_string(),
        _ => format!("{},{:03}", with_commas(count / 1_000), count % 1_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::texts;

    fn counts(cases: &[(&str, u64)]) -> Counts {
        cases.iter().map(|(case, count)| ((*case).to_owned(), *count)).collect()
    }

    #[test]
    fn a_count_may_fall_or_rise_by_five_percent() {
        let recorded = counts(&[("a", 2_000), ("b", 2_000)]);
        assert_eq!(compare(&recorded, &counts(&[("b", 2_100), ("a", 10)])), []);
    }

    #[test]
    fn a_larger_rise_is_reported_with_both_counts() {
        let found = texts(&compare(&counts(&[("a", 2_000)]), &counts(&[("a", 2_101)])));
        let expected = "a: takes 2,101 instructions, more than 5 % above the recorded 2,000;";
        assert!(matches!(&found[..], [text] if text.starts_with(expected)), "{found:?}");
    }

    #[test]
    fn a_missing_case_and_an_unrecorded_one_are_reported() {
        let found = texts(&compare(&counts(&[("old", 1)]), &counts(&[("new", 1)])));
        let [missing, unrecorded] = &found[..] else { panic!("{found:?}") };
        assert!(missing.starts_with("old: is recorded, but no benchmark counted it"));
        assert!(unrecorded.starts_with("new: has no recorded count"));
    }

    #[test]
    fn only_results_in_instructions_are_read() {
        let output = [
            "RESULT name=groups-core/leader/read ours=5120 unit=ns",
            "RESULT name=groups-core-instr/leader/read ours=53156 unit=instructions",
            "RESULT name=raft-instr/64/16B ours=373.6 unit=instructions",
        ];
        let found = Counts::from_iter(output.into_iter().filter_map(parse_result));
        assert_eq!(found, counts(&[("groups-core/leader/read", 53_156), ("raft/64/16B", 374)]));
    }

    #[test]
    fn a_rewritten_table_is_read_back_and_keeps_the_page() {
        let new = counts(&[("b/1", 1_002_003), ("a", 7)]);
        let page = with_table(&format!("before\n{BEGIN}old{END}\nafter"), &new).unwrap();
        assert!(page.starts_with("before\n") && page.ends_with("\nafter"), "{page}");
        assert!(page.contains("| `b/1` | 1,002,003 |"), "{page}");
        assert_eq!(recorded(&page), Ok(new));
    }

    #[test]
    fn a_damaged_table_is_an_error() {
        assert!(recorded(&format!("{BEGIN}\n{HEADER}| `a` | many |\n{END}")).is_err());
        assert!(recorded(HEADER).is_err());
    }

    #[test]
    fn the_documented_table_has_the_form_in_which_it_is_written() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
        let page = fs::read_to_string(page).unwrap();
        assert!(with_table(&page, &recorded(&page).unwrap()).unwrap() == page);
    }
}
