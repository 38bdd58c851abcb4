//! The replicated state of an event log.

use std::{any::type_name, marker::PhantomData, mem::replace};

use mosaik_driver::groups::{Here, Index, Upkeep};
use mosaik_proto::{
    collections::{
        Blob, Encoder, Expiry, State,
        log::{Command, Log},
        store::Kind,
    },
    internal::{
        abilities::GUARDED_WRITES,
        invariants::{Check, Invariants},
    },
};

use super::{Basis, Content, Prepared, RawChange, SessionNumber, leases::Leases};
use crate::{
    Value,
    key::Difference,
    types::{Parameter, Types},
    undecodable::{Entry, Undecodable},
};

/// LOG-11: the size from which a log without a limit causes a warning, however much room is left.
const WARN_BYTES: u64 = 256 << 20;
/// The size below which it causes none.
const WARN_LEAST_BYTES: u64 = 1 << 20;

/// The encoded entries of a log. Readers follow the entries themselves, so it records no changes.
pub(crate) struct LogContent<T> {
    pub(crate) log: Log,
    leases: Leases,
    /// The size of the log at this member's last warning.
    warned_bytes: u64,
    value: PhantomData<fn() -> T>,
}

impl<T> LogContent<T> {
    /// LOG-11: warns well before a log without a limit refuses appends, and again whenever it has doubled.
    fn warn_if_large(&mut self, here: &Here<'_>) {
        let bytes = self.log.entry_bytes();
        let has_limit = self.log.max_bytes() < u64::MAX || self.log.max_age_ms().is_some();
        if has_limit || bytes < WARN_LEAST_BYTES.max(2 * self.warned_bytes) {
            return;
        }
        if bytes >= WARN_BYTES.min(here.room_bytes() / 4) {
            self.warned_bytes = bytes;
            tracing::warn!(
                group = here.name(),
                bytes,
                "a log has no limit, so it grows until the memory or the disk refuses appends; call \
                 `set_max_age` or `set_max_bytes`, or `trim` what was processed"
            );
        }
    }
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
        Self {
            log: Log::default(),
            leases: Leases::new(session),
            warned_bytes: 0,
            value: PhantomData,
        }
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
        Self { log, leases: self.leases.restored(), ..*self }
    }

    fn freeze(&self) -> Encoder {
        self.leases.on_snapshot();
        self.log.encoder()
    }

    fn entry_count(&self) -> usize {
        self.log.len()
    }

    fn entries_in(command: &Command) -> usize {
        match command.inner() {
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

    fn prepares() -> bool {
        true
    }

    fn is_settled(&self) -> bool {
        self.log.exists()
    }

    /// LOG-11: any command may be the first, which decides whether the log has a limit.
    fn prepare<'a>(&self, command: &'a mut Command, basis: Basis) -> Prepared<Vec<Difference<'a>>> {
        if self.is_settled() {
            return Ok(Vec::new());
        }
        if basis.allows_gated(false)? {
            *command = Command::Create(Box::new(replace(command, Command::Open)));
        } else if *command == Command::Open {
            // Every version applies this, but it could undo a limit that was set a moment ago.
            *command = Command::SetMaxBytes(u64::MAX);
        } else if !matches!(command, Command::SetMaxBytes(_)) {
            tracing::warn!(
                "creating a log that removes its oldest entries beyond 256 MiB, because a member runs \
                 mosaik 0.2.0; `set_max_bytes(u64::MAX)` lifts that limit"
            );
        }
        Ok(Vec::new())
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        if self.log.is_gated() {
            here.require(GUARDED_WRITES);
        }
        self.warn_if_large(here);
        let Some(leases) = self.log.leases() else { return Upkeep::default() };
        // Nobody renews an entry, so an outage does not postpone its removal.
        self.leases.upkeep_as(leases, here, |_| true, Command::Expire)
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        Some(&mut self.leases.expiry)
    }
}
