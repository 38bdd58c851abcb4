//! The state machine of a cell that holds one optional value.

use serde::{Deserialize, Serialize};

use super::{Blob, Change, Decoder, Encoder, Exchanged, RestoreError, State, checksum::hash};

/// A command for a [`Register`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Sets the value, or clears it if `None`.
    Set(Option<Blob>),
    /// Sets or clears the value if it equals `expected` (compare-and-swap).
    Exchange {
        /// The value that the register must currently have, or `None` if it must be empty.
        expected: Option<Blob>,
        /// The new value, or `None` to clear the register.
        new: Option<Blob>,
    },
}

/// A cell that holds one optional value.
#[doc(alias = "cell")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Register {
    value: Option<Blob>,
    /// True if the register is write-once.
    once: bool,
}

impl Register {
    /// Sets whether only the first value is kept. A snapshot does not say that.
    #[must_use]
    pub fn with_once(self, once: bool) -> Self {
        Self { once, ..self }
    }

    /// Applies a command, calling `on_change` if the value changes. Returns `No` if the value is
    /// not the expected one, or if a write-once register is already set.
    pub fn apply(
        &mut self,
        command: Command,
        on_change: impl FnOnce(Change<(), Blob>),
    ) -> Exchanged {
        let (fits, new) = match command {
            Command::Set(new) => (true, new),
            Command::Exchange { expected, new } => (self.value == expected, new),
        };
        if !fits || self.once && self.value.is_some() {
            return Exchanged::No;
        }
        let before = core::mem::replace(&mut self.value, new);
        if before != self.value {
            on_change(Change { at: (), before, after: self.value.clone(), ended: false });
        }
        Exchanged::Yes
    }

    /// Returns the current value.
    #[must_use]
    pub const fn get(&self) -> Option<&Blob> {
        self.value.as_ref()
    }
}

impl State for Register {
    fn bytes(&self) -> u64 {
        self.get().map_or(0, |value| value.len() as u64)
    }

    fn digest(&self) -> u64 {
        self.value.as_ref().map_or(0, |value| hash([value]))
    }

    fn encoder(&self) -> Encoder {
        Encoder::of(self.value.clone())
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        Ok(Self { value: from.decode_last()?, once: false })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn a() -> Option<Blob> {
        Some("a".into())
    }

    fn b() -> Option<Blob> {
        Some("b".into())
    }

    #[test]
    fn a_value_is_exchanged_if_it_is_the_expected_one() {
        let mut register = Register::default();
        let mut exchange =
            |expected, new| register.apply(Command::Exchange { expected, new }, drop);
        assert_eq!(exchange(a(), b()), Exchanged::No);
        assert_eq!(exchange(None, a()), Exchanged::Yes);
        assert_eq!(exchange(a(), None), Exchanged::Yes);
        assert_eq!(register.get(), None);
    }

    #[test]
    fn a_write_once_register_keeps_its_first_value() {
        let mut register = Register::default().with_once(true);
        assert_eq!(register.apply(Command::Set(None), drop), Exchanged::Yes);
        assert_eq!(register.apply(Command::Set(a()), drop), Exchanged::Yes);
        assert_eq!(register.apply(Command::Set(b()), drop), Exchanged::No);
        assert_eq!(register.apply(Command::Set(None), drop), Exchanged::No);
        let exchange = Command::Exchange { expected: a(), new: b() };
        assert_eq!(register.apply(exchange, drop), Exchanged::No);
        let mut bytes = Vec::new();
        register.encoder().write(&mut bytes);
        assert_eq!(
            Register::decode(&mut Decoder::of(&bytes)).map(|it| it.with_once(true)),
            Ok(register)
        );
    }
}
