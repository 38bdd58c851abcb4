//! Rewrites a stored log into the log of a new single-voter cluster (STORE-26, STORE-27).
//!
//! Entries keep their log indexes and commands keep their command indexes, because client ids and
//! leases refer to both. Only commands that follow the restore get much higher indexes.

use bytes::Bytes;

use super::{
    commands::{
        control::{Control, is_write},
        without_split_brain,
    },
    log_extent::LogExtent,
    snapshots::header,
};
use crate::{
    Digest,
    ids::GroupId,
    limits,
    raft::{
        Beginning, HardState, Kind, Lineage, Origin, Position, ReplicaId, Run, Snapshot, Term,
        Write, sole,
    },
    support::title::Title,
    time::UnixMillis,
    wire,
};

/// Converts a snapshot and the entries after it, in order, for a new cluster.
#[derive(Debug)]
pub struct Restore {
    old: Lineage,
    /// True if surviving members of the old lineage should follow the new one.
    succeeds: bool,
    base: Snapshot,
    last: Position,
    last_write: Position,
    commands: u64,
}

impl Restore {
    /// Starts with a log that follows `old`. `replica` becomes the only voter of `lineage`.
    #[must_use]
    pub fn new(old: &Snapshot, replica: ReplicaId, lineage: Lineage) -> Self {
        let Snapshot { last, commands, .. } = *old;
        let lineage = lineage.with_beginning(Beginning::Restore);
        let base = Snapshot { lineage, last, membership: sole(replica), commands };
        Self { old: old.lineage, succeeds: false, base, last, last_write: last, commands }
    }

    /// Makes the new cluster the successor of the old one, as a recovery does (GRP-17). Otherwise it is
    /// unrelated, so that a trial restore cannot attract members of the original.
    #[must_use]
    pub fn into_successor(mut self) -> Self {
        self.base.lineage = self.old.fork(Beginning::Recovery, self.base.lineage.0);
        Self { succeeds: true, ..self }
    }

    /// The base of the new log.
    #[must_use]
    pub const fn base(&self) -> &Snapshot {
        &self.base
    }

    /// Converts the snapshot's [header](super::head_length), or returns `None` if it is malformed.
    /// Client ids are kept until the end of the old log, whose commands would otherwise be skipped.
    #[must_use]
    pub fn head(&self, old: &Bytes) -> Option<Bytes> {
        let (_, sessions) = header::decode(old)?;
        header::encode(&self.base, &without_split_brain(&sessions, &self.base)?)
    }

    /// Converts the next run. Entries that do not affect the state machine become no-ops.
    pub fn entry(&mut self, run: Run) -> Run {
        self.last = run.end();
        if is_write(&run) {
            self.last_write = run.end();
        }
        self.commands += run.commands();
        if run.commands() > 0 {
            return run;
        }
        match Control::decode(&run.data).filter(|_| run.kind == Kind::Control) {
            Some(Control::OpenSession { .. } | Control::Skip { .. }) => run,
            // An earlier fork still ends sessions, but must not name a parent.
            Some(Control::Fork { .. }) => {
                Run { data: Control::Fork { from: Lineage::default() }.encode(), ..run }
            }
            _ => Run::empty(run.term, run.first, Kind::Noop),
        }
    }

    /// Returns the storage write that completes the new log. `term` is the current term of the old
    /// member.
    #[must_use]
    pub fn finish(&self, term: Term, now: UnixMillis) -> Write {
        let term = term.max(self.last.term).max(Term(1));
        warn_if_ahead_of_clock(None, self.commands, now);
        let gap = next_index(self.commands, now) - self.commands;
        // The origin identifies a restore from a file (STORE-29).
        let fork = if self.succeeds { Origin::default() } else { Origin::gap(0) };
        let mut entries = alloc::vec![
            (Kind::Membership, Origin::default(), wire::encode(&self.base.membership)),
            (Kind::Control, Origin::gap(gap), Bytes::new()),
            // STORE-30: the first start compacts the restored log.
            (Kind::Control, Origin::default(), Control::Mark.encode()),
        ];
        if self.succeeds {
            let extent = LogExtent { end: self.last, last_write: self.last_write };
            let inherited = Control::Inherited { from: self.old, extent };
            entries.push((Kind::Control, Origin::default(), inherited.encode()));
        }
        entries.push((Kind::Control, fork, Control::Fork { from: self.parent() }.encode()));
        let mut index = self.last.index;
        let runs = entries.into_iter().map(|(kind, origin, data)| {
            index = index.next();
            Run { origin, data, ..Run::empty(term, index, kind) }
        });
        let hard = Some(HardState { term, vote: None });
        Write { runs: runs.collect(), hard, ..Write::default() }
    }

    /// Returns the parent lineage to announce. Restores of the same log derive the same one, and so
    /// recognize each other.
    fn parent(&self) -> Lineage {
        let mut parent = self.old;
        if !self.succeeds {
            let digest = Digest::hash(&wire::encode(&(self.old, self.last)));
            parent.0.copy_from_slice(&digest.as_bytes()[..16]);
        }
        parent
    }
}

/// Returns the command index at which a restored log continues. It is derived from the time in
/// microseconds, so that it also exceeds the indexes of earlier restores.
pub(super) fn next_index(last: u64, now: UnixMillis) -> u64 {
    let clock = now.0.saturating_mul(1_000);
    let plausible = last < clock && (limits::RESTORE_GAP..limits::RESTORE_INDEX).contains(&clock);
    if plausible { clock } else { last.saturating_add(limits::RESTORE_GAP) }
}

/// GRP-173: warns if the clock can no longer keep indexes unique. Returns true if it did.
pub(super) fn warn_if_ahead_of_clock(group: Option<GroupId>, index: u64, now: UnixMillis) -> bool {
    let lead_ms = (index / 1_000).saturating_sub(now.0);
    let is_ahead = index >= limits::RESTORE_GAP && lead_ms > limits::INDEX_LEAD_MS;
    if is_ahead {
        tracing::warn!(
            group = group.map(Title).map(tracing::field::display),
            index,
            hours = lead_ms / 3_600_000,
            "the index of a group is ahead of the clock, so versions and fencing tokens can repeat \
             after a second restore of one backup, and fall after the loss of all copies; check \
             the clocks, and reset fenced resources after either event"
        );
    }
    is_ahead
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{raft::LogIndex, support::fixtures::replica_id};

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

    #[test]
    fn store_27_the_index_rises_with_any_clock() {
        let first = next_index(7, NOW);
        assert!(next_index(7, UnixMillis(NOW.0 + 1_000)) >= first + 1_000_000);
        for now in [UnixMillis(0), UnixMillis(9), NOW, UnixMillis(u64::MAX)] {
            for last in [0, 7, first + 7] {
                assert!((last + limits::RESTORE_GAP..1 << 53).contains(&next_index(last, now)));
            }
        }
    }

    #[test]
    fn grp_173_only_an_index_far_ahead_of_the_clock_warns() {
        let warns =
            |lead_ms| warn_if_ahead_of_clock(None, next_index(7, UnixMillis(NOW.0 + lead_ms)), NOW);
        assert!(!warns(0) && !warns(600_000) && warns(86_400_000));
        assert!(!warn_if_ahead_of_clock(None, 1 << 35, UnixMillis(0)), "an index that only counts");
    }

    #[test]
    fn store_26_old_voters_and_decisions_are_dropped() {
        let replica = replica_id(1);
        let mut restore = Restore::new(&Snapshot::default(), replica, Lineage([2; 16]));
        let mut convert =
            |kind, data| restore.entry(Run { data, ..Run::empty(Term(1), LogIndex(1), kind) }).kind;
        let give_up = Control::Yield { to: Lineage([3; 16]) };
        assert_eq!(convert(Kind::Membership, wire::encode(&sole(replica))), Kind::Noop);
        assert_eq!(convert(Kind::Control, give_up.encode()), Kind::Noop);
        assert_eq!(convert(Kind::Control, Control::Skip { count: 1 }.encode()), Kind::Control);
    }
}
