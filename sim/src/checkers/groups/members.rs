//! Checks the commands that a single member applies and the status that it reports.

use std::collections::VecDeque;

use mosaik_proto::{
    groups::{Applying, Index, Status},
    limits,
    raft::{Lineage, LogIndex, ReplicaId, Snapshot, Stored, Term},
};

/// Changes of the lineage that a step will bring, in their order.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Ahead {
    /// The state machine is reset.
    Reset,
    /// A status names the lineage.
    Lineage(Option<Lineage>),
}

/// State of one member, as its actions show it.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) durable: bool,
    lineage: Option<Lineage>,
    /// Changes of the lineage that are still to come in this step.
    ahead: VecDeque<Ahead>,
    /// The command index and log index last passed to the state machine.
    handed: (Index, LogIndex),
    /// The value of `handed` before a snapshot install, restored if the install fails.
    before: Option<(Index, LogIndex)>,
    /// The replica that `term` and `committed` refer to. A new replica may replay the same lineage
    /// from the start.
    replica: Option<ReplicaId>,
    committed: Index,
    term: Term,
}

impl Member {
    pub(super) fn new(durable: bool) -> Self {
        Self {
            durable,
            lineage: None,
            ahead: VecDeque::new(),
            handed: (Index::ZERO, LogIndex(0)),
            before: None,
            replica: None,
            committed: Index::ZERO,
            term: Term(0),
        }
    }

    /// Returns the lineage of the commands being applied. The status that names it follows them in
    /// the same step, unless a reset comes first.
    pub(super) fn present(&self) -> Option<Lineage> {
        match self.ahead.front() {
            Some(Ahead::Lineage(next)) => *next,
            Some(Ahead::Reset) | None => self.lineage,
        }
    }

    // --- a step, before anything of it is done -----------------------------------------------

    pub(super) fn will_be(&mut self, lineage: Option<Lineage>) {
        self.ahead.push_back(Ahead::Lineage(lineage));
    }

    pub(super) fn will_reset(&mut self) {
        self.ahead.push_back(Ahead::Reset);
    }

    // --- one by one --------------------------------------------------------------------------

    pub(super) fn loaded(&mut self, stored: &Stored) {
        let Snapshot { lineage, last, commands, .. } = &stored.base;
        self.lineage = Some(*lineage).filter(|lineage| *lineage != Lineage::default());
        self.handed = (Index(*commands), last.index);
        (self.committed, self.term) = (Index::ZERO, Term(0));
    }

    /// Checks that a batch continues the previous one, and returns its lineage.
    pub(super) fn apply(&mut self, applying: &Applying) -> Result<Lineage, String> {
        self.turn(self.present());
        let (index, entry) = self.handed;
        // GRP-94: a gap arrives as one void command at its end.
        let gap =
            applying.void && applying.count == 1 && applying.first.0 >= index.0 + limits::GAP_MIN;
        let index = if gap { Index(applying.first.0 - 1) } else { index };
        if applying.first != index.next() || applying.entry <= entry {
            return Err(format!(
                "{:?} at {:?} was applied out of order, after {index} at {entry:?}",
                applying.first, applying.entry
            ));
        }
        self.handed = (Index(index.0 + u64::from(applying.count)), applying.through());
        self.lineage.ok_or_else(|| "a command is applied outside of a lineage".to_owned())
    }

    pub(super) fn install(&mut self, snapshot: &Snapshot) {
        self.turn(Some(snapshot.lineage));
        self.before = Some(self.handed);
        self.handed = (Index(snapshot.commands), snapshot.last.index);
    }

    /// Restores the position after a failed install (GRP-47), unless a reset happened meanwhile.
    pub(super) fn install_failed(&mut self) {
        self.handed = self.before.take().unwrap_or(self.handed);
    }

    pub(super) fn reset(&mut self) {
        self.before = None;
        self.ahead.pop_front_if(|ahead| *ahead == Ahead::Reset);
        self.handed = (Index::ZERO, LogIndex(0));
        self.turn(self.present());
    }

    pub(super) fn status(&mut self, status: &Status) -> Result<(), String> {
        self.ahead.pop_front_if(|ahead| *ahead == Ahead::Lineage(status.lineage));
        self.turn(status.lineage);
        if status.replica.is_some() && self.replica != status.replica {
            self.replica = status.replica;
            (self.committed, self.term) = (Index::ZERO, Term(0));
        }
        if status.term < self.term {
            return Err(format!("the term decreased from {:?} to {:?}", self.term, status.term));
        }
        if status.committed < self.committed {
            let (before, after) = (self.committed, status.committed);
            return Err(format!("the commit index decreased from {before} to {after}"));
        }
        (self.term, self.committed) = (status.term, status.committed);
        Ok(())
    }

    fn turn(&mut self, lineage: Option<Lineage>) {
        if self.lineage != lineage {
            self.lineage = lineage;
            (self.committed, self.term) = (Index::ZERO, Term(0));
        }
    }
}
