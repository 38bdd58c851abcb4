//! Forced recovery: forks a new cluster from the log of one that cannot make progress.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    Config, HardState, Kind, LogIndex, Origin, RaftCore, Run, Snapshot, Stored, events, sole,
};
use crate::{rng::Rng, time::Instant};

impl RaftCore {
    /// Creates the only voter of a new cluster from `old`'s log. The new log has all of `old`'s
    /// entries after `base`, followed by `mark`, a control entry of the host. The member becomes
    /// leader at the first timeout, which is due immediately.
    ///
    /// `base` is the snapshot that `old`'s log starts from, or a later one, with the new cluster id
    /// and this replica as its only voter.
    ///
    /// This is safe only if the old cluster cannot make progress: entries that its voters commit
    /// without this member are not in the new cluster.
    ///
    /// # Panics
    /// If the log in memory does not reach back to `base`.
    #[must_use]
    pub fn fork(
        config: Config,
        old: &Self,
        base: Snapshot,
        mark: Bytes,
        rng: Rng,
        now: Instant,
    ) -> Self {
        Self::fork_with_gap(config, old, base, &[mark], 0, rng, now)
    }

    /// Like [`fork`](Self::fork), but `gap` command indexes are skipped after `marks` (GRP-94).
    pub(crate) fn fork_with_gap(
        config: Config,
        old: &Self,
        base: Snapshot,
        marks: &[Bytes],
        gap: u64,
        rng: Rng,
        now: Instant,
    ) -> Self {
        let last = old.log.last();
        let mut runs = old.inheritance(&base, last.index);
        let mut index = last.index;
        let mut next = |kind| {
            index = index.next();
            Run::empty(last.term, index, kind)
        };
        runs.push(Run { data: events::encode(&sole(config.replica)), ..next(Kind::Membership) });
        runs.extend(marks.iter().map(|mark| Run { data: mark.clone(), ..next(Kind::Control) }));
        if gap > 0 {
            runs.push(Run { origin: Origin::gap(gap), ..next(Kind::Control) });
        }
        let hard = HardState { term: old.hard.term.max(last.term), vote: None };
        let durable = config.durable;
        let stored = Stored { hard, base: base.clone(), runs: runs.clone() };
        let mut raft = Self::new(config, stored, rng, now);
        // Completions of the old cluster's writes may still arrive. Higher write numbers keep them
        // apart.
        raft.store.number_after(&old.store);
        if durable {
            raft.store.write.reset = Some(base);
            raft.store.write.runs = runs;
            raft.store.write.hard = Some(hard);
            raft.store.unwritten();
        }
        raft.election_at = now;
        raft
    }

    /// Returns the entries after `base` up to `last`, as a fork inherits them.
    fn inheritance(&self, base: &Snapshot, last: LogIndex) -> Vec<Run> {
        assert!(
            base.last.index >= self.log.base().index,
            "the fork's base must not precede the start of the log"
        );
        let mut runs = Vec::new();
        let mut copied = base.last.index;
        while copied < last {
            let from = copied.next();
            self.log.visit_loaded(from, last, usize::MAX, |run| {
                copied = run.end().index;
                // Voters of the old cluster do not vote in the new one.
                runs.push(match run.kind {
                    Kind::Membership => Run::empty(run.term, run.first, Kind::Noop),
                    Kind::Noop | Kind::Commands | Kind::Control => run,
                });
            });
            assert!(copied >= from, "the entries after the fork's base must be in memory");
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        core::{Core as _, Outbox},
        raft::{Action, Input, Lineage, Role, Ticket},
        support::fixtures::replica_id,
    };

    fn config(lineage: u8) -> Config {
        Config { durable: true, lineage: Lineage([lineage; 16]), ..Config::new(replica_id(1)) }
    }

    fn tickets(raft: &mut RaftCore, event: Input) -> Vec<Ticket> {
        let mut out = Outbox::new();
        raft.handle(Instant::from_millis(1), event, &mut out);
        let ticket = |action| match action {
            Action::Persist { ticket, .. } => Some(ticket),
            _ => None,
        };
        out.drain().filter_map(ticket).collect()
    }

    /// RAFT-05: a late write completion from the old cluster does not count for the new one.
    #[test]
    fn raft_05_writes_of_the_old_lineage_do_not_count() {
        let rng = || Rng::new([1; 32]);
        let mut old = RaftCore::found(config(1), rng(), Instant::ZERO);
        let under_way = tickets(&mut old, Input::Timeout);
        assert!(!under_way.is_empty());
        let (config, mark) = (config(2), Bytes::from_static(b"mark"));
        let membership = sole(config.replica);
        let base = Snapshot { lineage: config.lineage, membership, ..Snapshot::default() };
        let mut new = RaftCore::fork(config, &old, base, mark, rng(), Instant::ZERO);
        let mut written = tickets(&mut new, Input::Timeout);
        assert!(written.iter().all(|ticket| !under_way.contains(ticket)), "{written:?}");
        for ticket in under_way {
            written.extend(tickets(&mut new, Input::Persisted(ticket)));
        }
        assert!(new.durable() == LogIndex(0) && new.commit() == LogIndex(0));
        while let Some(ticket) = written.pop() {
            written.extend(tickets(&mut new, Input::Persisted(ticket)));
        }
        assert_eq!((new.role(), new.commit()), (Role::Leader, new.log().last().index));
    }
}
