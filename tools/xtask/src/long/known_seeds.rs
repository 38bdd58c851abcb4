//! The known failing seeds, which the simulator's page lists with their causes.

use std::{fs, ops::Range, path::Path};

use crate::finding::Finding;

pub(super) const PAGE: &str = "docs/internals/simulator.md";
const HEADING: &str = "### Known failing seeds";
/// The flags of a sweep that leave the course of a seed unchanged.
const NEUTRAL_FLAGS: [&str; 2] = [" --pairs", " --twice"];

/// The arguments of each listed scenario, and its seed.
pub(super) struct KnownSeeds(Vec<(String, u64)>);

impl KnownSeeds {
    pub(super) fn load(root: &Path) -> Result<Self, Finding> {
        let page = fs::read_to_string(root.join(PAGE));
        Self::parse(&page.map_err(|error| Finding::new(PAGE, error.to_string()))?)
    }

    fn parse(page: &str) -> Result<Self, Finding> {
        let (_, rest) = page
            .split_once(HEADING)
            .ok_or_else(|| Finding::new(PAGE, format!("lacks `{HEADING}`")))?;
        let section = rest.lines().take_while(|line| !line.starts_with('#'));
        let parse_row = |row: &str| {
            let (arguments, seed) = row.split_once('`')?.0.split_once(" --seeds 1 --first ")?;
            Some((arguments.to_owned(), seed.parse().ok()?))
        };
        let rows = section.filter_map(|line| line.strip_prefix("| `")).map(|row| {
            let expected = || format!("expected `SCENARIO --seeds 1 --first SEED`, found `{row}");
            parse_row(row).ok_or_else(|| Finding::new(PAGE, expected()))
        });
        rows.collect::<Result<_, _>>().map(Self)
    }

    /// Returns the listed seeds of a sweep that are among `seeds`, in ascending order.
    pub(super) fn among(&self, arguments: &str, seeds: &Range<u64>) -> Vec<u64> {
        let without_flag = NEUTRAL_FLAGS.iter().find_map(|flag| arguments.strip_suffix(flag));
        let scenario = without_flag.unwrap_or(arguments);
        let listed = self.0.iter().filter(|(name, seed)| name == scenario && seeds.contains(seed));
        let mut found = Vec::from_iter(listed.map(|(_, seed)| *seed));
        found.sort_unstable();
        found
    }
}

/// Splits `seeds` into the ranges around `omitted`, which is in ascending order.
pub(super) fn around(seeds: Range<u64>, omitted: &[u64]) -> Vec<Range<u64>> {
    let starts = [seeds.start].into_iter().chain(omitted.iter().map(|seed| seed + 1));
    let ends = omitted.iter().copied().chain([seeds.end]);
    starts.zip(ends).map(|(start, end)| start..end).filter(|range| !range.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::SWEEPS;

    fn with_rows(rows: &str) -> Result<KnownSeeds, Finding> {
        KnownSeeds::parse(&format!("{HEADING}\n\n| replay | cause |\n|---|---|\n{rows}"))
    }

    #[test]
    fn only_the_listed_seeds_of_the_same_scenario_are_omitted() {
        let known = with_rows(
            "| `groups --seeds 1 --first 14` | a |\n\
             | `groups --seeds 1 --first 10` | b |\n\
             | `groups --seeds 1 --first 20` | c |\n\
             | `product --seeds 1 --first 12` | d |\n\
             ## Next\n\
             | `groups --seeds 1 --first 11` | e |\n",
        );
        let known = known.expect("valid");
        assert_eq!(known.among("groups", &(10..20)), [10, 14]);
        assert!(known.among("groups --copies", &(10..20)).is_empty());
        assert_eq!(known.among("product --pairs", &(10..20)), [12]);
        assert_eq!(around(10..20, &[10, 14]), [11..14, 15..20]);
        assert_eq!(around(10..11, &[10]), []);
    }

    #[test]
    fn a_row_with_several_seeds_is_refused() {
        let finding = with_rows("| `groups --seeds 9 --first 1` | a |\n").err().expect("refused");
        assert!(finding.to_string().contains("found `groups --seeds 9 --first 1`"), "{finding}");
    }

    #[test]
    fn every_seed_of_the_page_belongs_to_a_sweep() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let known = KnownSeeds::load(&root).expect("valid");
        for (scenario, seed) in &known.0 {
            let is_found = |arguments| known.among(arguments, &(*seed..seed + 1)).contains(seed);
            assert!(SWEEPS.iter().any(|sweep| is_found(sweep.arguments)), "{scenario}");
        }
    }
}
