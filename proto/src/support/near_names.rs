//! The names that a mistyped name may stand for (INS-06).
//!
//! Peers advertise only the hashes of names, so a similar one is found by trying each candidate.

use alloc::{string::String, vec::Vec};

use crate::limits;

/// Returns the names that differ from `name` by one typing error, in case, or in their separators.
///
/// Digits and short words are kept, because they tell `shard-1` from `shard-2` and `eu` from `us`.
pub(crate) fn near_names(name: &str) -> Vec<String> {
    if !name.is_ascii() || name.is_empty() || name.len() > limits::NEAR_NAME_BYTES {
        return Vec::new();
    }
    let splice = |from: usize, to: usize, text: &str| [&name[..from], text, &name[to..]].concat();
    let mut near = alloc::vec![name.to_lowercase(), splice(0, 1, &name[..1].to_uppercase())];
    near.extend(
        ["-", "_", ".", "/"].map(|separator| name.replace(['-', '_', '.', '/'], separator)),
    );
    let letters = || (0..26).map(|at| &"abcdefghijklmnopqrstuvwxyz"[at..=at]);
    let mut start = 0;
    for word in name.split(|c: char| !c.is_ascii_alphabetic()) {
        let end = start + word.len();
        for at in (start..=end).filter(|_| word.len() >= 3) {
            near.extend(letters().map(|letter| splice(at, at, letter)));
        }
        for at in (start..end).filter(|_| word.len() >= 4) {
            near.extend(letters().chain([""]).map(|letter| splice(at, at + 1, letter)));
            if at > start {
                near.push(splice(at - 1, at + 1, &[&name[at..=at], &name[at - 1..at]].concat()));
            }
        }
        start = end + 1;
    }
    near.retain(|near| near != name);
    near
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ins_06_a_near_name_has_one_typing_error() {
        let is_near = |typed, meant| near_names(typed).iter().any(|near| near == meant);
        for typed in ["reading", "readingss", "raedings", "readinks", "READINGS"] {
            assert!(is_near(typed, "readings"), "{typed}");
        }
        assert!(is_near("new_orders", "new-orders") && is_near("shop.bid", "shop.bids"));
        for (typed, other) in [("shard-1", "shard-2"), ("zone-a", "zone-b"), ("bids", "bids")] {
            assert!(!is_near(typed, other), "{typed}");
        }
        assert!(near_names("").is_empty() && near_names("größe").is_empty());
    }
}
