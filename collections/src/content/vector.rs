//! The replicated state of a vector.

use std::{any::type_name, collections::VecDeque, marker::PhantomData};

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{
        Blob, Sequence,
        sequence::{Came, Command},
        store::Kind,
    },
    internal::invariants::{Check, Invariants},
};

use super::{Content, RawChange, SessionNumber};
use crate::{
    Value,
    types::{Parameter, Types},
    undecodable::{Entry, Undecodable},
};

/// The encoded values of a vector.
#[derive(Debug)]
pub(crate) struct VecContent<T> {
    pub(crate) values: Sequence,
    value: PhantomData<fn() -> T>,
}

impl<T: Value> Content for VecContent<T> {
    type Command = Command;
    type Answer = Came;
    type At = u64;
    type Key = u64;
    type Raw = Blob;
    type Value = T;
    type State = Sequence;

    const KIND: Kind = Kind::Row;

    fn types() -> Types {
        Types::new(&Self::type_name(), "mosaik.collections.vec", [Parameter::of::<T>("value")])
    }

    fn type_name() -> String {
        format!("Vec<{}>", type_name::<T>())
    }

    fn empty(_: SessionNumber) -> Self {
        Self { values: Sequence::default(), value: PhantomData }
    }

    fn may_refuse(command: &Command) -> bool {
        matches!(command, Command::Insert(..))
    }

    fn is_refusal(answer: &Came) -> bool {
        matches!(answer, Came::Nowhere)
    }

    fn apply(
        &mut self,
        command: Command,
        _: Index,
        on_change: impl FnMut(RawChange<Self>),
    ) -> Option<Came> {
        let answers = !matches!(command, Command::Extend(_) | Command::PushFront(_));
        let outcome = self.values.apply(command, on_change);
        answers.then_some(outcome)
    }

    fn state(&self) -> &Sequence {
        &self.values
    }

    fn with_state(&self, values: Sequence) -> Self {
        Self { values, value: PhantomData }
    }

    fn entry_count(&self) -> usize {
        self.values.len()
    }

    fn entries_in(command: &Command) -> usize {
        match command {
            Command::Extend(values) => values.len(),
            _ => 1,
        }
    }

    fn check_invariants(&self, check: &Check) {
        self.values.check_invariants(check);
    }

    fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    fn entries(&self) -> impl Iterator<Item = (u64, Blob)> + Send + use<T> {
        (0..).zip(self.values.clone().into_chunks(VecDeque::clone).flatten())
    }

    fn decode(at: &u64, value: &Blob) -> Result<(u64, T), Undecodable> {
        Ok((*at, Entry::of(value).value()?))
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }
}
