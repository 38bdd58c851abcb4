//! The content of a vector on one member: values in a row.

use std::{any::type_name, collections::VecDeque, marker::PhantomData};

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{
        Blob, RestoreError, Sequence,
        sequence::{Came, Command},
    },
    ids::UniqueId,
};

use super::{Content, Held, Kind, SessionNumber};
use crate::{
    Value,
    key::{signature, type_id, value_of},
};

/// The content of a vector on one member.
#[derive(Debug)]
pub(crate) struct Row<T> {
    pub(crate) values: Sequence,
    value: PhantomData<fn() -> T>,
}

impl<T: Value> Content for Row<T> {
    type Command = Command;
    type Answer = Came;
    type At = u64;
    type Key = u64;
    type Raw = Blob;
    type Value = T;

    const KIND: Kind = Kind::Row;

    fn signature() -> UniqueId {
        signature("mosaik.collections.vec", &[type_id::<T>()])
    }

    fn type_name() -> String {
        format!("Vec<{}>", type_name::<T>())
    }

    fn empty(_: SessionNumber) -> Self {
        Self { values: Sequence::default(), value: PhantomData }
    }

    fn apply(&mut self, command: Command, _: Index, told: impl FnMut(Held<Self>)) -> Option<Came> {
        let answers = !matches!(command, Command::Extend(_) | Command::PushFront(_));
        let came = self.values.apply(command, told);
        answers.then_some(came)
    }

    fn freeze(&self) -> impl FnOnce(&mut Vec<u8>) + Send + 'static {
        let values = self.values.clone();
        move |into| values.write(into)
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, RestoreError> {
        Ok(Self { values: Sequence::read(bytes)?, value: PhantomData })
    }

    fn digest(&self) -> u64 {
        self.values.digest()
    }

    fn all(&self) -> impl Iterator<Item = (u64, T)> + Send + use<T> {
        (0..).zip(decoded(self.values.clone()))
    }

    fn key(at: &u64) -> Option<u64> {
        Some(*at)
    }

    fn value(raw: &Blob) -> Option<T> {
        value_of(raw)
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }
}

/// All values in order.
pub(crate) fn decoded<T: Value>(values: Sequence) -> impl Iterator<Item = T> {
    let decoded = |chunk: &VecDeque<Blob>| -> Vec<_> {
        chunk.iter().filter_map(|value| value_of(value)).collect()
    };
    values.into_chunks(decoded).flatten()
}
