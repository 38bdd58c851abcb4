//! Log storage for openraft. Entries are read from memory. If a directory is given, `raft-log` also
//! writes and syncs them. Votes stay in memory, because members never restart in this benchmark.

use std::{
    fs, io,
    ops::RangeBounds,
    path::PathBuf,
    sync::{Arc, RwLock},
};

use openraft::{
    Entry, LogId, LogState, RaftLogReader, StorageError, Vote,
    storage::{LogFlushed, RaftLogStorage},
};
use raft_log::{RaftLog, api::raft_log_writer::RaftLogWriter as _};

use super::Types;

pub(super) type Stored<T> = Result<T, StorageError<u64>>;

#[derive(Default)]
pub(super) struct Log {
    /// All entries, indexed by log index.
    entries: Arc<RwLock<Vec<Entry<Types>>>>,
    vote: Option<Vote<u64>>,
    disk: Option<RaftLog<Records>>,
}

impl Log {
    pub(super) fn open(directory: Option<PathBuf>) -> io::Result<Self> {
        let Some(directory) = directory else { return Ok(Self::default()) };
        fs::create_dir_all(&directory)?;
        let mut config = raft_log::Config::new(directory.display());
        // openraft appends nothing until a flush completes, so waiting cannot grow a batch.
        config.wal.flush_batch_wait = Some(std::time::Duration::ZERO);
        Ok(Self { disk: Some(RaftLog::open(Arc::new(config))?), ..Self::default() })
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> Stored<Vec<Entry<Types>>> {
        let [start, end] =
            [range.start_bound(), range.end_bound()].map(|bound| bound.map(|at| *at as usize));
        Ok(self
            .entries
            .read()
            .expect("not poisoned")
            .get((start, end))
            .unwrap_or_default()
            .to_vec())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let last_log_id =
            self.entries.read().expect("not poisoned").last().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        Self { entries: Arc::clone(&self.entries), ..Self::default() }
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        self.vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(self.vote)
    }

    async fn append<I: IntoIterator<Item = Entry<Types>>>(
        &mut self,
        new: I,
        flushed: LogFlushed<Types>,
    ) -> Stored<()> {
        let mut entries = self.entries.write().expect("not poisoned");
        let first = entries.len();
        entries.extend(new);
        let Some(disk) = &mut self.disk else {
            flushed.log_io_completed(Ok(()));
            return Ok(());
        };
        let records = entries[first..].iter().map(|Entry { log_id, payload }| {
            (
                (log_id.leader_id.term, log_id.index),
                postcard::to_vec(payload).expect("the payload encodes"),
            )
        });
        disk.append(records).expect("disk I/O succeeds");
        disk.flush(true, Some(Flushed(flushed))).expect("disk I/O succeeds");
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Stored<()> {
        self.entries.write().expect("not poisoned").truncate(from.index as usize);
        if let Some(disk) = &mut self.disk {
            disk.truncate(from.index).expect("disk I/O succeeds");
        }
        Ok(())
    }

    async fn purge(&mut self, _: LogId<u64>) -> Stored<()> {
        unreachable!("nothing is purged without a snapshot")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records;

impl raft_log::Types for Records {
    type LogId = (u64, u64);
    type LogPayload = Vec<u8>;
    type Vote = (u64, u64);
    type UserData = String;
    type Callback = Flushed;

    fn log_index((_, index): &(u64, u64)) -> u64 {
        *index
    }

    fn payload_size(payload: &Vec<u8>) -> u64 {
        payload.len() as u64
    }
}

struct Flushed(LogFlushed<Types>);

impl raft_log::Callback for Flushed {
    fn send(self, result: io::Result<()>) {
        self.0.log_io_completed(result);
    }
}
