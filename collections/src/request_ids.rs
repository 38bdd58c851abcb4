//! Applies a client's request once, whichever nodes execute it (COL-43 to COL-45, ADR 0065).
//!
//! A reserved map of the store has a record for each id. Each command of an [`Attempt`] replaces the
//! record, on the condition that it is the one which the attempt last saw. So of two attempts, one
//! applies its command, and the other is *overtaken*, and begins again from the new record.

pub(crate) mod forgetting;
pub(crate) mod table;

use std::{
    cell::RefCell,
    future::poll_fn,
    mem::DropGuard,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
    vec::Vec,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use mosaik_driver::{
    Datum,
    groups::{Group, Index},
    internal::{WriteOptions, lock},
};
use mosaik_proto::{
    collections::{Blob, Exchanged, Table, store::Part, table::Condition},
    wire,
};
use serde::{Deserialize, Serialize};

use crate::{
    Error, Version, When,
    content::SessionNumber,
    store_binding::Binding,
    store_machine::{Command, StoreMachine},
};

thread_local! {
    /// The attempt that this thread is polling.
    static CURRENT: RefCell<Option<Attempt>> = const { RefCell::new(None) };
}

/// One node's execution of a request that has an id. It awaits its writes one at a time.
#[derive(Clone, derive_more::Debug)]
#[debug("Attempt({:?})", _0.request)]
pub struct Attempt(Arc<Shared>);

struct Shared {
    binding: Arc<Binding>,
    request: RequestId,
    /// False if its commands only require that there is no record.
    is_recorded: bool,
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
    /// Another id of the request, whose first record overtakes this attempt.
    alias: Option<RequestId>,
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
    /// For how long its record is kept after that.
    pub retention: Retention,
}

/// When a record is evicted from a map that has few of its kind. The number is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// After its deadline.
    Brief = 1,
    /// Never. Otherwise it is kept for ten minutes after its deadline, whatever their number.
    Lasting = 2,
    /// An hour after its deadline.
    Hour = 3,
}

/// The last command that an earlier attempt has applied.
#[derive(Clone, Copy, Debug)]
pub struct Applied {
    /// Its version.
    pub version: Version,
    /// Its [note](Attempt::note).
    pub note: u64,
    /// Whether its own condition held, if it had one and this member has its response.
    pub matched: Option<bool>,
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
    /// The request has ended, and its response is not stored.
    Forgotten,
}

#[derive(Serialize, Deserialize)]
struct Record {
    fingerprint: [u8; 16],
    /// Makes the record differ from that of every other command.
    writer: (SessionNumber, u64),
    /// The collection that a response is from, and the store's last deletion before it.
    source: Option<(Part, Index)>,
    progress: Progress,
}

impl Attempt {
    /// Returns `None` unless these are the conditions of a collection in a store.
    #[must_use]
    pub fn new(when: &When, request: RequestId) -> Option<Self> {
        Self::of_collection(when, request, true)
    }

    /// Like [`new`](Self::new), for a request that records nothing, and can only be [run](Self::run). Its
    /// commands are void once the id has a record, and their responses then mean nothing.
    #[must_use]
    pub fn revocable(when: &When, request: RequestId) -> Option<Self> {
        Self::of_collection(when, request, false)
    }

    fn of_collection(when: &When, request: RequestId, is_recorded: bool) -> Option<Self> {
        let binding = when.binding()?;
        Some(Self(Arc::new(Shared { binding, request, is_recorded, state: Mutex::default() })))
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
        let is_deleted = self.group().read(|machine| {
            let (part, since) = record.source.unwrap_or_else(|| (self.0.binding.part(machine), at));
            machine.deleted_after(part, since).is_some()
        });
        let is_forgotten = is_deleted && record.progress != Progress::Open;
        let progress = if is_forgotten { Progress::Forgotten } else { record.progress };
        (record.fingerprint == self.0.request.fingerprint).then_some((progress, Version(at)))
    }

    /// Returns the id under which the request is recorded.
    #[must_use]
    pub fn id(&self) -> [u8; 16] {
        self.0.request.id
    }

    /// Lets an attempt at the same request under another id overtake this one, so that only one of them
    /// takes effect. Both must have [begun](Self::begin).
    pub fn yield_to(&self, other: &Self) {
        if !self.has_record() && !other.has_record() {
            self.state().alias = Some(other.0.request);
        }
    }

    fn has_alias_record(&self) -> bool {
        let alias = self.state().alias;
        alias.is_some_and(|alias| self.read(|table| table::find(table, &alias)).is_some())
    }

    /// Reads the record again, and returns whether the attempt [is overtaken](Self::is_overtaken).
    #[must_use]
    pub fn refresh(&self) -> bool {
        let found = self.read(|table| table::find(table, &self.0.request));
        let has_alias_record = self.has_alias_record();
        let mut state = self.state();
        state.is_overtaken |= has_alias_record;
        state.is_overtaken |= found.is_some_and(|(record, _)| Some(record) != state.seen);
        state.is_overtaken
    }

    /// Evicts old records if that is due. Returns false if there are too many random ids for this request.
    ///
    /// # Errors
    /// If the eviction fails. The request has changed nothing.
    pub async fn make_room(&self, free_bytes: u64) -> Result<bool, Error<()>> {
        if self.has_record() {
            return Ok(true);
        }
        let (now, is_short) = (self.group().member().wall_time(), !self.fits(free_bytes, true));
        let is_full = self.0.request.retention != Retention::Lasting && self.read(table::is_full);
        match self.read(|table| table::eviction(table, now, is_short)) {
            Some(eviction) => execute(self.group(), eviction).await.map(|()| true),
            None => Ok(!is_full),
        }
    }

    /// JSON-43: returns false if the record of a key would enlarge the map beyond what this free memory
    /// and the other members allow. A request that `stores` no data has a reserve.
    #[must_use]
    pub fn fits(&self, free_bytes: u64, stores: bool) -> bool {
        if self.0.request.retention != Retention::Lasting || self.has_record() {
            return true;
        }
        let room_bytes = self.group().member().room_bytes();
        self.read(|table| table::may_add_key(table, free_bytes, room_bytes, stores))
    }

    /// Makes the next write return the result of the command with this version, and send nothing.
    pub fn replay(&self, version: Version, note: u64) {
        let mut state = self.state();
        state.replay = Some(version.0);
        state.note = note;
    }

    /// Takes the command to [replay](Self::replay), for a request that would not make the same write again.
    #[must_use]
    pub fn take_applied(&self) -> Option<Applied> {
        let (version, response) = self.take_replay()?;
        let exchanged = response.and_then(|response| Exchanged::decode(&response).ok());
        if exchanged == Some(Exchanged::Undecided) {
            return None;
        }
        let matched = exchanged.map(|exchanged| exchanged == Exchanged::Yes);
        Some(Applied { version, note: self.state().note, matched })
    }

    /// Runs `work`, and records its writes to the store.
    pub async fn run<T>(&self, mut work: BoxFuture<'_, T>) -> T {
        poll_fn(|cx| {
            let _restore = DropGuard::new(CURRENT.replace(Some(self.clone())), restore);
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Sets a number that is recorded with the next write, for a result that its response lacks.
    pub fn note(&self, note: u64) {
        self.state().note = note;
    }

    /// Records the end of the attempt, which voids the commands of all others that are in flight. A large
    /// response displaces the oldest such ones, and more of them if the node has few `free_bytes` of memory.
    ///
    /// # Errors
    /// If the write fails, or the attempt is overtaken.
    pub async fn end(&self, progress: Progress, free_bytes: u64) -> Result<(), Error<()>> {
        if let Progress::Done(response) = &progress {
            if self.has_record() && response.len() as u64 > forgetting::TABLE_BYTES {
                return Ok(());
            }
            forgetting::make_room(self.group(), response.len(), free_bytes).await?;
        }
        let mut command =
            Command::Transact { when: Vec::new(), then: Vec::new(), or_else: Vec::new() };
        self.add_record(&mut command, progress);
        execute(self.group(), command).await?;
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
        if !self.0.is_recorded {
            return Ok(());
        }
        let record =
            self.read(|table| table::find(table, &self.0.request)).map(|(record, _)| record);
        let has_alias_record = self.has_alias_record();
        let mut state = self.state();
        // A command that the store has refused leaves the record as it was.
        if record != state.proposed && (record != state.seen || has_alias_record) {
            state.is_overtaken = true;
            return Err(Error::Unknown(()));
        }
        state.alias.take_if(|_| record.is_some());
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
            Command::Transact { when, .. } if !self.0.is_recorded => {
                when.push((Part::REQUESTS, table::absence(&self.0.request)));
            }
            Command::Transact { when, then, .. } => {
                let (condition, step) = self.replacement(progress);
                when.push((Part::REQUESTS, condition));
                when.extend(self.state().alias.map(|it| (Part::REQUESTS, table::absence(&it))));
                // Declarations come first, and the response is that of the last step.
                let declarations =
                    then.iter().take_while(|(part, _)| *part == Part::CATALOG).count();
                then.insert(declarations, (Part::REQUESTS, step));
            }
            _ => debug_assert!(false, "collections send only writes and transactions"),
        }
    }

    /// Returns the condition that the record is unchanged, and the step that replaces it.
    fn replacement(&self, mut progress: Progress) -> (Condition, Bytes) {
        let request = &self.0.request;
        let member = self.group().member();
        let writer = (self.group().read(StoreMachine::session), member.next_serial());
        let mut source = None;
        if matches!(progress, Progress::Done(_)) {
            let binding = &self.0.binding;
            let since = binding.last_deletion();
            source = Some((self.group().read(|machine| binding.part(machine)), since));
            if binding.generation.deleted().is_some() {
                progress = Progress::Forgotten;
            }
        }
        let record = Record { fingerprint: request.fingerprint, writer, source, progress };
        let record = Blob::from(wire::encode(&record));
        let mut state = self.state();
        state.proposed = Some(record.clone());
        table::replacement(request, state.seen.clone(), record, member.wall_time())
    }

    fn read<R>(&self, f: impl FnOnce(&Table) -> R) -> R {
        read(self.group(), f)
    }

    fn group(&self) -> &Group<StoreMachine> {
        &self.0.binding.group
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0.state)
    }
}

/// Submits a write that only prepares for the current request, and can be repeated.
pub(crate) fn unrecorded<T>(submit: impl FnOnce() -> T) -> T {
    let _restore = DropGuard::new(CURRENT.take(), restore);
    submit()
}

fn restore(before: Option<Attempt>) {
    drop(CURRENT.replace(before));
}

async fn execute(store: &Group<StoreMachine>, command: Command) -> Result<(), Error<()>> {
    let command = command.since(store.read(|machine| machine.handles().last_deletion()));
    let sent = store.call_with(&store.scope().detached(), command, WriteOptions::default());
    StoreMachine::check_response(&sent.await.map_err(Error::of_call)?.1)
}

fn read<R>(store: &Group<StoreMachine>, f: impl FnOnce(&Table) -> R) -> R {
    store.read(|machine| machine.table(&Part::REQUESTS, f))
}
