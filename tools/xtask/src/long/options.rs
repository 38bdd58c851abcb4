//! The command line of `cargo xtask long`.

use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use super::{PARTS, Part};
use crate::skip;

#[derive(Debug)]
pub(super) struct Options {
    /// The selected parts, in the order of [`PARTS`].
    pub(super) parts: Vec<&'static Part>,
    pub(super) time: Option<Duration>,
    pub(super) first_seed: u32,
    /// True if what has passed is omitted. With `--seed` it is not, so that a run can be repeated.
    pub(super) resumes: bool,
    pub(super) forbids_skips: bool,
}

impl Options {
    pub(super) fn parse(arguments: &[&str]) -> Result<Self, String> {
        let mut names = Vec::new();
        let mut time = None;
        let mut seed = None;
        let mut words = arguments.iter().flat_map(|argument| argument.splitn(2, '='));
        while let Some(word) = words.next() {
            match word {
                "--minutes" => time = Some(Duration::from_mins(number(word, words.next())?.into())),
                "--seed" => seed = Some(number(word, words.next())?),
                name if PARTS.iter().any(|part| part.name == name) => names.push(name),
                other => return Err(format!("`long` has no part or option `{other}`")),
            }
        }
        let parts = PARTS.iter().filter(|part| names.is_empty() || names.contains(&part.name));
        Ok(Self {
            parts: parts.collect(),
            time,
            first_seed: seed.unwrap_or_else(fresh_seed),
            resumes: time.is_some() && seed.is_none(),
            forbids_skips: skip::is_forbidden(),
        })
    }
}

fn number(option: &str, value: Option<&str>) -> Result<u32, String> {
    let value = value.ok_or_else(|| format!("{option} needs a number"))?;
    value.parse().map_err(|_| format!("{option} needs a whole number below 2^32, not `{value}`"))
}

/// Returns a random seed far above those that the tests use by default.
fn fresh_seed() -> u32 {
    1_000_000 + (RandomState::new().hash_one(()) % 1_000_000_000) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_and_options_come_in_any_order() {
        let options = Options::parse(&["sweeps", "--minutes", "2", "loom", "--seed=7"]).unwrap();
        assert!(options.parts.iter().map(|part| part.name).eq(["loom", "sweeps"]));
        assert_eq!(options.time, Some(Duration::from_secs(120)));
        assert_eq!(options.first_seed, 7);
    }

    #[test]
    fn the_default_is_all_parts_on_fresh_seeds() {
        let runs = [(); 3].map(|()| Options::parse(&[]).unwrap());
        assert_eq!(runs[0].parts.len(), PARTS.len());
        assert_eq!(runs[0].time, None);
        assert!(runs.iter().any(|run| run.first_seed != runs[0].first_seed));
    }

    #[test]
    fn errors_name_the_argument() {
        let error = |arguments| Options::parse(arguments).unwrap_err();
        assert!(error(&["mutant"]).contains("`mutant`"));
        assert!(error(&["--minutes", "1h"]).contains("`1h`"));
        assert!(error(&["--seed"]).contains("--seed needs"));
    }
}
