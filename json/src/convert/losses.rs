//! Finds what a type has lost of its input, by comparing the input with the value's own JSON.
//!
//! serde buffers the input of tagged, untagged and flattened types, and reports nothing that it
//! ignores there. It also fills a struct from an array, by position.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

use super::elements;
use crate::document::without_white_space;

/// A value that hardly any type accepts, and that is recognized if one keeps it.
const PROBE: &str = r#"[{"mosaik.json/probe":[]}]"#;
/// The distinct fields that are probed in one value. Each probe converts all of it again.
const PROBES: usize = 32;

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// A part of the input that the value does not have.
pub(super) struct Loss {
    /// The path below the value, such as `.parts[2]`.
    pub(super) path: String,
    pub(super) why: &'static str,
}

/// Returns the first loss. `convert` turns an input into the JSON of its value, as `input` into `output`.
pub(super) fn find(
    input: &str,
    output: &str,
    convert: &dyn Fn(&str) -> Option<String>,
) -> Option<Loss> {
    if input == output {
        return None;
    }
    // Most encoders write spaces, and parts with equal texts need no search.
    let input = &*without_white_space(input).unwrap_or_else(|_| input.trim_ascii().into());
    let probed = BTreeSet::new();
    let mut search = Search { input, output, convert, probed };
    search.compare(input, output).err()
}

impl Loss {
    fn here(why: &'static str) -> Result<(), Self> {
        Err(Self { path: String::new(), why })
    }

    fn below(self, step: String) -> Self {
        Self { path: step + &self.path, ..self }
    }
}

struct Search<'a> {
    input: &'a str,
    output: &'a str,
    convert: &'a dyn Fn(&str) -> Option<String>,
    /// The fields that were probed, each with the fields that its object has kept.
    probed: BTreeSet<(String, Vec<String>)>,
}

impl Search<'_> {
    /// Compares a slice of the input with its counterpart.
    fn compare(&mut self, given: &str, kept: &str) -> Result<(), Loss> {
        match (given.as_bytes().first(), kept.as_bytes().first()) {
            _ if given == kept => Ok(()),
            (Some(b'['), Some(b'{')) => Loss::here("expected an object, not an array"),
            // Encoders write numbers differently, but only an object or a wide integer can lose anything.
            _ if !kept.contains('{') && !has_many_digits(given) => Ok(()),
            (Some(b'['), Some(b'[')) => self.compare_arrays(given, kept),
            (Some(b'{'), Some(b'{')) => self.compare_objects(given, kept),
            _ if is_rounded(given, kept) => {
                Loss::here("the integer has more than 64 bits, and would be rounded")
            }
            _ => Ok(()),
        }
    }

    fn compare_arrays(&mut self, given: &str, kept: &str) -> Result<(), Loss> {
        let items = |text| elements(text).into_iter().flatten();
        for (index, (given, kept)) in items(given).zip(items(kept)).enumerate() {
            self.compare(given.get(), kept.get()).map_err(|it| it.below(format!("[{index}]")))?;
        }
        Ok(())
    }

    fn compare_objects(&mut self, given: &str, kept: &str) -> Result<(), Loss> {
        let fields = |text| serde_json::from_str::<Fields<'_>>(text).unwrap_or_default();
        let kept = fields(kept);
        for (name, given) in fields(given) {
            let result = match kept.get(&name) {
                Some(kept) => self.compare(given.get(), kept.get()),
                None if self.is_ignored(&name, given.get(), &kept) => Loss::here("unknown field"),
                None => Ok(()),
            };
            result.map_err(|it| it.below(format!(".{name}")))?;
        }
        Ok(())
    }

    /// Tells an ignored field from an alias or one with `skip_serializing_if`: its value makes no difference.
    fn is_ignored(&mut self, name: &str, value: &str, siblings: &Fields<'_>) -> bool {
        if self.probed.len() == PROBES
            || !self.probed.insert((name.into(), siblings.keys().cloned().collect()))
        {
            return false;
        }
        let start = value.as_ptr().addr() - self.input.as_ptr().addr();
        let changed = [&self.input[..start], PROBE, &self.input[start + value.len()..]].concat();
        // The texts cannot be compared, because a `HashMap` has a new order each time.
        (self.convert)(&changed)
            .is_some_and(|output| output.len() == self.output.len() && !output.contains(PROBE))
    }
}

/// Returns true if the text has as many digits in a row as the shortest integer beyond 64 bits.
fn has_many_digits(json: &str) -> bool {
    json.as_bytes().split(|byte| !byte.is_ascii_digit()).any(|digits| digits.len() >= 19)
}

/// Returns true if an integer beyond 64 bits has become a float with other digits.
fn is_rounded(given: &str, kept: &str) -> bool {
    let digits = given.strip_prefix('-').unwrap_or(given);
    let is_wide = digits.bytes().all(|byte| byte.is_ascii_digit())
        && given.parse::<u64>().is_err()
        && given.parse::<i64>().is_err();
    if !is_wide || !kept.contains(['.', 'e']) || kept.parse::<f64>().is_err() {
        return false;
    }
    // JavaScript writes floats up to 1e21 like integers, with their shortest digits.
    let differs = |float: f64| given != float.to_string() && given != format!("{float:.0}");
    given.parse().is_ok_and(differs)
}
