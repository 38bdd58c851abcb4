//! Checks that resolving a split brain never stops all lineages (GRP-14).

use std::collections::BTreeSet;

use mosaik_proto::{internal::sorted::SortedMap, raft::Lineage};

/// Records which lineage stopped in favour of which.
#[derive(Debug, Default)]
pub(super) struct Stops {
    winners: SortedMap<Lineage, BTreeSet<Lineage>>,
    overruled: bool,
}

impl Stops {
    /// Ends the check: an operator may reverse a decision, and members learn of that one by one.
    pub(super) const fn overrule(&mut self) {
        self.overruled = true;
    }

    /// Records a stop, and fails if it closes a cycle.
    pub(super) fn stop(&mut self, loser: Lineage, winner: Lineage) -> Result<(), String> {
        if self.overruled {
            return Ok(());
        }
        if self.leads_to(winner, loser) {
            return Err(format!("{loser:?} and {winner:?} stopped in favour of each other"));
        }
        self.winners.entry(loser).or_default().insert(winner);
        Ok(())
    }

    fn leads_to(&self, from: Lineage, to: Lineage) -> bool {
        let mut winners = self.winners.get(&from).into_iter().flatten();
        from == to || winners.any(|winner| self.leads_to(*winner, to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_of_stops_is_rejected() {
        let [a, b, c] = [1, 2, 3].map(|byte| Lineage([byte; 16]));
        let mut stops = Stops::default();
        assert!(stops.stop(a, b).is_ok() && stops.stop(b, c).is_ok());
        assert!(stops.stop(b, a).is_err() && stops.stop(c, a).is_err());
    }
}
