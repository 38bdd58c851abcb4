//! What the state machines of all kinds of collection have in common.

use super::{Decoder, Encoder, Growth, RestoreError};

/// The replicated content of one kind of collection. A clone shares its data.
pub trait State: Growth + Clone + Send + 'static {
    /// Estimates the size of a snapshot, in constant time.
    #[must_use]
    fn bytes(&self) -> u64;

    /// Returns a checksum that members compare to detect divergence. It is maintained incrementally,
    /// so this reads no value of a large collection. It is 0 for a collection that was never used.
    #[must_use]
    fn digest(&self) -> u64;

    /// Returns the bytes of a snapshot, in pieces.
    #[must_use]
    fn encoder(&self) -> Encoder;

    /// Restores the content from a snapshot, which has no settings such as a capacity.
    ///
    /// # Errors
    /// Fails if the bytes are not a snapshot of this kind of collection.
    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError>;
}
