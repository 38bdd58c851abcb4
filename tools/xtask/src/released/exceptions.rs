//! The tests of a release that are expected to fail with the current crates.

use std::collections::BTreeMap;

use crate::finding::Finding;

pub(super) const FILE: &str = "tests/released/exceptions.txt";

pub(super) struct Exceptions {
    /// The entries that no failure has used yet, each with its line number.
    unused: BTreeMap<String, usize>,
    /// The tests that would wait forever for a wrong result.
    endless: Vec<String>,
}

impl Exceptions {
    /// Parses lines of the form `SUITE TEST: REASON`.
    pub(super) fn parse(text: &str) -> Result<Self, Finding> {
        let mut unused = BTreeMap::new();
        let mut endless = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let Some((test, reason)) = line.split_once(": ") else {
                return Err(Finding::at(FILE, number, "needs a reason: `SUITE TEST: REASON`"));
            };
            if reason.starts_with("never ends") {
                endless.push(test.to_owned());
            } else {
                unused.insert(test.to_owned(), number);
            }
        }
        Ok(Self { unused, endless })
    }

    /// Returns the arguments with which a suite leaves out its endless tests.
    pub(super) fn skips(&self, suite: &str) -> Vec<&str> {
        let tests = self.endless.iter().filter_map(|it| it.strip_prefix(suite)?.strip_prefix(' '));
        tests.flat_map(|test| ["--skip", test]).collect()
    }

    /// Returns true if this failure is expected, and marks its entry as used.
    pub(super) fn take(&mut self, suite: &str, test: &str) -> bool {
        self.unused.remove(&format!("{suite} {test}")).is_some()
    }

    /// Reports the entries that were not used.
    pub(super) fn stale(self) -> impl Iterator<Item = Finding> {
        self.unused.into_iter().map(|(test, line)| {
            Finding::at(FILE, line, format!("`{test}` did not fail; remove this entry"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_needs_a_reason() {
        assert!(Exceptions::parse("tests/all a::b").is_err());
        assert!(Exceptions::parse("tests/all a::b:  ").is_err());
    }

    #[test]
    fn an_endless_test_is_skipped() {
        let exceptions =
            Exceptions::parse("s a: never ends: why\nst b: never ends").expect("valid");
        assert_eq!(exceptions.skips("s"), ["--skip", "a"]);
        assert_eq!(exceptions.stale().count(), 0);
    }

    #[test]
    fn an_unused_entry_is_reported() {
        let mut exceptions = Exceptions::parse("# c\ns a::b: why\ns a::c: why").expect("valid");
        assert!(exceptions.take("s", "a::b"));
        assert!(!exceptions.take("t", "a::c"));
        let expected = Finding::at(FILE, 3, "`s a::c` did not fail; remove this entry");
        assert_eq!(Vec::from_iter(exceptions.stale()), [expected]);
    }
}
