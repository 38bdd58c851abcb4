//! The replicated state of a counter.

use mosaik_driver::groups::{Here, Index, Upkeep};
use mosaik_proto::{
    collections::{
        Change, Decoder, Encoder, Growth, NetChange, RestoreError, State, queue::Refusal,
        store::Kind,
    },
    internal::abilities::GUARDED_WRITES,
};
use serde::{Deserialize, Serialize};

use super::{Basis, Content, Prepared, RawChange, SessionNumber};
use crate::{Undecodable, key::Difference, refusal, types::Types};

/// COL-59: an addition is checked if it is this large, or the value is beyond [`LARGE_VALUE`]. It takes
/// millions of the others to get from there to a bound, far more than can be in flight.
const LARGE_DELTA: u64 = 1 << 40;
const LARGE_VALUE: u64 = 1 << 62;
/// Added to a number whose flag is set.
const FLAG: i128 = 1 << 65;

/// A number that is encoded as an `i64` is, unless its flag is set.
///
/// The flag of a command makes the counter *strict*, so that it refuses an overflow from then on
/// instead of saturating. That of the state says that it is strict, and that of a response that it has refused.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(into = "i128", try_from = "i128")]
pub(crate) struct Flagged {
    pub(crate) value: i64,
    pub(crate) flag: bool,
}

impl Flagged {
    pub(crate) const fn plain(value: i64) -> Self {
        Self { value, flag: false }
    }

    /// Returns the state after a command.
    fn plus(self, command: &Self) -> Result<Self, Refusal> {
        let flag = self.flag || command.flag;
        if flag && self.value.checked_add(command.value).is_none() {
            return Err(Refusal::Overflow);
        }
        Ok(Self { value: self.value.saturating_add(command.value), flag })
    }
}

impl From<Flagged> for i128 {
    fn from(number: Flagged) -> Self {
        Self::from(number.value) + Self::from(number.flag) * FLAG
    }
}

impl TryFrom<i128> for Flagged {
    type Error = std::num::TryFromIntError;

    fn try_from(number: i128) -> Result<Self, Self::Error> {
        let flag = number > i64::MAX.into();
        Ok(Self { value: (number - i128::from(flag) * FLAG).try_into()?, flag })
    }
}

/// The current value of a counter.
#[derive(Clone, Debug)]
pub(crate) struct CounterContent(Flagged);

impl CounterContent {
    pub(crate) const fn value(&self) -> i64 {
        self.0.value
    }
}

impl Content for CounterContent {
    type Command = Flagged;
    type Answer = Flagged;
    type At = ();
    type Key = ();
    type Raw = i64;
    type Value = i64;
    type State = Self;

    const KIND: Kind = Kind::Sum;

    fn types() -> Types {
        Types::new(&Self::type_name(), "mosaik.collections.counter", [])
    }

    fn type_name() -> String {
        "Counter".into()
    }

    fn empty(_: SessionNumber) -> Self {
        Self(Flagged::plain(0))
    }

    fn admits(&self, commands: &[Flagged]) -> Result<(), Refusal> {
        commands.iter().try_fold(self.0, Flagged::plus).map(drop)
    }

    fn refuse(&mut self, _: Refusal) -> Option<Flagged> {
        self.0.flag = true;
        Some(self.0)
    }

    fn may_refuse(_: &Flagged) -> bool {
        true
    }

    fn is_refusal(answer: &Flagged) -> bool {
        answer.flag
    }

    fn apply(
        &mut self,
        command: Flagged,
        _: Index,
        mut on_change: impl FnMut(RawChange<Self>),
    ) -> Option<Flagged> {
        let before = self.value();
        self.0 = self.0.plus(&command).ok()?;
        let after = self.value();
        if before != after {
            on_change(Change { at: (), before: Some(before), after: Some(after), ended: false });
        }
        Some(Flagged::plain(after))
    }

    fn prepares() -> bool {
        true
    }

    fn prepare<'a>(&self, command: &'a mut Flagged, basis: Basis) -> Prepared<Vec<Difference<'a>>> {
        if command.value.unsigned_abs() >= LARGE_DELTA || self.value().unsigned_abs() >= LARGE_VALUE
        {
            command.flag = basis.allows_gated(self.0.flag)?;
            if !command.flag && self.value().checked_add(command.value).is_none() {
                return Err(refusal::Refusal::Overflow);
            }
        }
        Ok(Vec::new())
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Flagged> {
        if self.0.flag {
            here.require(GUARDED_WRITES);
        }
        Upkeep::default()
    }

    fn state(&self) -> &Self {
        self
    }

    fn with_state(&self, state: Self) -> Self {
        state
    }

    fn entries(&self) -> impl Iterator<Item = ((), i64)> + Send + use<> {
        std::iter::once(((), self.value()))
    }

    fn decode((): &(), value: &i64) -> Result<((), i64), Undecodable> {
        Ok(((), *value))
    }

    fn size(_: &i64) -> usize {
        0
    }
}

impl Growth for CounterContent {
    type Command = Flagged;

    fn adds_data(_: &Flagged) -> bool {
        true
    }

    fn growth(&self, _: Vec<Flagged>) -> NetChange {
        NetChange::default()
    }
}

impl State for CounterContent {
    fn bytes(&self) -> u64 {
        size_of::<i64>() as u64
    }

    fn digest(&self) -> u64 {
        let digest = self.value().cast_unsigned();
        // A store drops a collection whose digest is zero.
        if self.0.flag { (!digest).max(1) } else { digest }
    }

    fn encoder(&self) -> Encoder {
        Encoder::of(self.0)
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        Ok(Self(from.decode_last()?))
    }
}
