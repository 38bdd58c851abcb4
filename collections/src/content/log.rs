//! The replicated state of an event log.

use std::{any::type_name, marker::PhantomData};

use mosaik_driver::groups::{Here, Index, Upkeep};
use mosaik_proto::{
    collections::{
        Blob, Encoder, Expiry, State,
        log::{Command, Log},
        store::Kind,
    },
    internal::invariants::{Check, Invariants},
};

use super::{Content, RawChange, SessionNumber, leases::Leases};
use crate::{
    Value,
    types::{Parameter, Types},
    undecodable::{Entry, Undecodable},
};

/// The encoded entries of a log. Readers follow the entries themselves, so it records no changes.
pub(crate) struct LogContent<T> {
    pub(crate) log: Log,
    leases: Leases,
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

    fn empty(session: SessionNumber) -> Self {
        Self { log: Log::default(), leases: Leases::new(session), value: PhantomData }
    }

    fn apply(
        &mut self,
        command: Command,
        at: Index,
        _: impl FnMut(RawChange<Self>),
    ) -> Option<Option<u64>> {
        Some(self.log.apply(command, at, &mut self.leases.expiry))
    }

    fn highest_id(&self) -> u64 {
        self.log.last_offset()
    }

    fn set_id_floor(&mut self, floor: u64) {
        self.log.set_id_floor(floor);
    }

    fn state(&self) -> &Log {
        &self.log
    }

    fn with_state(&self, log: Log) -> Self {
        Self { log, leases: self.leases.restored(), value: PhantomData }
    }

    fn freeze(&self) -> Encoder {
        self.leases.on_snapshot();
        self.log.encoder()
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

    fn check_invariants(&self, check: &Check) {
        self.log.check_invariants(check);
        if let Some(leases) = self.log.leases() {
            self.leases.expiry.check_invariants(leases, check);
        }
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

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        let Some(leases) = self.log.leases() else { return Upkeep::default() };
        // Nobody renews an entry, so an outage does not postpone its removal.
        self.leases.upkeep_as(leases, here, |_| true, Command::Expire)
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        Some(&mut self.leases.expiry)
    }
}
