//! State machines, commands and stores that fail on purpose.

#![allow(dead_code, reason = "each test binary uses only some of these items")]

use std::{
    convert::Infallible,
    io,
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use mosaik::{
    driver::storage::StoreError,
    groups::{ApplyContext, Command, LogStore, StateMachine},
    proto::limits,
    *,
};
use mosaik_fixtures::hooked_store::{Call, HookedStore};

use crate::common::{CodecError, counter::machine};

/// A counter that can be configured to panic on one command or on queries.
#[derive(Clone, Debug, Default)]
pub(crate) struct PanickingCounter {
    pub(crate) value: i64,
    pub(crate) panics: bool,
    pub(crate) queries: bool,
}

impl PanickingCounter {
    pub(crate) const PANIC_COMMAND: i64 = 13;
}

impl StateMachine for PanickingCounter {
    type Command = i64;
    type QueryResult = i64;
    machine!(LogReplaySync, "fragile");

    fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
        assert!(!(self.panics && by == Self::PANIC_COMMAND), "injected panic in a command");
        self.value += by;
    }

    fn query(&self, (): ()) -> i64 {
        assert!(!self.queries, "injected panic in a query");
        self.value
    }
}

/// A command that a [`Tally`] counts.
pub(crate) trait Counted: Command {
    /// Applies the command, and returns what it adds to the total.
    fn apply(self) -> u64 {
        1
    }
}

/// A state machine that adds up the commands that it applies.
pub(crate) struct Tally<C>(u64, PhantomData<C>);

impl<C> Default for Tally<C> {
    fn default() -> Self {
        Self(0, PhantomData)
    }
}

impl<C: Counted> StateMachine for Tally<C> {
    type Command = C;
    type QueryResult = u64;
    machine!(LogReplaySync, "tally");

    fn apply(&mut self, command: C, _: &dyn ApplyContext) {
        self.0 += command.apply();
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

/// A state machine that counts its commands, and is slow to apply them until it is released.
#[derive(Default)]
pub(crate) struct Slow {
    applied: u32,
    released: AtomicBool,
}

impl Slow {
    pub(crate) fn release(&self) {
        self.released.store(true, Ordering::Relaxed);
    }
}

impl StateMachine for Slow {
    type Command = ();
    type QueryResult = u32;
    machine!(LogReplaySync, "slow");

    fn apply(&mut self, (): (), _: &dyn ApplyContext) {
        self.applied += 1;
        if !self.released.load(Ordering::Relaxed) {
            // Each command takes longer, so that a batch outlasts any pause of the test's thread.
            thread::sleep(2 * limits::APPLY_SLICE * self.applied);
        }
    }

    fn query(&self, (): ()) -> u32 {
        self.applied
    }
}

/// A command type in two versions, of which the older does not know all commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionedCommand<const OLD: bool>(pub(crate) u8);

impl<const OLD: bool> VersionedCommand<OLD> {
    pub(crate) const NEW: u8 = 200;
}

impl<const OLD: bool> Datum for VersionedCommand<OLD> {
    type EncodeError = Infallible;
    type DecodeError = CodecError;

    fn encode(&self) -> Result<Bytes, Infallible> {
        Ok(Bytes::copy_from_slice(&[self.0]))
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        match bytes {
            [letter] if !OLD || *letter != Self::NEW => Ok(Self(*letter)),
            _ => Err(CodecError),
        }
    }
}

impl<const OLD: bool> Counted for VersionedCommand<OLD> {}

/// A command with variants that fail to encode or decode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultyCommand {
    Valid,
    /// Encodes to bytes that cannot be decoded.
    Undecodable,
    /// Fails to encode.
    Unencodable,
}

impl Datum for FaultyCommand {
    type EncodeError = CodecError;
    type DecodeError = CodecError;

    fn encode(&self) -> Result<Bytes, CodecError> {
        match self {
            Self::Valid => Ok(Bytes::from_static(b"right")),
            Self::Undecodable => Ok(Bytes::from_static(b"wrogn")),
            Self::Unencodable => Err(CodecError),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        if bytes == b"right" { Ok(Self::Valid) } else { Err(CodecError) }
    }
}

impl Counted for FaultyCommand {}

/// A command of raw bytes, which are encoded unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blob(pub(crate) Bytes);

impl Datum for Blob {
    type EncodeError = Infallible;
    type DecodeError = Infallible;

    fn encode(&self) -> Result<Bytes, Infallible> {
        Ok(self.0.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Infallible> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }
}

/// A blob adds its size to the total.
impl Counted for Blob {
    fn apply(self) -> u64 {
        self.0.len() as u64
    }
}

/// Switches for stores whose disk is full, or that cannot be opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskFaults {
    all: Arc<AtomicBool>,
    /// Set while snapshot writes fail.
    snapshots: Arc<AtomicBool>,
    /// Set while the store cannot be opened.
    closed: Arc<AtomicBool>,
}

impl DiskFaults {
    pub(crate) fn fill_up(&self) {
        self.all.store(true, Ordering::Relaxed);
    }

    pub(crate) fn make_room(&self) {
        self.all.store(false, Ordering::Relaxed);
    }

    /// Sets whether snapshot writes fail.
    pub(crate) fn refuse_snapshots(&self, refuse: bool) {
        self.snapshots.store(refuse, Ordering::Relaxed);
    }

    /// Sets whether opening the store fails.
    pub(crate) fn refuse_loads(&self, refuse: bool) {
        self.closed.store(refuse, Ordering::Relaxed);
    }

    pub(crate) fn store(&self) -> impl LogStore + use<> {
        let full = self.clone();
        HookedStore::new(move |call| match call {
            Call::Write | Call::Wipe => Self::fail_if(&full.all),
            Call::SnapshotChunk => Self::fail_if(&full.snapshots),
            Call::Load => Self::fail_if(&full.closed),
            Call::Sync | Call::BeginSnapshot | Call::Settle => Ok(()),
        })
    }

    fn fail_if(full: &AtomicBool) -> Result<(), StoreError> {
        if !full.load(Ordering::Relaxed) {
            return Ok(());
        }
        let error = Arc::new(io::Error::from(io::ErrorKind::StorageFull));
        Err(StoreError::Full { doing: "writing", error })
    }
}
