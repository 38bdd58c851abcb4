//! Compares the public items of `proto` with a checked-in list.
//!
//! A released item can never change, so making one public has to be a decision that shows in review.

use std::{collections::BTreeSet, env, path::Path};

use super::history::{put, read};
use crate::finding::Finding;

const LIST: &str = "tests/released/proto.txt";
const REWRITE: &str = "REWRITE=1 cargo xtask api";

/// Reports each difference from the list, or rewrites the list if `REWRITE` is set.
pub(super) fn check<'a>(root: &Path, items: impl Iterator<Item = &'a str>) -> Vec<Finding> {
    let items: BTreeSet<_> = items.collect();
    let path = root.join(LIST);
    if env::var_os("REWRITE").is_some() {
        let list: String = items.iter().flat_map(|item| [item, "\n"]).collect();
        return Vec::from_iter(put(&path, list.as_bytes()).err());
    }
    read(&path).map_or_else(|finding| vec![finding], |list| differences(&list, &items))
}

fn differences(list: &str, items: &BTreeSet<&str>) -> Vec<Finding> {
    let listed: BTreeSet<_> = list.lines().collect();
    let new = items.difference(&listed).map(|item| {
        format!("`{item}` is a new public item of proto; make it private, or run `{REWRITE}`")
    });
    let gone = listed.difference(items).map(|item| format!("`{item}` is gone; run `{REWRITE}`"));
    new.chain(gone).map(|what| Finding::new(LIST, what)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::texts;

    #[test]
    fn new_and_removed_items_are_reported() {
        let found = texts(&differences("a::Kept\na::Old\n", &["a::Kept", "a::New"].into()));
        let [new, gone] = &found[..] else { panic!("{found:?}") };
        assert!(new.contains("`a::New` is a new public item") && gone.contains("`a::Old` is gone"));
    }
}
