//! A simulated disk with write latency, which loses unfinished writes in a crash.

use std::collections::{BTreeMap, VecDeque};

use mosaik_proto::{
    groups::{Index, Input, Loaded},
    raft::{Log, LogIndex, Position, ReplicaId, StorageId, Stored, Ticket, Write},
    rng::Rng,
    time::Instant,
};

use crate::state_machine::StoredSnapshot;

#[derive(Clone, Debug)]
enum Job {
    Open,
    Write(Ticket, Box<Write>),
    Renew,
    /// Stages a snapshot next to the log. The flag is true if it is to be installed.
    Stage(StoredSnapshot, bool),
    Compact(Position),
}

/// The data on a simulated disk.
#[derive(Clone, Debug)]
pub(crate) struct Contents {
    storage_id: StorageId,
    boot: u64,
    boots: BTreeMap<ReplicaId, u64>,
    stored: Stored,
    /// The snapshot that the log starts from.
    snapshot: Option<StoredSnapshot>,
    /// A snapshot that is not in use yet. A crash discards it.
    staged: Option<StoredSnapshot>,
}

#[derive(Debug)]
pub(crate) struct Disk {
    rng: Rng,
    contents: Option<Contents>,
    /// The last command index of a damaged store whose files were set aside.
    pub(crate) aside: Option<Index>,
    jobs: VecDeque<(Instant, Job)>,
    stands_still: bool,
}

impl Contents {
    /// Returns the replica id and the number of stored batches of log entries.
    pub(crate) fn entries(&self) -> (StorageId, usize) {
        (self.storage_id, self.stored.runs.len())
    }

    /// Returns true if the disk holds a boot number for this replica.
    pub(crate) fn remembers(&self, replica: &ReplicaId) -> bool {
        self.boots.contains_key(replica)
    }
}

impl Disk {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, contents: None, aside: None, jobs: VecDeque::new(), stands_still: false }
    }

    fn job(&mut self, at: Instant, job: Job) {
        let after = self.jobs.back().map_or(at, |(last, _)| *last);
        self.jobs.push_back((at.max(after), job));
    }

    pub(crate) fn open(&mut self, at: Instant) {
        self.job(at, Job::Open);
    }

    pub(crate) fn write(&mut self, at: Instant, ticket: Ticket, write: Write) {
        self.job(at, Job::Write(ticket, write.into()));
    }

    pub(crate) fn renew(&mut self, at: Instant) {
        self.job(at, Job::Renew);
    }

    pub(crate) fn stage(&mut self, at: Instant, taken: StoredSnapshot, install: bool) {
        self.job(at, Job::Stage(taken, install));
    }

    pub(crate) fn compact(&mut self, at: Instant, last: Position) {
        self.job(at, Job::Compact(last));
    }

    /// Returns the snapshot that the log starts from.
    pub(crate) fn snapshot(&self) -> Option<&StoredSnapshot> {
        self.contents.as_ref()?.snapshot.as_ref()
    }

    /// Returns the most recently staged snapshot.
    pub(crate) fn staged(&self) -> Option<&StoredSnapshot> {
        self.contents.as_ref()?.staged.as_ref()
    }

    pub(crate) fn remember(&mut self, replica: ReplicaId, boot: u64) {
        if let Some(contents) = &mut self.contents {
            contents.boots.insert(replica, boot);
        }
    }

    /// Simulates a crash: a random number of the pending writes complete, but are never reported.
    pub(crate) fn crash(&mut self, rng: &mut Rng) {
        let done = rng.below(self.jobs.len() as u64 + 1) as usize;
        for (_, job) in self.jobs.drain(..).take(done).collect::<Vec<_>>() {
            self.done(job);
        }
        if let Some(contents) = &mut self.contents {
            contents.staged = None;
        }
    }

    /// Returns a copy of the disk's contents, to be restored later.
    pub(crate) fn copy(&self) -> Option<Contents> {
        self.contents.clone()
    }

    pub(crate) fn put_back(&mut self, contents: Option<Contents>) {
        self.contents = contents;
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.jobs.front().map(|(at, _)| *at).filter(|_| !self.stands_still)
    }

    /// Stalls or resumes the disk. A stalled disk completes no operations.
    pub(crate) fn stand_still(&mut self, still: bool) {
        self.stands_still = still;
    }

    /// Completes the next operation and returns its notification for the core, if any.
    pub(crate) fn work(&mut self) -> Option<Input> {
        let (_, job) = self.jobs.pop_front().expect("something waits");
        self.done(job)
    }

    fn done(&mut self, job: Job) -> Option<Input> {
        match job {
            Job::Open => {}
            Job::Renew => self.contents = None,
            Job::Write(ticket, write) => {
                if let Some(contents) = &mut self.contents {
                    contents.apply(*write);
                }
                return Some(Input::Persisted(ticket));
            }
            Job::Stage(taken, install) => {
                let last = taken.snapshot.last.index;
                let said = if install { Input::Installed(last) } else { taken.said() };
                self.contents.as_mut()?.staged = Some(taken);
                return Some(said);
            }
            Job::Compact(last) => {
                self.contents.as_mut()?.compact(last);
                return None;
            }
        }
        let rng = &mut self.rng;
        let contents = self.contents.get_or_insert_with(|| {
            let mut id = [0; 16];
            id.copy_from_slice(&rng.bytes()[..16]);
            let stored = Stored::default();
            let storage_id = StorageId(id);
            Contents {
                storage_id,
                boot: 0,
                boots: BTreeMap::new(),
                stored,
                snapshot: None,
                staged: None,
            }
        });
        contents.boot += 1;
        let Contents { storage_id, boot, boots, stored, snapshot, staged: _ } = contents.clone();
        let boots = boots.into_iter().collect();
        let snapshot = snapshot.as_ref().map(StoredSnapshot::head);
        Some(Input::Loaded(Box::new(Loaded { storage_id, boot, boots, stored, snapshot })))
    }
}

impl Contents {
    /// Makes the staged snapshot the start of the log.
    fn begin(&mut self, last: Position) {
        self.snapshot = None;
        if last.index > LogIndex(0) {
            let staged = self.staged.take().expect("it was staged before");
            assert_eq!(staged.snapshot.last, last);
            self.snapshot = Some(staged);
        }
    }

    fn compact(&mut self, last: Position) {
        self.begin(last);
        let base = self.snapshot.as_ref().unwrap().snapshot.clone();
        let mut log = Log::behind(self.stored.base.last, self.stored.base.commands);
        self.stored.runs.drain(..).for_each(|run| log.append(run));
        assert_eq!(log.term_at(last.index), Some(last.term), "what was applied is in the log");
        let end = log.last().index;
        self.stored.runs = log.slice(last.index.next(), end, usize::MAX);
        self.stored.base = base;
    }

    fn apply(&mut self, write: Write) {
        if let Some(base) = &write.reset {
            self.begin(base.last);
        }
        self.stored.apply(write).unwrap();
    }
}
