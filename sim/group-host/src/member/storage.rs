//! Connects a member to its store.

use mosaik_proto::{
    groups::{CommitPoint, Input, Loaded, SetAside, StorageInput, StorageOutput, StoreFault},
    time::Instant,
};

use super::Member;
use crate::{
    Effect, Machine, StoredSnapshot,
    disk::{self, DiskError, Report, Task},
};

/// What a member keeps beside its store.
#[derive(Debug, Default)]
pub(super) struct Storage {
    /// This outlives a wiped or restored store too, so that the core has to validate it (GRP-64).
    commit_point: Option<CommitPoint>,
    /// The answers to reads of the log, by the time at which they are due.
    pub(super) log_reads: Vec<(Instant, StorageInput)>,
}

impl<M: Machine> Member<M> {
    pub(super) fn submit(&mut self, now: Instant, task: Task) {
        if !self.disk.is_open() {
            self.fail(format!("a member without a store asks for {task:?}"));
        } else if let Err(busy) = self.disk.submit(now, task) {
            self.fail(busy.to_string());
        }
    }

    pub(super) fn on_storage_output(&mut self, now: Instant, output: &StorageOutput) {
        match *output {
            StorageOutput::Committed(point) => self.storage.commit_point = Some(point),
            StorageOutput::LogReleased { through } => self.disk.release(through),
            StorageOutput::ReadLog { read, from, to, bytes } => {
                let (due, result) = self.disk.read_log(now, from, to, bytes);
                if result.as_ref().is_ok_and(Vec::is_empty) {
                    return self.fail(format!("a read of {from:?}, which is not stored"));
                }
                let reads = &mut self.storage.log_reads;
                let answer = StorageInput::LogRead { read, result: result.map_err(fault) };
                reads.insert(reads.partition_point(|(at, _)| *at <= due), (due, answer));
            }
            StorageOutput::KeptStore { role, .. } => {
                self.listing.on_role(&self.config, role);
                self.effects.push_back(Effect::Record);
            }
            StorageOutput::OutsideZone { has_data } => {
                self.is_outside_zone = has_data;
                self.effects.push_back(Effect::Record);
            }
            // These answer inputs that only the harness can have fed.
            StorageOutput::RewriteLog { .. }
            | StorageOutput::Salvage
            | StorageOutput::Layouts(_) => {}
        }
    }

    /// Completes the operations that are due, and returns true if there were any.
    pub(super) fn advance_storage(&mut self, now: Instant) -> bool {
        if self.storage.log_reads.first().is_some_and(|(due, _)| *due <= now) {
            let (_, answer) = self.storage.log_reads.remove(0);
            self.answer(answer);
            return true;
        }
        if self.disk.deadline().is_none_or(|due| due > now) {
            return false;
        }
        let mut reports = Vec::new();
        self.disk.advance(now, &mut reports);
        reports.into_iter().for_each(|report| self.on_report(report));
        true
    }

    pub(super) fn storage_deadline(&self) -> Option<Instant> {
        let read = self.storage.log_reads.first().map(|(due, _)| *due);
        read.into_iter().chain(self.disk.deadline()).min()
    }

    fn on_report(&mut self, report: Report) {
        match report {
            Report::Loaded(Ok(loaded)) => self.on_loaded(*loaded),
            Report::Persisted(ticket) => self.answer(Input::Persisted(ticket)),
            Report::Loaded(Err(error))
            | Report::Failed(error)
            | Report::PersistFailed(_, error)
            | Report::Compacted(Err(error)) => self.answer(Input::StoreFailed(fault(error))),
            Report::Staged(result) => self.on_staged(result),
            Report::Compacted(Ok(_)) | Report::Snapshot(_) => {}
        }
    }

    fn on_loaded(&mut self, loaded: disk::Loaded) {
        let disk::Loaded { storage_id, boot, boots, mut stored, snapshot, fresh: _ } = loaded;
        // Without a snapshot the state machine is new, or has a `Reset` in its queue.
        self.taken = None;
        if let Some(bytes) = snapshot {
            self.restore(StoredSnapshot { snapshot: stored.base.clone(), bytes });
        }
        if let Some(tail) = self.memory_tail {
            let weights = self.disk.unload(&mut stored, tail);
            self.answer(StorageInput::LogOnDisk { tail, weights });
        }
        if let Some(reached) = self.set_aside {
            self.answer(StorageInput::SetAside(SetAside::new("log.damaged".into(), Some(reached))));
        }
        let snapshot = self.taken.as_ref().map(StoredSnapshot::head);
        self.answer(Input::Loaded(Box::new(Loaded { storage_id, boot, boots, stored, snapshot })));
        if let Some(point) = self.storage.commit_point {
            self.answer(StorageInput::Committed(point));
        }
    }
}

fn fault(error: DiskError) -> StoreFault {
    match error {
        DiskError::Damaged => StoreFault::Damaged(error.to_string()),
        DiskError::Full | DiskError::Io | DiskError::NoSnapshot => {
            StoreFault::Failed(error.to_string())
        }
    }
}
