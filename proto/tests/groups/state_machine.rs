//! A test state machine that records every applied command and supports snapshots.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{Applying, Index, Input, InstallFault, SnapshotDigest, SnapshotHead, head_length},
    limits,
    raft::{LogIndex, Snapshot},
    streams::item::Items,
    time::Instant,
};

/// A complete snapshot: its metadata and its data.
#[derive(Clone, Debug)]
pub(crate) struct StoredSnapshot {
    pub(crate) snapshot: Snapshot,
    pub(crate) bytes: Bytes,
}

impl StoredSnapshot {
    fn new(snapshot: Snapshot, bytes: Vec<u8>) -> Self {
        Self { snapshot, bytes: bytes.into() }
    }

    pub(crate) fn digest(&self) -> Digest {
        let mut digest = SnapshotDigest::new();
        digest.update(&self.bytes);
        digest.finish()
    }

    pub(crate) fn head(&self) -> SnapshotHead {
        let head = self.bytes.slice(..head_length(&self.bytes).unwrap());
        SnapshotHead { head, bytes: self.bytes.len() as u64, digest: self.digest() }
    }

    /// Returns the input that tells the core that this snapshot is ready to be read.
    pub(crate) fn said(&self) -> Input {
        let (bytes, digest) = (self.bytes.len() as u64, self.digest());
        Input::SnapshotTaken { snapshot: Box::new(self.snapshot.clone()), bytes, digest }
    }
}

#[derive(Debug)]
enum Job {
    Apply(Applying),
    TakeSnapshot(Snapshot, Bytes),
    Install(Snapshot, u64, Digest),
    Digest(LogIndex),
}

/// The result of a state machine operation.
pub(crate) enum Done {
    Said(Input),
    /// A completed snapshot. The flag is true if it is to be installed.
    Whole(StoredSnapshot, bool),
}

/// One host's applied commands and pending operations.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    commands: Vec<u64>,
    /// The index of the last applied command, counting skipped ones.
    last: u64,
    jobs: VecDeque<(Instant, Job)>,
    /// The snapshot that other members can fetch.
    pub(crate) taken: Option<StoredSnapshot>,
    pub(crate) fetched: Option<(Snapshot, Vec<u8>)>,
    /// The number of filler bytes added to each snapshot.
    pub(crate) padding: usize,
    /// True if the host corrupts the snapshot chunks that it serves.
    pub(crate) lies: bool,
    /// The number of snapshot chunks served, and of snapshots installed.
    pub(crate) served: usize,
    pub(crate) installed: usize,
    /// True if the state machine diverges from the others, to simulate a bug.
    pub(crate) strays: bool,
    /// An extra delay for every operation.
    pub(crate) slow: Duration,
}

impl Machine {
    /// Returns the size in bytes of the commands waiting to be applied.
    pub(crate) fn waiting(&self) -> usize {
        let bytes = |(_, job): &(Instant, Job)| match job {
            Job::Apply(applying) => applying.data.len(),
            Job::TakeSnapshot(..) | Job::Install(..) | Job::Digest(_) => 0,
        };
        self.jobs.iter().map(bytes).sum()
    }

    /// Returns an empty state machine with the same settings, for a restart.
    pub(crate) fn reborn(&self) -> Self {
        Self { padding: self.padding, slow: self.slow, ..Self::default() }
    }

    /// Returns the number of commands received, including those not applied yet.
    pub(crate) fn handed(&self) -> u64 {
        self.jobs.iter().fold(self.last, |handed, (_, job)| match job {
            Job::Apply(applying) => applying.first.0 + u64::from(applying.count) - 1,
            Job::Install(snapshot, ..) => snapshot.commands,
            Job::TakeSnapshot(..) | Job::Digest(_) => handed,
        })
    }

    pub(crate) fn commands(&self) -> &[u64] {
        &self.commands
    }

    fn job(&mut self, at: Instant, job: Job) {
        let at = at + self.slow;
        let after = self.jobs.back().map_or(at, |(last, _)| *last);
        self.jobs.push_back((at.max(after), job));
    }

    pub(crate) fn apply(&mut self, at: Instant, applying: Applying) {
        self.job(at, Job::Apply(applying));
    }

    pub(crate) fn take_snapshot(&mut self, at: Instant, snapshot: Snapshot, head: Bytes) {
        self.job(at, Job::TakeSnapshot(snapshot, head));
    }

    pub(crate) fn install(&mut self, at: Instant, snapshot: Snapshot, bytes: u64, digest: Digest) {
        self.job(at, Job::Install(snapshot, bytes, digest));
    }

    pub(crate) fn take_digest(&mut self, at: Instant, entry: LogIndex) {
        self.job(at, Job::Digest(entry));
    }

    pub(crate) fn reset(&mut self) {
        *self = self.reborn();
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.jobs.front().map(|(at, _)| *at)
    }

    pub(crate) fn chunk(&mut self, last: LogIndex, number: u64) -> Option<Bytes> {
        let taken = self.taken.as_ref().filter(|held| held.snapshot.last.index == last)?;
        let from = number as usize * limits::SNAPSHOT_CHUNK;
        let to = taken.bytes.len().min(from + limits::SNAPSHOT_CHUNK);
        self.served += 1;
        let mut chunk = taken.bytes[from..to].to_vec();
        if self.lies {
            let end = chunk.len() - 1;
            chunk[end] ^= 1;
        }
        Some(chunk.into())
    }

    /// Runs the next pending operation.
    pub(crate) fn work(&mut self) -> Done {
        let (_, job) = self.jobs.pop_front().expect("something waits");
        match job {
            Job::Apply(applying) => Done::Said(Input::Applied(self.applied(&applying))),
            Job::TakeSnapshot(snapshot, head) => {
                assert_eq!(snapshot.commands, self.last, "all before it, and nothing behind it");
                let bytes = [&head[..], &self.encode()].concat();
                Done::Whole(StoredSnapshot::new(snapshot, bytes), false)
            }
            Job::Install(snapshot, bytes, digest) => {
                let fetched = self.fetched.take().map(|(of, bytes)| StoredSnapshot::new(of, bytes));
                let right =
                    |it: &StoredSnapshot| it.bytes.len() as u64 == bytes && it.digest() == digest;
                match fetched.filter(right) {
                    Some(taken) => Done::Whole(taken, true),
                    None => {
                        let (last, why) = (snapshot.last.index, InstallFault::Digest);
                        Done::Said(Input::InstallFailed { last, why })
                    }
                }
            }
            Job::Digest(at) => {
                let mut digest = SnapshotDigest::new();
                digest.update(&self.encode());
                Done::Said(Input::StateDigest { at, digest: digest.finish() })
            }
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend(self.last.to_be_bytes());
        bytes.extend((self.commands.len() as u64).to_be_bytes());
        self.commands.iter().for_each(|command| bytes.extend(command.to_be_bytes()));
        bytes.resize(bytes.len() + self.padding, 7);
        bytes
    }

    /// Restores the state from a snapshot.
    pub(crate) fn restore(&mut self, taken: &StoredSnapshot) {
        let bytes = &taken.bytes[head_length(&taken.bytes).unwrap()..];
        let mut numbers = bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        self.last = numbers.next().unwrap();
        assert_eq!(self.last, taken.snapshot.commands);
        let count = numbers.next().unwrap() as usize;
        self.commands = numbers.take(count).collect();
        self.installed += 1;
    }

    fn applied(&mut self, applying: &Applying) -> LogIndex {
        // A recovery or a yield skips indexes, which arrives as one void command.
        if applying.void && applying.count == 1 && applying.first.0 >= self.last + limits::GAP_MIN {
            self.last = applying.first.0 - 1;
        }
        assert_eq!(
            applying.first,
            Index(self.last + 1),
            "nothing is left out, nothing comes twice"
        );
        self.last += u64::from(applying.count);
        if !applying.void {
            let items = Items::new(applying.data.clone()).map(|item| item.unwrap());
            let commands = items.map(|item| u64::from_be_bytes(item[..8].try_into().unwrap()));
            let before = self.commands.len();
            self.commands.extend(commands);
            assert_eq!(self.commands.len() - before, applying.count as usize);
            if self.strays {
                self.commands.pop();
            }
        }
        applying.through()
    }
}
