//! Keeps code for mosaik's own types out of applications' crates.
//!
//! An optimized crate compiles every generic function and all drop glue that it reaches. The exception
//! is an `#[inline(never)]` function that one of its dependencies has compiled for the same types.

use std::{
    mem::{self, ManuallyDrop},
    ops::{Deref, DerefMut},
};

use bytes::Bytes;

use crate::datum::Datum;

const TAKEN: &str = "a value that was taken is put back before its next use";

/// A value with large drop glue, in a type that applications drop.
#[derive(Debug)]
pub struct Outlined<T>(ManuallyDrop<Option<T>>);

impl<T> Outlined<T> {
    /// Wraps a value.
    pub const fn new(value: T) -> Self {
        Self(ManuallyDrop::new(Some(value)))
    }

    /// Moves the value out.
    pub(crate) const fn take(&mut self) -> T {
        ManuallyDrop::into_inner(mem::replace(&mut self.0, ManuallyDrop::new(None))).expect(TAKEN)
    }
}

impl<T> Deref for Outlined<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect(TAKEN)
    }
}

impl<T> DerefMut for Outlined<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(TAKEN)
    }
}

impl<T> Drop for Outlined<T> {
    #[inline(never)]
    fn drop(&mut self) {
        *self.0 = None;
    }
}

/// Calls [`Datum::encode`].
#[inline(never)]
pub fn encode<D: Datum>(value: &D) -> Result<Bytes, D::EncodeError> {
    value.encode()
}

/// Calls [`Datum::decode`].
#[inline(never)]
pub fn decode<D: Datum>(bytes: &[u8]) -> Result<D, D::DecodeError> {
    D::decode(bytes)
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;

    #[test]
    fn a_value_is_dropped_once_wherever_it_is() {
        let shared = Rc::new(());
        let kept = Outlined::new(Rc::clone(&shared));
        let taken = Outlined::new(Rc::clone(&kept)).take();
        assert_eq!(Rc::strong_count(&shared), 3);
        drop((kept, taken));
        assert_eq!(Rc::strong_count(&shared), 1);
    }
}
