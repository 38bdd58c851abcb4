//! Facts on which the members of one lineage must agree.

use std::collections::BTreeSet;

use mosaik_proto::{
    Digest,
    groups::{Applying, Index, Rejection, Status},
    internal::sorted::SortedMap,
    raft::{Lineage, LogIndex, ReplicaId, Role, Term},
};

use super::commands;
use crate::host::Command;

/// The log entry and command found at one command index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    entry: LogIndex,
    term: Term,
    /// Digest of the command; `None` if it is void.
    content: Option<Digest>,
}

#[derive(Debug, Default)]
struct History {
    leaders: SortedMap<Term, ReplicaId>,
    places: SortedMap<Index, Place>,
    /// Committed entries that hold commands, and their terms.
    entries: SortedMap<LogIndex, Term>,
    /// The index at which each command id was applied.
    by_command: SortedMap<u64, Index>,
    machines: SortedMap<Index, Digest>,
    acknowledged: SortedMap<u64, Index>,
    /// Every replica that was ever listed as a voter.
    voters: BTreeSet<ReplicaId>,
    /// The voters according to the most up-to-date status. [`Self::known`] ranks statuses by commit
    /// index, then term, then leadership.
    present: Vec<ReplicaId>,
    known: (Index, Term, bool),
    /// True once a member with a store led.
    durable: bool,
}

/// The observed state of every lineage of every group.
#[derive(Debug, Default)]
pub(super) struct Lineages {
    all: SortedMap<Lineage, History>,
    rejected: SortedMap<u64, Rejection>,
}

impl Lineages {
    /// Records the leader of a term. Returns true if the term had no known leader before.
    pub(super) fn lead(
        &mut self,
        of: Lineage,
        term: Term,
        replica: ReplicaId,
        durable: bool,
    ) -> Result<bool, String> {
        let history = self.all.entry(of).or_default();
        history.durable |= durable;
        match history.leaders.insert(term, replica) {
            Some(other) if other != replica => {
                Err(format!("{other:?} and {replica:?} both lead {of:?} in {term:?}"))
            }
            before => Ok(before.is_none()),
        }
    }

    /// Returns true if no later term has a leader.
    pub(super) fn leads_last(&self, of: Lineage, term: Term) -> bool {
        let last = self.all.get(&of).and_then(|history| history.leaders.last_key_value());
        last.is_none_or(|(last, _)| *last <= term)
    }

    pub(super) fn apply(&mut self, of: Lineage, applying: &Applying) -> Result<(), String> {
        let history = self.all.entry(of).or_default();
        for (number, bytes) in (0..).zip(commands(applying)?) {
            let index = Index(applying.first.0 + number);
            let entry = LogIndex(applying.entry.0 + number);
            let content = bytes.as_ref().map(|bytes| Digest::hash(bytes));
            let place = Place { entry, term: applying.term, content };
            match history.places.insert(index, place) {
                Some(before) if before != place => {
                    return Err(format!(
                        "{of:?} {index}: applied {place:?}, but another member applied {before:?}"
                    ));
                }
                Some(_) => continue,
                None => {}
            }
            history.entries.insert(entry, applying.term);
            let Some(bytes) = bytes else { continue };
            let id =
                Command::decode(&bytes).ok_or("an applied command was not sent by any client")?.id;
            if let Some(before) = history.by_command.insert(id, index) {
                return Err(format!(
                    "{of:?}: command {id} was applied at both {before} and {index}"
                ));
            }
            if let Some(why) = self.rejected.get(&id) {
                return Err(format!("{of:?} {index}: command {id} was rejected: {why}"));
            }
        }
        Ok(())
    }

    pub(super) fn machine(&mut self, of: Lineage, at: Index, digest: Digest) -> Result<(), String> {
        match self.all.entry(of).or_default().machines.insert(at, digest) {
            Some(before) if before != digest => {
                Err(format!("{of:?}: state machines diverged at {at}"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        of: Lineage,
        command: u64,
        index: Index,
    ) -> Result<(), String> {
        let history = self.all.entry(of).or_default();
        match history.by_command.get(&command) {
            Some(at) if *at == index => {
                history.acknowledged.insert(command, index);
                Ok(())
            }
            at => Err(format!(
                "{of:?}: command {command} is acknowledged at {index}, and was applied at {at:?}"
            )),
        }
    }

    pub(super) fn reject(
        &mut self,
        of: Option<Lineage>,
        command: u64,
        why: Rejection,
    ) -> Result<(), String> {
        let here = of.and_then(|of| self.all.get(&of)?.by_command.get(&command).copied());
        if let Some(at) = here {
            return Err(format!("command {command} is rejected ({why}), but applied at {at}"));
        }
        // The sole voter of a superseded lineage may have applied the command.
        if why != Rejection::Superseded
            && let Some((of, at)) = self.find(command)
        {
            return Err(format!("command {command} is rejected ({why}), but in {of:?} at {at}"));
        }
        self.rejected.insert(command, why);
        Ok(())
    }

    fn find(&self, command: u64) -> Option<(Lineage, Index)> {
        let mut all = self.all.iter();
        all.find_map(|(of, history)| Some((*of, *history.by_command.get(&command)?)))
    }

    /// Returns the log index and term of each committed command, starting at `from`.
    pub(super) fn entries(
        &self,
        of: Lineage,
        from: LogIndex,
    ) -> impl Iterator<Item = (LogIndex, Term)> + '_ {
        let entries = self.all.get(&of).map(|history| history.entries.range(from..));
        entries.into_iter().flatten().map(|(entry, term)| (*entry, *term))
    }

    pub(super) fn in_force(&self, of: Lineage) -> impl Iterator<Item = (u64, Index)> + '_ {
        let history = self.all.get(&of).into_iter();
        history.flat_map(|history| history.acknowledged.iter().map(|(id, at)| (*id, *at)))
    }

    pub(super) fn with_acknowledged(&self) -> Vec<Lineage> {
        let all = self.all.iter().filter(|(_, history)| !history.acknowledged.is_empty());
        all.map(|(of, _)| *of).collect()
    }

    /// Notes the voters that a member lists. A member without a log lists none.
    pub(super) fn voters(&mut self, of: Lineage, status: &Status) {
        let history = self.all.entry(of).or_default();
        let replicas: Vec<ReplicaId> = status.voters.iter().map(|voter| voter.replica).collect();
        history.voters.extend(&replicas);
        let known = (status.committed, status.term, status.role == Role::Leader);
        if !replicas.is_empty() && known >= history.known {
            (history.known, history.present) = (known, replicas);
        }
    }

    pub(super) fn histories(&self) -> impl Iterator<Item = (Lineage, &[ReplicaId])> {
        self.all.iter().map(|(of, history)| (*of, history.present.as_slice()))
    }

    pub(super) fn has_disk(&self, of: Lineage) -> bool {
        self.all.get(&of).is_some_and(|history| history.durable)
    }

    pub(super) fn had_second_voter(&self, of: Lineage) -> bool {
        self.all.get(&of).is_some_and(|history| history.voters.len() > 1)
    }
}
