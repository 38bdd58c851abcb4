//! The content of cells on one member: one value, or none.

use std::{any::type_name, marker::PhantomData};

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{Blob, Exchanged, Register, RestoreError, register::Command},
    ids::UniqueId,
};

use super::{Content, Held, Kind, SessionNumber};
use crate::{
    Value,
    key::{signature, type_id, value_of},
};

/// One value, or none. In one that is `ONCE` the first stays.
pub(crate) struct Slot<T, const ONCE: bool> {
    pub(crate) register: Register,
    value: PhantomData<fn() -> T>,
}

impl<T, const ONCE: bool> Slot<T, ONCE> {
    const fn of(register: Register) -> Self {
        Self { register, value: PhantomData }
    }
}

impl<T: Value, const ONCE: bool> Content for Slot<T, ONCE> {
    type Command = Command;
    type Answer = Exchanged;
    type At = ();
    type Key = ();
    type Raw = Blob;
    type Value = T;

    const KIND: Kind = if ONCE { Kind::Once } else { Kind::Cell };

    fn signature() -> UniqueId {
        let kind = if ONCE { "mosaik.collections.once" } else { "mosaik.collections.cell" };
        signature(kind, &[type_id::<T>()])
    }

    fn type_name() -> String {
        format!("{}<{}>", if ONCE { "Once" } else { "Cell" }, type_name::<T>())
    }

    fn empty(_: SessionNumber) -> Self {
        Self::of(if ONCE { Register::once() } else { Register::default() })
    }

    fn apply(
        &mut self,
        command: Command,
        _: Index,
        told: impl FnMut(Held<Self>),
    ) -> Option<Exchanged> {
        let conditional = ONCE || matches!(command, Command::Exchange { .. });
        let exchanged = self.register.apply(command, told);
        conditional.then_some(exchanged)
    }

    fn freeze(&self) -> impl FnOnce(&mut Vec<u8>) + Send + 'static {
        let register = self.register.clone();
        move |into| register.write(into)
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, RestoreError> {
        Ok(Self::of(self.register.read(bytes)?))
    }

    fn digest(&self) -> u64 {
        self.register.digest()
    }

    fn all(&self) -> impl Iterator<Item = ((), T)> + Send + use<T, ONCE> {
        self.register.get().and_then(|value| value_of(value)).map(|value| ((), value)).into_iter()
    }

    fn key((): &()) -> Option<()> {
        Some(())
    }

    fn value(raw: &Blob) -> Option<T> {
        value_of(raw)
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }
}
