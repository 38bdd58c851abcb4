//! The replicated state of `Cell` and `Once`.

use std::{any::type_name, marker::PhantomData};

use mosaik_driver::groups::Index;
use mosaik_proto::collections::{Blob, Exchanged, Register, register::Command, store::Kind};

use super::{Basis, Content, Prepared, RawChange, SessionNumber};
use crate::{
    Value,
    key::Difference,
    types::{Parameter, Types},
    undecodable::{Entry, Undecodable},
};

/// An optional encoded value. If `ONCE` is true, only the first write takes effect.
pub(crate) struct CellContent<T, const ONCE: bool> {
    pub(crate) register: Register,
    value: PhantomData<fn() -> T>,
}

impl<T, const ONCE: bool> CellContent<T, ONCE> {
    fn of(register: Register) -> Self {
        Self { register: register.with_once(ONCE), value: PhantomData }
    }
}

impl<T: Value, const ONCE: bool> Content for CellContent<T, ONCE> {
    type Command = Command;
    type Answer = Exchanged;
    type At = ();
    type Key = ();
    type Raw = Blob;
    type Value = T;
    type State = Register;

    const KIND: Kind = if ONCE { Kind::Once } else { Kind::Cell };

    fn types() -> Types {
        let kind = if ONCE { "mosaik.collections.once" } else { "mosaik.collections.cell" };
        Types::new(&Self::type_name(), kind, [Parameter::of::<T>("value")])
    }

    fn type_name() -> String {
        format!("{}<{}>", if ONCE { "Once" } else { "Cell" }, type_name::<T>())
    }

    fn empty(_: SessionNumber) -> Self {
        Self::of(Register::default())
    }

    fn apply(
        &mut self,
        command: Command,
        _: Index,
        on_change: impl FnMut(RawChange<Self>),
    ) -> Option<Exchanged> {
        let conditional = ONCE || matches!(command, Command::Exchange { .. });
        let exchanged = self.register.apply(command, on_change);
        conditional.then_some(exchanged)
    }

    fn state(&self) -> &Register {
        &self.register
    }

    fn with_state(&self, register: Register) -> Self {
        Self::of(register)
    }

    fn entries(&self) -> impl Iterator<Item = ((), Blob)> + Send + use<T, ONCE> {
        self.register.get().map(|value| ((), value.clone())).into_iter()
    }

    fn decode((): &(), value: &Blob) -> Result<((), T), Undecodable> {
        Ok(((), Entry::of(value).value()?))
    }

    fn compares(command: &Command) -> bool {
        matches!(command, Command::Exchange { expected: Some(_), .. })
    }

    fn prepare<'a>(&self, command: &'a mut Command, _: Basis) -> Prepared<Vec<Difference<'a>>> {
        let Command::Exchange { expected: Some(expected), .. } = command else {
            return Ok(Vec::new());
        };
        Ok(Vec::from_iter(Difference::of::<T>(expected, self.register.get())))
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }
}
