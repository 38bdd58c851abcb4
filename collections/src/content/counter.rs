//! The replicated state of a counter.

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{Change, RestoreError},
    wire,
};

use super::{Content, Kind, RawChange, SessionNumber};
use crate::{Undecodable, types::Types};

/// The current value of a counter.
#[derive(Debug)]
pub(crate) struct CounterContent(pub(crate) i64);

impl Content for CounterContent {
    type Command = i64;
    type Answer = i64;
    type At = ();
    type Key = ();
    type Raw = i64;
    type Value = i64;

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

    fn freeze(&self) -> impl FnOnce(&mut Vec<u8>) + Send + 'static {
        let value = self.0;
        move |into| wire::encode_into(&value, into)
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, RestoreError> {
        Ok(Self(wire::decode(bytes)?))
    }

    fn digest(&self) -> u64 {
        self.0.cast_unsigned()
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
