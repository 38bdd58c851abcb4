//! The operations on one name, through all its generations, and the content that they permit.

use std::{collections::BTreeSet, ops::RangeBounds};

use mosaik_proto::internal::sorted::SortedMap;

use super::{
    Moment, Outcome,
    wrong_read::{Missed, WrongRead},
};
use crate::clock::EPOCH;

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The items, by the id of the write that added them.
    items: SortedMap<u64, Item>,
    deletions: Vec<Operation>,
    /// The tokens that were obtained, with the moments. Each exceeds those before it.
    highest_tokens: Vec<(Moment, u64)>,
    /// What a read has missed, until a correct read shows that it was not lost.
    pub(crate) missed: Option<Missed>,
}

/// A write, a removal or a deletion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operation {
    begun: Moment,
    /// The moment after which the operation cannot take effect, if one is known.
    ended: Option<Moment>,
    outcome: Outcome,
    /// True if a restore or a recovery may have undone the operation before its result arrived.
    overtaken: bool,
}

#[derive(Debug)]
struct Item {
    write: Operation,
    /// The index in its group that the write had reached at its result, or zero if that is unknown.
    index: u64,
    removals: Vec<Operation>,
}

impl History {
    pub(crate) fn begin_write(&mut self, id: u64, now: Moment) {
        self.items.insert(id, Item { write: Operation::new(now), index: 0, removals: Vec::new() });
    }

    /// Returns the number of the removal, or `None` if there was no such write.
    pub(crate) fn begin_removal(&mut self, id: u64, now: Moment) -> Option<usize> {
        let removals = &mut self.items.get_mut(&id)?.removals;
        removals.push(Operation::new(now));
        Some(removals.len() - 1)
    }

    /// Returns the number of the deletion.
    pub(crate) fn begin_deletion(&mut self, now: Moment) -> usize {
        self.deletions.push(Operation::new(now));
        self.deletions.len() - 1
    }

    /// Returns the write of an item, or one of its removals.
    pub(crate) fn operation(&mut self, id: u64, removal: Option<usize>) -> &mut Operation {
        let item = self.items.get_mut(&id).expect("operations are begun before they are finished");
        match removal {
            Some(number) => &mut item.removals[number],
            None => &mut item.write,
        }
    }

    pub(crate) fn deletion(&mut self, number: usize) -> &mut Operation {
        &mut self.deletions[number]
    }

    /// Returns the number of acknowledged writes that were not rolled back.
    pub(crate) fn acknowledged(&self) -> usize {
        self.items.values().filter(|item| item.write.outcome == Outcome::Acknowledged).count()
    }

    pub(crate) fn set_index(&mut self, id: u64, index: u64) {
        self.items.get_mut(&id).expect("the write has begun").index = index;
    }

    /// Returns the index that a copy of the group needs for the writes acknowledged before `since`.
    pub(crate) fn last_index(&self, since: Moment) -> Option<u64> {
        let kept = self.items.values().filter(|Item { write, .. }| {
            write.is_done_by(since) && !self.deletions.iter().any(|it| it.may_follow(write))
        });
        kept.map(|item| item.index).max()
    }

    /// Checks a read of the items in `range` that must reflect every operation that ended before
    /// `since`.
    pub(crate) fn check_read(
        &mut self,
        since: Moment,
        range: impl RangeBounds<u64> + Clone,
        ids: &BTreeSet<u64>,
    ) -> Result<(), WrongRead> {
        self.check_range(since, range.clone(), ids)?;
        self.missed.take_if(|missed| missed.is_reflected(&range, ids));
        Ok(())
    }

    fn check_range(
        &self,
        since: Moment,
        range: impl RangeBounds<u64>,
        ids: &BTreeSet<u64>,
    ) -> Result<(), WrongRead> {
        if let Some(id) = ids.iter().find(|id| !self.items.contains_key(id)) {
            return Err(format!("found item {id}, which was never written to this name").into());
        }
        let mut missing = Vec::new();
        for (id, Item { write, removals, .. }) in self.items.range(range) {
            let mut removals = removals.iter().chain(&self.deletions);
            if !ids.contains(id) {
                if write.is_done_by(since) && !removals.any(|removal| removal.may_follow(write)) {
                    missing.push(*id);
                }
            } else if write.outcome.is_refused() {
                return Err(format!("found item {id}, which was refused or rolled back").into());
            } else if let Some(removal) =
                removals.find(|removal| removal.is_done_by(since) && !write.may_follow(removal))
            {
                let at = removal.begun.time;
                let what = format!("found item {id}, which was removed or deleted at {at:?}");
                return Err(WrongRead { what, missed: Some(Missed::Removal(*id)) });
            }
        }
        let Some(first) = missing.first() else { return Ok(()) };
        let what = format!(
            "acknowledged writes are missing: found {} items but not {} others, such as item \
             {first} of {:?}",
            ids.len(),
            missing.len(),
            self.items[first].write.begun.time
        );
        Err(WrongRead { what, missed: Some(Missed::Writes(missing)) })
    }

    /// Records a token that was requested at `since`, and checks it against the earlier ones.
    pub(crate) fn check_token(
        &mut self,
        since: Moment,
        now: Moment,
        token: u64,
    ) -> Result<(), String> {
        let earlier = self.highest_tokens.iter().rfind(|(obtained, _)| *obtained < since);
        if let Some((obtained, highest)) = earlier.filter(|(_, highest)| token <= *highest) {
            let at = obtained.time;
            return Err(format!("the token or offset {token} follows {highest} of {at:?}"));
        }
        if self.highest_tokens.last().is_none_or(|(_, highest)| token > *highest) {
            self.highest_tokens.push((now, token));
        }
        Ok(())
    }

    /// Forgets the tokens that come from a time in microseconds, and returns 1 if there were any.
    pub(super) fn forget_jumped_tokens(&mut self) -> u64 {
        let count = self.highest_tokens.len();
        self.highest_tokens.retain(|(_, token)| *token < EPOCH.0 * 100);
        u64::from(self.highest_tokens.len() < count)
    }

    /// Excuses the acknowledged writes of all other items.
    pub(crate) fn excuse_all_but(&mut self, kept: &BTreeSet<u64>) {
        for (id, Item { write, .. }) in &mut self.items {
            if write.outcome == Outcome::Acknowledged && !kept.contains(id) {
                write.outcome = Outcome::Unknown;
            }
        }
    }

    /// Excuses the operations that ended after `kept`, and undoes those that began after `lost`.
    /// Returns the number of acknowledged operations concerned.
    pub(super) fn roll_back(&mut self, kept: Moment, lost: Option<Moment>) -> u64 {
        let items = self.items.values_mut();
        let operations =
            items.flat_map(|item| [&mut item.write].into_iter().chain(&mut item.removals));
        let mut excused = 0;
        for operation in operations.chain(&mut self.deletions) {
            if operation.ended.is_none() {
                operation.overtaken = true;
            } else if operation.ended > Some(kept) && operation.outcome == Outcome::Acknowledged {
                let is_lost = lost.is_some_and(|lost| operation.begun > lost);
                operation.outcome = if is_lost { Outcome::Refused } else { Outcome::Unknown };
                excused += 1;
            }
        }
        excused
    }
}

impl Operation {
    const fn new(begun: Moment) -> Self {
        Self { begun, ended: None, outcome: Outcome::Unknown, overtaken: false }
    }

    pub(crate) fn finish(&mut self, outcome: Outcome, now: Moment) {
        if outcome == Outcome::Unknown {
            return;
        }
        self.ended = Some(now);
        if !(self.overtaken && outcome == Outcome::Acknowledged) {
            self.outcome = outcome;
        }
    }

    fn is_done_by(&self, moment: Moment) -> bool {
        self.outcome == Outcome::Acknowledged && self.ended.is_some_and(|ended| ended < moment)
    }

    /// Returns true if this operation may have taken effect after `other`.
    fn may_follow(&self, other: &Self) -> bool {
        !self.outcome.is_refused() && self.ended.is_none_or(|ended| ended > other.begun)
    }
}

#[cfg(test)]
mod tests {
    use mosaik_proto::time::Instant;

    use super::*;

    const END: u64 = 1_000;

    const fn at(order: u64) -> Moment {
        Moment { time: Instant::ZERO, order }
    }

    /// Records a write that begins at its id and ends at the next moment.
    fn write(history: &mut History, id: u64, outcome: Outcome) {
        history.begin_write(id, at(id));
        history.operation(id, None).finish(outcome, at(id + 1));
    }

    fn permits(history: &History, since: u64, ids: &[u64]) -> bool {
        history.check_range(at(since), .., &ids.iter().copied().collect()).is_ok()
    }

    #[test]
    fn acknowledged_writes_are_present_and_refused_ones_absent() {
        let mut history = History::default();
        write(&mut history, 10, Outcome::Acknowledged);
        write(&mut history, 20, Outcome::Refused);
        write(&mut history, 30, Outcome::Unknown);
        assert!(permits(&history, END, &[10]) && permits(&history, END, &[10, 30]));
        assert!(permits(&history, 5, &[]), "a read that began before the write");
        for ids in [&[][..], &[30], &[10, 20], &[10, 99]] {
            assert!(!permits(&history, END, ids), "{ids:?}");
        }
    }

    #[test]
    fn removed_and_deleted_items_stay_absent() {
        let mut history = History::default();
        write(&mut history, 10, Outcome::Acknowledged);
        let deletion = history.begin_deletion(at(20));
        write(&mut history, 22, Outcome::Acknowledged);
        history.deletion(deletion).finish(Outcome::Acknowledged, at(25));
        write(&mut history, 30, Outcome::Acknowledged);
        assert!(permits(&history, END, &[30]) && permits(&history, END, &[22, 30]));
        assert!(!permits(&history, END, &[10, 30]) && !permits(&history, END, &[]));
        let removal = history.begin_removal(30, at(40));
        assert!(permits(&history, END, &[]) && permits(&history, END, &[30]));
        history.operation(30, removal).finish(Outcome::Acknowledged, at(41));
        assert!(!permits(&history, END, &[30]));
    }

    #[test]
    fn a_restore_excuses_only_what_came_after_the_backup() {
        let mut history = History::default();
        for id in [10, 20, 30] {
            write(&mut history, id, Outcome::Acknowledged);
        }
        let deletion = history.begin_deletion(at(40));
        history.deletion(deletion).finish(Outcome::Acknowledged, at(41));
        history.begin_write(50, at(50));
        assert_eq!(history.roll_back(at(15), Some(at(25))), 3);
        history.operation(50, None).finish(Outcome::Acknowledged, at(60));
        assert!(permits(&history, END, &[10]) && permits(&history, END, &[10, 20, 50]));
        assert!(!permits(&history, END, &[]) && !permits(&history, END, &[10, 30]));
    }

    #[test]
    fn a_recovery_excuses_only_what_the_survivor_lacks() {
        let mut history = History::default();
        for id in [10, 20] {
            write(&mut history, id, Outcome::Acknowledged);
        }
        history.excuse_all_but(&[20].into());
        assert!(permits(&history, END, &[20]) && !permits(&history, END, &[10]));
    }

    #[test]
    fn a_token_exceeds_those_that_were_obtained_before_it_was_requested() {
        let mut history = History::default();
        assert_eq!(history.check_token(at(1), at(5), 8), Ok(()));
        assert_eq!(history.check_token(at(2), at(6), 7), Ok(()), "concurrent");
        assert!(history.check_token(at(7), at(8), 8).is_err());
        assert_eq!(history.check_token(at(7), at(9), 9), Ok(()));
    }
}
