//! The replicated state of a counter.

use mosaik_driver::groups::Index;
use mosaik_proto::collections::{
    Change, Decoder, Encoder, Growth, RestoreError, State, store::Kind,
};

use super::{Content, RawChange, SessionNumber};
use crate::{Undecodable, types::Types};

/// The current value of a counter.
#[derive(Clone, Debug)]
pub(crate) struct CounterContent(pub(crate) i64);

impl Content for CounterContent {
    type Command = i64;
    type Answer = i64;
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
        Self(0)
    }

    fn apply(
        &mut self,
        by: i64,
        _: Index,
        mut on_change: impl FnMut(RawChange<Self>),
    ) -> Option<i64> {
        let before = self.0;
        self.0 = before.saturating_add(by);
        if before != self.0 {
            on_change(Change { at: (), before: Some(before), after: Some(self.0), ended: false });
        }
        Some(self.0)
    }

    fn state(&self) -> &Self {
        self
    }

    fn with_state(&self, state: Self) -> Self {
        state
    }

    fn entries(&self) -> impl Iterator<Item = ((), i64)> + Send + use<> {
        std::iter::once(((), self.0))
    }

    fn decode((): &(), value: &i64) -> Result<((), i64), Undecodable> {
        Ok(((), *value))
    }

    fn size(_: &i64) -> usize {
        0
    }
}

impl Growth for CounterContent {
    type Command = i64;

    fn adds_data(_: &i64) -> bool {
        true
    }

    fn growth(&self, _: Vec<i64>) -> i64 {
        0
    }
}

impl State for CounterContent {
    fn bytes(&self) -> u64 {
        size_of::<i64>() as u64
    }

    fn digest(&self) -> u64 {
        self.0.cast_unsigned()
    }

    fn encoder(&self) -> Encoder {
        Encoder::of(self.0)
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        Ok(Self(from.decode_last()?))
    }
}
