//! The list of the simulator's fixed seeds.

use std::{fs, ops::Range, path::Path};

use crate::finding::Finding;

const PATH: &str = "tools/xtask/seeds.txt";

/// The size of checks to which a seed belongs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Size {
    Ci,
    Long,
}

/// Consecutive seeds of one scenario.
#[derive(Debug, PartialEq)]
pub(crate) struct FixedSeeds {
    pub(crate) arguments: String,
    pub(crate) seeds: Range<u64>,
}

/// Reads the seeds of this size. Fails if a line of any size is malformed.
pub(crate) fn load(root: &Path, size: Size) -> Result<Vec<FixedSeeds>, Finding> {
    let text = fs::read_to_string(root.join(PATH));
    parse(&text.map_err(|error| Finding::new(PATH, error.to_string()))?, size)
}

fn parse(text: &str, wanted: Size) -> Result<Vec<FixedSeeds>, Finding> {
    let mut all = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (size, seeds) = parse_line(line).ok_or_else(|| {
            let expected =
                "expected `ci` or `long`, arguments, a colon, and seeds such as `7 10-12`";
            Finding::new(format!("{PATH}:{number}"), expected)
        })?;
        if size == wanted {
            all.extend(seeds);
        }
    }
    Ok(all)
}

fn parse_line(line: &str) -> Option<(Size, Vec<FixedSeeds>)> {
    let (head, seeds) = line.split_once(':')?;
    let (size, arguments) = match head.split_once(' ')? {
        ("ci", arguments) => (Size::Ci, arguments.trim()),
        ("long", arguments) => (Size::Long, arguments.trim()),
        _ => return None,
    };
    let seeds = seeds.split_whitespace().map(|word| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        let seeds = first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
        (!seeds.is_empty()).then(|| FixedSeeds { arguments: arguments.to_owned(), seeds })
    });
    let seeds: Vec<_> = seeds.collect::<Option<_>>()?;
    (!seeds.is_empty()).then_some((size, seeds))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::SWEEPS;

    #[test]
    fn seeds_and_ranges_are_read_by_size() {
        let text = "# a comment\n\nci  --level 2: 7 10-12\nlong groups: 5\n";
        let fixed = |arguments: &str, seeds| FixedSeeds { arguments: arguments.into(), seeds };
        let ci = [fixed("--level 2", 7..8), fixed("--level 2", 10..13)];
        assert_eq!(parse(text, Size::Ci).unwrap(), ci);
        assert_eq!(parse(text, Size::Long).unwrap(), [fixed("groups", 5..6)]);
    }

    #[test]
    fn a_malformed_line_is_reported_with_its_number() {
        for line in ["groups: 1", "long groups 1", "long groups:", "long a: 3-1", "long a: 1,2"] {
            let finding = parse(&format!("\n{line}"), Size::Ci).unwrap_err();
            assert!(finding.to_string().starts_with(&format!("{PATH}:2")), "{line}");
        }
    }

    #[test]
    fn ci_has_a_seed_of_each_scenario() {
        let fixed = parse(include_str!("../../seeds.txt"), Size::Ci).unwrap();
        for sweep in SWEEPS {
            let scenario = sweep.arguments.split(' ').next();
            let has_seed = fixed.iter().any(|it| it.arguments.split(' ').next() == scenario);
            assert!(has_seed, "{}", sweep.arguments);
        }
    }
}
