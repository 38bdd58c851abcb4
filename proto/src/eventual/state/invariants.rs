//! The invariants of the CRDT: its index of live dots agrees with its entries.

use super::State;
use crate::support::invariants::{Check, Invariants};

impl Invariants for State {
    fn check_invariants(&self, check: &Check) {
        self.content.check_invariants(check);
        let mut entries = 0;
        for (key, slot) in self.content.slots() {
            for entry in check.each(slot.entries()) {
                let dot = entry.dot;
                assert_eq!(self.live.get(&dot), Some(key), "the key of {dot}");
                assert!(self.content.seen.contains(dot), "{dot} is live, but was not seen");
                entries += 1;
            }
        }
        assert_eq!(self.live.len(), entries, "live dots");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{collections::Blob, eventual::ReplicaId};

    #[test]
    #[should_panic(expected = "live dots")]
    fn a_live_dot_without_an_entry_is_detected() {
        let mut state = State::default();
        state.live.insert(ReplicaId::from_bytes([1; 16]).dot(1), Blob::new());
        state.check_invariants(&Check::default());
    }
}
