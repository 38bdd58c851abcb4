//! Replica ids, voter sets and quorum calculation.

use alloc::{vec, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    ids::PeerId,
    limits,
    support::invariants::{Check, Invariants},
};

/// A replica id, which identifies one store of one peer. An empty store gets a new id, so a peer
/// that lost its disk is never mistaken for the voter that it was.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Debug,
)]
#[debug("{peer:?}/{id:?}")]
pub struct ReplicaId {
    /// The peer that owns the store.
    pub peer: PeerId,
    /// The store's id, generated randomly when it is created.
    pub id: StorageId,
}

/// The random 128-bit id of one instance of a member's storage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StorageId(pub [u8; 16]);

impl fmt::Debug for StorageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..3].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A set of voters, as sorted and unique replica ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters(Vec<ReplicaId>);

impl Voters {
    /// Creates a voter set from these replicas.
    #[must_use]
    pub fn new(replicas: impl IntoIterator<Item = ReplicaId>) -> Self {
        let mut replicas: Vec<_> = replicas.into_iter().collect();
        replicas.sort_unstable();
        replicas.dedup();
        Self(replicas)
    }

    /// Returns `true` if this replica is in the set.
    #[must_use]
    pub fn contains(&self, replica: &ReplicaId) -> bool {
        self.0.contains(replica)
    }

    /// Returns the number of voters.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns `true` if the set has no voters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the voters in sorted order.
    pub fn iter(&self) -> core::slice::Iter<'_, ReplicaId> {
        self.0.iter()
    }

    /// Returns `true` if the set is valid: non-empty, sorted, unique and within [`limits::VOTERS`].
    fn is_valid(&self) -> bool {
        (1..=limits::VOTERS).contains(&self.len()) && self.0.is_sorted_by(|a, b| a < b)
    }

    /// Returns the highest value that a quorum has reached, given each voter's value.
    ///
    /// RAFT-09: exactly half of an even set is a quorum if all other voters are superseded.
    pub(crate) fn agreed(
        &self,
        value: impl Fn(&ReplicaId) -> u64,
        superseded: impl Fn(&ReplicaId) -> bool,
    ) -> u64 {
        agreed(self.len(), |at| value(&self.0[at]), |at| superseded(&self.0[at]))
    }
}

/// Returns the highest value that a quorum of `len` voters has reached.
///
/// RAFT-09: exactly half of an even set is a quorum if all other voters are superseded. This is
/// safe only because every other membership change uses joint consensus.
pub(super) fn agreed(
    len: usize,
    value: impl Fn(usize) -> u64,
    superseded: impl Fn(usize) -> bool,
) -> u64 {
    if len == 3 {
        // The median of the usual set needs no sort.
        let [first, second, third] = [value(0), value(1), value(2)];
        return third.clamp(first.min(second), first.max(second));
    }
    let mut values = [0; limits::VOTERS];
    let values = &mut values[..len];
    for (at, slot) in values.iter_mut().enumerate() {
        *slot = value(at);
    }
    values.sort_unstable_by(|a, b| b.cmp(a));
    let majority = values.get(len / 2).copied().unwrap_or(0);
    if !len.is_multiple_of(2) || len == 0 {
        return majority;
    }
    let (mut gone, mut half) = (0, u64::MAX);
    for at in 0..len {
        if superseded(at) {
            gone += 1;
        } else {
            half = half.min(value(at));
        }
    }
    if gone * 2 == len { majority.max(half) } else { majority }
}

/// The cluster's voters: one set, or two during joint consensus, when both must have a quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The old voter set, during joint consensus.
    pub leaving: Option<Voters>,
    /// The current voter set, or the new one during joint consensus.
    pub voters: Voters,
}

impl Membership {
    /// A membership with one voter set.
    #[must_use]
    pub const fn single(voters: Voters) -> Self {
        Self { leaving: None, voters }
    }

    /// Returns `true` during joint consensus.
    #[must_use]
    pub const fn is_joint(&self) -> bool {
        self.leaving.is_some()
    }

    /// Returns `true` if this replica is a voter in either set.
    #[must_use]
    pub fn lists(&self, replica: &ReplicaId) -> bool {
        self.voters.contains(replica)
            || self.leaving.as_ref().is_some_and(|set| set.contains(replica))
    }

    /// Returns the voter sets that each need a quorum.
    pub fn sets(&self) -> impl Iterator<Item = &Voters> {
        self.leaving.iter().chain([&self.voters])
    }

    /// Returns the voters of both sets, sorted and without duplicates.
    #[must_use]
    pub fn replicas(&self) -> Vec<ReplicaId> {
        let mut all = self.sets().flat_map(Voters::iter).copied().collect::<Vec<_>>();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns the highest value that a quorum of every voter set has reached; see
    /// [`Voters::agreed`].
    pub(crate) fn agreed(
        &self,
        value: impl Fn(&ReplicaId) -> u64,
        superseded: impl Fn(&ReplicaId) -> bool,
    ) -> u64 {
        let agreed = |set: &Voters| set.agreed(&value, &superseded);
        self.sets().map(agreed).min().unwrap_or(0)
    }

    /// Returns `true` if `holds` is true for a quorum of every voter set.
    pub fn has_majority(
        &self,
        holds: impl Fn(&ReplicaId) -> bool,
        superseded: impl Fn(&ReplicaId) -> bool,
    ) -> bool {
        self.agreed(|id| u64::from(holds(id)), superseded) == 1
    }

    /// Returns `true` if every voter set is valid.
    pub(crate) fn is_valid(&self) -> bool {
        self.sets().all(Voters::is_valid)
    }

    /// Returns the final membership that ends joint consensus, or `None` if this one is not joint.
    pub(super) fn final_set(&self) -> Option<Self> {
        self.is_joint().then(|| Self::single(self.voters.clone()))
    }

    /// Returns the membership that starts a change from `from` to `to`. A change from a single
    /// voter skips joint consensus (RAFT-11): only that voter can lead before the entry, and any
    /// later leader has it.
    pub(super) fn change(from: &Voters, to: Voters) -> Self {
        let alone = from.len() == 1;
        Self { leaving: if alone { None } else { Some(from.clone()) }, voters: to }
    }
}

/// The memberships in a log, from the last committed one to the latest.
#[derive(Clone, Debug)]
pub(super) struct MembershipLog {
    /// The memberships with their log indexes; never empty. Index 0 stands for "before the log".
    entries: Vec<(u64, Membership)>,
}

impl MembershipLog {
    pub(super) fn new(index: u64, membership: Membership) -> Self {
        Self { entries: vec![(index, membership)] }
    }

    /// Returns the effective membership: the latest in the log, committed or not (dissertation
    /// §4.1).
    pub(super) fn latest(&self) -> &Membership {
        self.entries.last().map(|(_, membership)| membership).expect("never empty")
    }

    /// Returns the log index of the effective membership.
    pub(super) fn latest_at(&self) -> u64 {
        self.entries.last().map_or(0, |(index, _)| *index)
    }

    pub(super) fn push(&mut self, index: u64, membership: Membership) {
        self.entries.push((index, membership));
    }

    /// Drops the memberships from `index` onwards, after the log was truncated there.
    pub(super) fn truncate(&mut self, index: u64) {
        while self.entries.len() > 1 && self.latest_at() >= index {
            self.entries.pop();
        }
    }

    /// Drops the memberships that are obsolete once the log is committed up to `index`.
    pub(super) fn commit(&mut self, index: u64) {
        let committed = self.entries.partition_point(|(at, _)| *at <= index);
        self.entries.drain(..committed.saturating_sub(1));
    }

    /// Returns `true` if the effective membership is committed.
    pub(super) fn is_settled(&self, commit: u64) -> bool {
        self.latest_at() <= commit
    }

    /// Returns `true` if the latest change started from a single voter, without joint consensus
    /// (RAFT-11).
    pub(super) fn changes_from_sole_voter(&self) -> bool {
        let before = self.entries.len().checked_sub(2).map(|at| &self.entries[at].1);
        before.is_some_and(|before| before.voters.len() == 1) && !self.latest().is_joint()
    }

    /// RAFT-07: returns `true` if the last committed membership or a later one lists this replica.
    pub(super) fn lists(&self, replica: &ReplicaId) -> bool {
        self.entries.iter().any(|(_, membership)| membership.lists(replica))
    }

    /// Returns the membership in effect at `index`, which must not be below the commit index.
    pub(super) fn at(&self, index: u64) -> &Membership {
        let known = self.entries.partition_point(|(at, _)| *at <= index).max(1);
        &self.entries[known - 1].1
    }
}

impl Invariants for MembershipLog {
    fn check_invariants(&self, check: &Check) {
        let indexes = check.each(&self.entries).map(|(index, _)| index);
        assert!(indexes.is_sorted_by(|a, b| a < b), "memberships are out of order: {self:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::fixtures::replica_id;

    fn set(replicas: &[u8]) -> Voters {
        Voters::new(replicas.iter().map(|n| replica_id(*n)))
    }

    /// Returns the quorum value of a set in which voter `n` has `values[n]`.
    fn agreed(replicas: &[u8], values: &[u64], superseded: &[u8]) -> u64 {
        set(replicas).agreed(
            |replica| values[usize::from(replica.id.0[0])],
            |replica| superseded.contains(&replica.id.0[0]),
        )
    }

    #[test]
    fn raft_08_a_majority_agrees() {
        assert_eq!(agreed(&[0], &[7], &[]), 7);
        assert_eq!(agreed(&[0, 1], &[7, 5], &[]), 5);
        assert_eq!(agreed(&[0, 1, 2], &[7, 5, 3], &[]), 5);
        assert_eq!(agreed(&[0, 1, 2, 3], &[7, 5, 3, 1], &[]), 3);
        assert_eq!(agreed(&[0, 1, 2, 3, 4], &[7, 5, 3, 1, 0], &[]), 3);
    }

    #[test]
    fn raft_08_three_voters_agree_on_their_median() {
        for digits in 0..27 {
            let mut values = [digits / 9, digits / 3 % 3, digits % 3];
            let found = agreed(&[0, 1, 2], &values, &[]);
            values.sort_unstable();
            assert_eq!(found, values[1], "case {digits}");
        }
    }

    #[test]
    fn raft_09_half_is_enough_if_the_others_are_superseded() {
        assert_eq!(agreed(&[0, 1], &[7, 0], &[1]), 7);
        assert_eq!(agreed(&[0, 1], &[7, 0], &[0]), 0, "the remaining voter has stored nothing");
        assert_eq!(agreed(&[0, 1, 2, 3], &[7, 5, 0, 0], &[2, 3]), 5);
        assert_eq!(agreed(&[0, 1, 2, 3], &[7, 5, 0, 0], &[3]), 0, "one of them is only silent");
        assert_eq!(agreed(&[0, 1, 2, 3], &[7, 0, 0, 0], &[1, 2, 3]), 0, "less than half is left");
        assert_eq!(agreed(&[0, 1, 2], &[7, 0, 0], &[1, 2]), 0, "an odd set has no half");
    }

    #[test]
    fn joint_sets_must_both_agree() {
        let joint = Membership { leaving: Some(set(&[0, 1, 2])), voters: set(&[2, 3, 4]) };
        let has =
            |who: &[u8]| joint.has_majority(|replica| who.contains(&replica.id.0[0]), |_| false);
        assert!(!has(&[0, 1, 2]) && !has(&[2, 3, 4]) && has(&[1, 2, 3]));
        assert_eq!(joint.final_set(), Some(Membership::single(set(&[2, 3, 4]))));
    }

    #[test]
    fn memberships_follow_the_log() {
        let mut memberships = MembershipLog::new(0, Membership::single(set(&[0])));
        memberships.push(4, Membership::single(set(&[0, 1])));
        memberships.push(9, Membership::single(set(&[0, 2])));
        assert!(memberships.lists(&replica_id(1)) && memberships.at(8).lists(&replica_id(1)));
        memberships.truncate(9);
        assert_eq!(memberships.latest_at(), 4);
        memberships.push(7, Membership::single(set(&[0, 2])));
        memberships.commit(6);
        assert!(memberships.lists(&replica_id(1)), "the last one committed still counts");
        memberships.commit(7);
        assert!(!memberships.lists(&replica_id(1)));
    }
}
