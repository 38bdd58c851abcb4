//! Serializes a collection's snapshot piece by piece.

use alloc::{boxed::Box, vec::Vec};
use core::convert::Infallible;

use postcard::ser_flavors::Flavor;
use serde::Serialize;

use crate::limits;

/// An iterator over the bytes of a collection's snapshot. A piece ends with the element that takes it
/// to [`limits::SNAPSHOT_PIECE`] bytes.
///
/// It releases the elements that it has passed, so that they are freed if the collection has
/// overwritten them since.
#[derive(derive_more::Debug)]
#[debug("Encoder")]
pub struct Encoder(Box<dyn Elements>);

impl Encoder {
    /// Creates an encoder from a function that writes the next element, or returns false at the end.
    pub(super) fn new(next: impl FnMut(&mut Sink) -> bool + Clone + Send + 'static) -> Self {
        Self(Box::new(next))
    }

    /// Creates the snapshot that consists of one value.
    pub fn of<T: Serialize + Clone + Send + 'static>(value: T) -> Self {
        let mut value = Some(value);
        Self::new(move |sink| value.take().map(|value| sink.put(&value)).is_some())
    }

    /// Creates the snapshot that consists of this one and then `next`.
    pub(super) fn followed_by(self, next: Self) -> Self {
        let mut parts = [self, next];
        Self::new(move |sink| parts.iter_mut().any(|part| part.0.write_next(sink)))
    }

    /// Counts the bytes that are left. This visits every element, but copies none.
    #[must_use]
    pub fn count_bytes(&self) -> u64 {
        let (mut elements, mut sink) = (self.0.fork(), Sink { bytes: None, length: 0 });
        while elements.write_next(&mut sink) {}
        sink.length
    }

    /// Appends all remaining bytes to `into`.
    pub fn write(self, into: &mut Vec<u8>) {
        self.for_each(|piece| into.extend_from_slice(&piece));
    }
}

impl Iterator for Encoder {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut sink = Sink { bytes: Some(Vec::new()), length: 0 };
        while sink.length < limits::SNAPSHOT_PIECE as u64 && self.0.write_next(&mut sink) {}
        sink.bytes.filter(|bytes| !bytes.is_empty())
    }
}

impl Clone for Encoder {
    fn clone(&self) -> Self {
        Self(self.0.fork())
    }
}

trait Elements: Send {
    fn write_next(&mut self, sink: &mut Sink) -> bool;
    fn fork(&self) -> Box<dyn Elements>;
}

impl<F: FnMut(&mut Sink) -> bool + Clone + Send + 'static> Elements for F {
    fn write_next(&mut self, sink: &mut Sink) -> bool {
        self(sink)
    }

    fn fork(&self) -> Box<dyn Elements> {
        Box::new(self.clone())
    }
}

/// Collects encoded values, or only counts their bytes.
pub(super) struct Sink {
    bytes: Option<Vec<u8>>,
    length: u64,
}

impl Sink {
    pub(super) fn put(&mut self, value: &impl Serialize) {
        postcard::serialize_with_flavor(value, self).expect("elements can be encoded");
    }
}

impl Flavor for Sink {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.try_extend(&[byte])
    }

    #[inline]
    fn try_extend(&mut self, more: &[u8]) -> Result<(), Infallible> {
        self.length += more.len() as u64;
        if let Some(bytes) = &mut self.bytes {
            bytes.extend_from_slice(more);
        }
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}
