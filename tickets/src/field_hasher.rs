//! Hashes a sequence of named fields without ambiguity.

use mosaik_proto::ids::Digest;

/// An incremental hasher that prefixes each field with its name and length.
pub(crate) struct FieldHasher(blake3::Hasher);

impl FieldHasher {
    /// Creates a hasher. `purpose` separates its digests from those of other uses.
    pub(crate) fn new(purpose: &str) -> Self {
        Self(blake3::Hasher::new_derive_key(purpose))
    }

    pub(crate) fn bytes(&mut self, name: &str, value: &[u8]) -> &mut Self {
        for part in [name.as_bytes(), value] {
            self.0.update(&(part.len() as u64).to_le_bytes()).update(part);
        }
        self
    }

    pub(crate) fn text(&mut self, name: &str, value: &str) -> &mut Self {
        self.bytes(name, value.as_bytes())
    }

    pub(crate) fn number(&mut self, name: &str, value: u64) -> &mut Self {
        self.bytes(name, &value.to_le_bytes())
    }

    pub(crate) fn digest(&self) -> Digest {
        Digest::from_hasher(&self.0)
    }
}
