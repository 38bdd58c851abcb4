//! Applies a client's request once, whichever nodes execute it (COL-43 to COL-45, ADR 0065).
//!
//! A reserved map of the store has a record for each id. Each command of an [`Attempt`] replaces the
//! record, on the condition that it is the one which the attempt last saw. So of two attempts, one
//! applies its command, and the other is *overtaken*, and begins again from the new record.

mod table;

use std::{
    cell::RefCell,
    fmt,
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
    vec::Vec,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use mosaik_driver::{
    groups::{Group, Index},
    internal::{AdminExt, GroupCalls, GroupExt, WriteOptions},
};
use mosaik_proto::{
    collections::{Blob, Table, table::v2::Condition},
    wire,
};
use serde::{Deserialize, Serialize};

use crate::{
    Error, Version, When,
    content::{SessionNumber, map::Entries},
    key::Raw,
    part_id::Part,
    store_binding::Binding,
    store_machine::{Command, StoreMachine},
};

thread_local! {
    /// The attempt that this thread is polling.
    static CURRENT: RefCell<Option<Attempt>> = const { RefCell::new(None) };
}

/// One node's execution of a request that has an id. It awaits its writes one at a time.
#[derive(Clone)]
pub struct Attempt(Arc<Shared>);

struct Shared {
    binding: Arc<Binding>,
    request: RequestId,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The encoded record, as this attempt last saw it.
    seen: Option<Blob>,
    /// The record in the command that is in flight.
    proposed: Option<Blob>,
    /// The command of an earlier attempt that takes the place of the next one.
    replay: Option<Index>,
    note: u64,
    is_overtaken: bool,
}

/// Identifies a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestId {
    /// A hash of the client's key.
    pub id: [u8; 16],
    /// A hash of the request.
    pub fingerprint: [u8; 16],
    /// For how long its client may repeat it by itself.
    pub remaining: Duration,
    /// True if nobody can repeat it after that.
    pub is_brief: bool,
}

/// What the attempts at a request have done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// Nothing that lasts.
    Open,
    /// A command was applied, with this [note](Attempt::note).
    Applied(u64),
    /// The request has ended with this response.
    Done(String),
}

#[derive(Serialize, Deserialize)]
struct Record {
    fingerprint: [u8; 16],
    /// Makes the record differ from that of every other command.
    writer: (SessionNumber, u64),
    progress: Progress,
}

/// Restores the attempt that was current before.
struct Entered(Option<Attempt>);

impl Attempt {
    /// Returns `None` unless these are the conditions of a collection in a store.
    #[must_use]
    pub fn new(when: &When, request: RequestId) -> Option<Self> {
        Some(Self(Arc::new(Shared { binding: when.binding()?, request, state: Mutex::default() })))
    }

    /// Returns the attempt that the caller [runs](Self::run) in.
    #[inline]
    #[must_use]
    pub fn current() -> Option<Self> {
        // A destructor may write while its thread ends.
        CURRENT.try_with(|current| current.borrow().clone()).ok()?
    }

    /// Begins from the record in the local replica. Returns its progress and its version, or `None` if it
    /// is that of another request.
    #[must_use]
    pub fn begin(&self) -> Option<(Progress, Version)> {
        let found = self.read(|table| table::find(table, &self.0.request));
        *self.state() = State { seen: found.clone().map(|(record, _)| record), ..State::default() };
        let Some((record, at)) = found else { return Some((Progress::Open, Version(Index::ZERO))) };
        let record: Record = wire::decode(&record).ok()?;
        (record.fingerprint == self.0.request.fingerprint).then_some((record.progress, Version(at)))
    }

    /// Evicts old records if that is due. Returns false if there is no room for this request.
    ///
    /// # Errors
    /// If the eviction fails. The request has changed nothing.
    pub async fn make_room(&self) -> Result<bool, Error<()>> {
        if self.has_record() {
            return Ok(true);
        }
        let now = self.group().admin().wall_time();
        match self.read(|table| table::eviction(table, now)) {
            Some(eviction) => self.execute(eviction).await.map(|()| true),
            None => Ok(!self.read(table::is_full)),
        }
    }

    /// Makes the next write return the result of the command with this version, and send nothing.
    pub fn replay(&self, version: Version) {
        self.state().replay = Some(version.0);
    }

    /// Runs `work`, and records its writes to the store.
    pub async fn run<T>(&self, mut work: BoxFuture<'_, T>) -> T {
        poll_fn(|cx| {
            let _entered = Entered(CURRENT.replace(Some(self.clone())));
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Sets a number that is recorded with the next write, for a result that its response lacks.
    pub fn note(&self, note: u64) {
        self.state().note = note;
    }

    /// Records the end of the attempt, which voids the commands of all others that are in flight. A large
    /// response is left out if there is no room for it.
    ///
    /// # Errors
    /// If the write fails, or the attempt is overtaken.
    pub async fn end(&self, progress: Progress) -> Result<(), Error<()>> {
        if let Progress::Done(response) = &progress
            && self.has_record()
            && !self.read(|table| table::has_room_for(table, response.len()))
        {
            return Ok(());
        }
        let mut command =
            Command::Transact { when: Vec::new(), then: Vec::new(), or_else: Vec::new() };
        self.add_record(&mut command, progress);
        self.execute(command).await?;
        self.on_applied()
    }

    /// Returns true if the request has a record.
    #[must_use]
    pub fn has_record(&self) -> bool {
        self.state().seen.is_some()
    }

    /// Returns true if the next write is [replayed](Self::replay).
    #[must_use]
    pub fn is_replaying(&self) -> bool {
        self.state().replay.is_some()
    }

    /// Returns true if another attempt has changed the record, so that this one has to begin again.
    #[must_use]
    pub fn is_overtaken(&self) -> bool {
        self.state().is_overtaken
    }

    /// Returns the current attempt, if it writes to this store.
    #[inline]
    pub(crate) fn of(store: &Group<StoreMachine>) -> Option<Self> {
        Self::current().filter(|attempt| attempt.group().id() == store.id())
    }

    /// Returns the version and the response that take the place of the next write, if it is replayed.
    pub(crate) fn take_replay(&self) -> Option<(Version, Option<Bytes>)> {
        let at = self.state().replay.take()?;
        Some((Version(at), self.group().read(|machine| machine.responses.get(at))))
    }

    /// Makes a command replace the record. Call [`on_applied`](Self::on_applied) when it has ended.
    pub(crate) fn record(&self, command: &mut Command) {
        let note = self.state().note;
        self.add_record(command, Progress::Applied(note));
    }

    /// Fails if the attempt was overtaken. The response to its command then means nothing.
    pub(crate) fn on_applied(&self) -> Result<(), Error<()>> {
        let record =
            self.read(|table| table::find(table, &self.0.request)).map(|(record, _)| record);
        let mut state = self.state();
        // A command that the store has refused leaves the record as it was.
        if record != state.proposed && record != state.seen {
            state.is_overtaken = true;
            return Err(Error::Unknown(()));
        }
        state.seen = record;
        Ok(())
    }

    fn add_record(&self, command: &mut Command, progress: Progress) {
        match command {
            Command::Since(_, command) => self.add_record(command, progress),
            Command::Write(part, write) => {
                *command = Command::answering(vec![(*part, std::mem::take(write))]);
                self.add_record(command, progress);
            }
            Command::Transact { when, then, .. } => {
                let (condition, step) = self.replacement(progress);
                when.push((Part::REQUESTS, condition));
                // Declarations come first, and the response is that of the last step.
                let declarations =
                    then.iter().take_while(|(part, _)| *part == Part::CATALOG).count();
                then.insert(declarations, (Part::REQUESTS, step));
            }
            _ => debug_assert!(false, "collections send only writes and transactions"),
        }
    }

    /// Returns the condition that the record is unchanged, and the step that replaces it.
    fn replacement(&self, progress: Progress) -> (Condition, Bytes) {
        let request = &self.0.request;
        let admin = self.group().admin();
        let writer = (self.group().read(StoreMachine::session), admin.next_serial());
        let record = Record { fingerprint: request.fingerprint, writer, progress };
        let record = Blob::from(wire::encode(&record));
        let mut state = self.state();
        state.proposed = Some(record.clone());
        table::replacement(request, state.seen.clone(), record, admin.wall_time())
    }

    async fn execute(&self, command: Command) -> Result<(), Error<()>> {
        let command = command.since(self.0.binding.last_deletion());
        let group = self.group();
        let sent = group.call_with(&group.scope().detached(), command, WriteOptions::default());
        StoreMachine::check_response(&sent.await.map_err(Error::of_call)?.1)
    }

    fn read<R>(&self, f: impl FnOnce(&Table) -> R) -> R {
        self.group().read(|machine| {
            machine.read::<Entries<Raw, Raw>, R>(&Part::REQUESTS, |it| f(&it.content().table))
        })
    }

    fn group(&self) -> &Group<StoreMachine> {
        &self.0.binding.group
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Submits a write that only prepares for the current request, and can be repeated.
pub(crate) fn unrecorded<T>(submit: impl FnOnce() -> T) -> T {
    let _entered = Entered(CURRENT.take());
    submit()
}

impl fmt::Debug for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Attempt").field(&self.0.request).finish()
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        drop(CURRENT.replace(self.0.take()));
    }
}
