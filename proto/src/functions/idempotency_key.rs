//! Idempotency keys, in the two parts that a call carries (FUN-09).

use crate::ids::Digest;

/// An idempotency key. Its `head` is sent in the call, and its `tail` in the options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) head: [u8; 16],
    pub(super) tail: [u8; 16],
}

impl Key {
    /// Splits a 32-byte key.
    pub(super) fn whole(key: &Digest) -> Self {
        let (head, tail) = halves(key);
        // All numeric keys start with zeros, so that head would identify none of them.
        let head = if head == [0; 16] { halves(&key.hashed()).0 } else { head };
        Self { head, tail }
    }

    /// Returns the key hashed together with a scope, such as a function id, which keeps table
    /// entries small.
    pub(super) fn scoped(self, scope: &[u8]) -> Self {
        Self { head: halves(&Digest::from_parts(&[scope, &self.head])).0, ..self }
    }
}

fn halves(digest: &Digest) -> ([u8; 16], [u8; 16]) {
    let half = |from: usize| core::array::from_fn(|n| digest.as_bytes()[from + n]);
    (half(0), half(16))
}
