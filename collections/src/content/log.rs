//! The replicated state of an event log.

use std::{any::type_name, marker::PhantomData};

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{
        Blob, Decoder, Encoder, Growth, RestoreError,
        log::{Command, Log},
    },
    internal::invariants::{Check, Invariants},
};

use super::{Content, Kind, RawChange, SessionNumber};
use crate::{
    Value,
    types::{Parameter, Types},
    undecodable::{Entry, Undecodable},
};

/// The encoded entries of a log. Readers follow the entries themselves, so it records no changes.
#[derive(Debug)]
pub(crate) struct LogContent<T> {
    pub(crate) log: Log,
    /// The lowest offset for the next command. Not part of the state: the store sets it.
    floor: Index,
    value: PhantomData<fn() -> T>,
}

impl<T: Value> Content for LogContent<T> {
    type Command = Command;
    type Answer = Option<u64>;
    type At = u64;
    type Key = u64;
    type Raw = Blob;
    type Value = T;
    type State = Log;

    const KIND: Kind = Kind::Log;
    const OPEN: Option<fn(&str) -> Self::Command> = Some(|_| Self::Command::Open);

    fn types() -> Types {
        Types::new(&Self::type_name(), "mosaik.collections.log", [Parameter::of::<T>("value")])
    }

    fn type_name() -> String {
        format!("Log<{}>", type_name::<T>())
    }

    fn empty(_: SessionNumber) -> Self {
        Self { log: Log::default(), floor: Index::ZERO, value: PhantomData }
    }

    fn apply(
        &mut self,
        command: Command,
        at: Index,
        _: impl FnMut(RawChange<Self>),
    ) -> Option<Option<u64>> {
        Some(self.log.apply(command, at.max(self.floor)))
    }

    fn highest_id(&self) -> u64 {
        self.log.last_offset()
    }

    fn set_id_floor(&mut self, floor: u64) {
        self.floor = Index(floor);
    }

    fn state(&self) -> Log {
        self.log.clone()
    }

    fn with_state(&self, log: Log) -> Self {
        Self { log, floor: Index::ZERO, value: PhantomData }
    }

    fn freeze(&self) -> Encoder {
        self.state().into_encoder()
    }

    fn restore(&self, from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        Ok(self.with_state(Log::decode(from)?))
    }

    fn bytes(&self) -> u64 {
        self.log.snapshot_bytes()
    }

    fn entry_count(&self) -> usize {
        self.log.len()
    }

    fn entries_in(command: &Command) -> usize {
        match command {
            Command::Append(values) => values.len(),
            _ => 1,
        }
    }

    fn adds_data(command: &Command) -> bool {
        Log::adds_data(command)
    }

    fn growth(&self, commands: Vec<Command>) -> i64 {
        self.log.growth(commands)
    }

    fn check_invariants(&self, check: &Check) {
        self.log.check_invariants(check);
    }

    fn digest(&self) -> u64 {
        self.log.digest()
    }

    fn entries(&self) -> impl Iterator<Item = (u64, Blob)> + Send + use<T> {
        std::iter::empty()
    }

    fn decode(offset: &u64, value: &Blob) -> Result<(u64, T), Undecodable> {
        Ok((*offset, Entry::of(value).value()?))
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }
}
