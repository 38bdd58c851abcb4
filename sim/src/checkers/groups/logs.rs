//! Checks the Raft logs that durable members write to their stores.

use std::collections::{BTreeMap, VecDeque};

use mosaik_proto::{
    Digest,
    groups::Loaded,
    internal::sorted::{SortedMap, SortedSet},
    raft::{
        Kind, Lineage, LogIndex, Membership, ReplicaId, Run, Snapshot, StorageId, Term, Ticket,
        Write,
    },
    streams::item::Items,
    wire,
};

use super::{Part, lineages::Lineages};
use crate::net::Process;

/// Identifies a log entry by lineage, index and term.
type Entry = (Lineage, LogIndex, Term);

/// A write under way.
#[derive(Debug)]
struct Writing {
    ticket: Ticket,
    done: bool,
    /// Membership changes in this write that end this replica's time as the sole voter.
    leaves: Vec<Entry>,
}

/// The log that one store should contain, according to the writes submitted to it.
#[derive(Debug, Default)]
struct Log {
    /// The id of the replica that owns the store.
    storage_id: Option<StorageId>,
    writing: VecDeque<Writing>,
    lineage: Lineage,
    /// The last entry that is only in a snapshot.
    base: LogIndex,
    entries: BTreeMap<LogIndex, Term>,
    /// The membership at the start of the log, and each later change, by log index.
    memberships: BTreeMap<LogIndex, Membership>,
}

/// The stores, and every entry that was ever in one.
#[derive(Debug, Default)]
pub(super) struct Logs {
    logs: SortedMap<Part, Log>,
    entries: BTreeMap<Entry, Digest>,
    /// The ids of all durable replicas. Any other replica is in memory.
    stores: SortedSet<StorageId>,
    /// Membership changes away from a sole voter that this voter has made durable.
    left: SortedMap<Entry, StorageId>,
}

impl Logs {
    pub(super) fn loaded(&mut self, part: Part, loaded: &Loaded) {
        let log = self.logs.entry(part).or_default();
        *log = Log { storage_id: Some(loaded.storage_id), ..Log::default() };
        self.stores.insert(loaded.storage_id);
        log.begin(&loaded.stored.base);
        for run in &loaded.stored.runs {
            // A write may have reached the disk although the host never heard so.
            if let Ok(Some(one)) = log.follows(run)
                && one.id == loaded.storage_id
            {
                self.left.insert((log.lineage, run.first, run.term), loaded.storage_id);
            }
            log.append(run);
        }
    }

    pub(super) fn write(
        &mut self,
        part: Part,
        ticket: Ticket,
        write: &Write,
        lineages: &Lineages,
    ) -> Result<(), String> {
        let log = self.logs.entry(part).or_default();
        if let Some(base) = &write.reset {
            log.begin(base);
        }
        if let Some(from) = write.truncate {
            log.cut(from, lineages)?;
            let (lineage, storage_id) = (log.lineage, log.storage_id);
            let gone = |(of, at, _): &Entry| *of == lineage && *at >= from;
            self.left.retain(|entry, one| Some(*one) != storage_id || !gone(entry));
            log.writing.iter_mut().for_each(|writing| writing.leaves.retain(|one| !gone(one)));
        }
        let mut leaves = Vec::new();
        for run in &write.runs {
            let of = (log.lineage, run.first, run.term);
            match log.follows(run)? {
                Some(one) if Some(one.id) == log.storage_id => leaves.push(of),
                // RAFT-11: the sole voter could vote alone again, and lead without this entry.
                Some(one) if self.stores.contains(&one.id) && !self.left.contains_key(&of) => {
                    return Err(format!(
                        "{of:?} was written before the sole voter {one:?} made it durable"
                    ));
                }
                _ => {}
            }
            for (at, digest) in contents(run)? {
                match self.entries.insert((log.lineage, at, run.term), digest) {
                    Some(other) if other != digest => {
                        let of = (log.lineage, at, run.term);
                        return Err(format!("two stores hold different entries at {of:?}"));
                    }
                    _ => {}
                }
            }
            log.append(run);
        }
        log.writing.push_back(Writing { ticket, done: false, leaves });
        Ok(())
    }

    /// A write is done; it counts when all before it are (RAFT-06).
    pub(super) fn persisted(&mut self, part: Part, ticket: Ticket) {
        let Some(log) = self.logs.get_mut(&part) else { return };
        if let Some(writing) = log.writing.iter_mut().find(|writing| writing.ticket == ticket) {
            writing.done = true;
        }
        let Some(storage_id) = log.storage_id else { return };
        while let Some(writing) = log.writing.pop_front_if(|writing| writing.done) {
            self.left.extend(writing.leaves.into_iter().map(|entry| (entry, storage_id)));
        }
    }

    /// A new leader must have every committed entry.
    pub(super) fn leads(
        &self,
        part: Part,
        lineage: Lineage,
        lineages: &Lineages,
    ) -> Result<(), String> {
        let Some(log) = self.logs.get(&part).filter(|log| log.lineage == lineage) else {
            return Ok(());
        };
        for (at, term) in lineages.entries(lineage, log.base.next()) {
            if log.entries.get(&at) != Some(&term) {
                let here = log.entries.get(&at);
                return Err(format!(
                    "the leader has {here:?} at {at:?}, but an entry of {term:?} is committed there"
                ));
            }
        }
        Ok(())
    }

    pub(super) fn forget(&mut self, part: Part) {
        self.logs.remove(&part);
    }

    pub(super) fn ended(&mut self, process: Process) {
        self.logs.retain(|(of, _), _| *of != process);
    }
}

impl Log {
    fn begin(&mut self, base: &Snapshot) {
        (self.lineage, self.base) = (base.lineage, base.last.index);
        self.entries.clear();
        self.memberships.clear();
        if !base.membership.voters.is_empty() {
            self.memberships.insert(self.base, base.membership.clone());
        }
    }

    fn append(&mut self, run: &Run) {
        for number in 0..u64::from(run.count) {
            self.entries.insert(LogIndex(run.first.0 + number), run.term);
        }
        if run.kind == Kind::Membership
            && let Ok(membership) = wire::decode(&run.data)
        {
            self.memberships.insert(run.first, membership);
        }
    }

    fn cut(&mut self, from: LogIndex, lineages: &Lineages) -> Result<(), String> {
        let cut = self.entries.split_off(&from);
        self.memberships.split_off(&from);
        for (at, term) in lineages.entries(self.lineage, from) {
            if cut.get(&at) == Some(&term) {
                return Err(format!("committed entry {at:?} of {term:?} was truncated"));
            }
        }
        Ok(())
    }

    /// Checks that a membership change is safe: the old and new majorities overlap, or the old set
    /// has a single voter. Returns that voter in the latter case.
    fn follows(&self, run: &Run) -> Result<Option<ReplicaId>, String> {
        let last = self.entries.last_key_value().map_or(self.base, |(at, _)| *at);
        if run.first != last.next() {
            return Err(format!("non-contiguous log: {:?} was appended after {last:?}", run.first));
        }
        if run.kind != Kind::Membership {
            return Ok(None);
        }
        let next: Membership = wire::decode(&run.data).map_err(|error| error.to_string())?;
        let Some((_, before)) = self.memberships.last_key_value() else { return Ok(None) };
        let one = before.voters.iter().next().filter(|_| before.voters.len() == 1);
        match (&before.leaving, &next.leaving) {
            // Into the joint set, which keeps the old voters.
            (None, Some(leaving)) if *leaving == before.voters => Ok(None),
            // Out of the joint set.
            (Some(_), None) if next.voters == before.voters => Ok(None),
            (None, None) if next.voters == before.voters => Ok(None),
            // RAFT-11: a single-step change is allowed only from a set of one voter. Only that
            // voter could lead before the change, and once it has the change, every leader must
            // too.
            (None, None) if let Some(one) = one => Ok(Some(*one)),
            _ => Err(format!("unsafe membership change to {next:?} from {before:?}")),
        }
    }
}

/// Every entry of a run, with a digest of its content.
fn contents(run: &Run) -> Result<Vec<(LogIndex, Digest)>, String> {
    let kind = Digest::from_u8(run.kind as u8);
    if run.kind != Kind::Commands {
        return Ok(vec![(run.first, kind.derive(&run.data))]);
    }
    let items: Result<Vec<_>, _> = Items::new(run.data.clone()).collect();
    let items = items.map_err(|error| error.to_string())?;
    if items.len() != run.count as usize {
        return Err(format!("{run:?} holds {} commands", items.len()));
    }
    let each = (0..).zip(&items).map(|(number, item): (u64, _)| {
        let origin = (run.origin.session, run.origin.number + number);
        let kind = kind.derive(origin.0.to_be_bytes()).derive(origin.1.to_be_bytes());
        (LogIndex(run.first.0 + number), kind.derive(item))
    });
    Ok(each.collect())
}
