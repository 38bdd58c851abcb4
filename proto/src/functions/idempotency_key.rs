//! Idempotency keys, in a form that nodes of every version can compare (FUN-09).

use crate::ids::Digest;

/// An idempotency key. Older nodes send and compare only its first 16 bytes, the `head`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) head: [u8; 16],
    /// The last 16 bytes, or `None` if the caller supplied a 16-byte key.
    pub(super) tail: Option<[u8; 16]>,
}

impl Key {
    /// Splits a 32-byte key.
    pub(super) fn whole(key: &Digest) -> Self {
        let (head, tail) = halves(key);
        // All numeric keys start with zeros, so that head would identify none of them.
        let head = if head == [0; 16] { halves(&key.hashed()).0 } else { head };
        Self { head, tail: Some(tail) }
    }

    /// Returns the key hashed together with a scope, such as a function id, which keeps table
    /// entries small.
    pub(super) fn scoped(self, scope: &[u8]) -> Self {
        Self { head: halves(&Digest::from_parts(&[scope, &self.head])).0, ..self }
    }

    /// Returns a 16-byte hash of the whole key.
    pub(super) fn folded(self) -> [u8; 16] {
        self.tail.map_or(self.head, |tail| halves(&Digest::from_parts(&[self.head, tail])).0)
    }

    /// Returns the range of all keys with the same first 16 bytes.
    pub(super) const fn siblings(self) -> core::ops::RangeInclusive<Self> {
        Self { tail: None, ..self }..=Self { tail: Some([u8::MAX; 16]), ..self }
    }
}

fn halves(digest: &Digest) -> ([u8; 16], [u8; 16]) {
    let half = |from: usize| core::array::from_fn(|n| digest.as_bytes()[from + n]);
    (half(0), half(16))
}
