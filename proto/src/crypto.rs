//! Keys and signatures: ed25519 with domain separation and strict verification.

mod text;

use ed25519_dalek::{Signer as _, SigningKey, VerifyingKey};
use serde::{Deserialize, Serialize};

pub use self::text::ParseSecretKeyError;
use crate::ids::{Digest, PeerId};

/// The ed25519 private key of a peer.
///
/// `Debug` prints only the peer id and is safe to log. `Display` prints the private key itself.
#[derive(Clone, derive_more::Debug)]
#[debug("SecretKey(of {:?})", self.public())]
pub struct SecretKey(SigningKey);

impl SecretKey {
    /// Creates a key from a 32-byte ed25519 seed.
    #[must_use]
    pub fn from_bytes(seed: &[u8; 32]) -> Self {
        Self(SigningKey::from_bytes(seed))
    }

    /// Returns the secret seed. Anyone who has it can impersonate this peer.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 32] {
        self.0.to_bytes()
    }

    /// Returns the public key, which is the peer's id.
    #[must_use]
    pub fn public(&self) -> PeerId {
        PeerId::from_bytes(self.0.verifying_key().to_bytes())
    }

    /// Signs `message` for one purpose. The signature is valid only for the same `domain`.
    #[must_use]
    pub fn sign(&self, domain: &str, message: &[u8]) -> Signature {
        Signature(self.0.sign(digest(domain, message).as_bytes()).to_bytes().into())
    }
}

impl From<Digest> for SecretKey {
    fn from(seed: Digest) -> Self {
        Self::from_bytes(seed.as_bytes())
    }
}

impl From<[u8; 32]> for SecretKey {
    fn from(seed: [u8; 32]) -> Self {
        Self::from_bytes(&seed)
    }
}

/// An ed25519 signature.
#[derive(Clone, Copy, derive_more::Debug, PartialEq, Eq, Serialize, Deserialize)]
#[debug("Signature({:?})", crate::ids::Hex(&self.0.0[..5]))]
pub struct Signature(SignatureBytes);

impl Signature {
    /// Wraps 64 bytes as a signature without checking them; see [`verify`](Self::verify).
    #[must_use]
    pub fn from_bytes(bytes: [u8; 64]) -> Self {
        Self(bytes.into())
    }

    /// Returns the 64 bytes of the signature.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 64] {
        let mut bytes = [0; 64];
        bytes[..32].copy_from_slice(&self.0.0);
        bytes[32..].copy_from_slice(&self.0.1);
        bytes
    }

    /// Returns true if `signer` signed `message` for `domain`. Small-order keys and malleable
    /// signatures are rejected, so all verifiers agree.
    #[must_use]
    pub fn verify(&self, signer: &PeerId, domain: &str, message: &[u8]) -> bool {
        let signature = ed25519_dalek::Signature::from_bytes(&self.to_bytes());
        VerifyingKey::from_bytes(signer.as_bytes())
            .and_then(|key| key.verify_strict(digest(domain, message).as_bytes(), &signature))
            .is_ok()
    }
}

/// The signature in two halves, because serde only supports arrays of up to 32 elements.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct SignatureBytes([u8; 32], [u8; 32]);

impl From<[u8; 64]> for SignatureBytes {
    fn from(bytes: [u8; 64]) -> Self {
        let mut halves = Self([0; 32], [0; 32]);
        halves.0.copy_from_slice(&bytes[..32]);
        halves.1.copy_from_slice(&bytes[32..]);
        halves
    }
}

/// Hashes `message` with BLAKE3 in key derivation mode, using `domain` as the context for domain
/// separation.
fn digest(domain: &str, message: &[u8]) -> Digest {
    let mut hasher = blake3::Hasher::new_derive_key(domain);
    hasher.update(message);
    Digest::from_hasher(&hasher)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_binds_key_domain_and_message() {
        let key = SecretKey::from_bytes(&[3; 32]);
        let signature = key.sign("test/a", b"hello");
        assert!(signature.verify(&key.public(), "test/a", b"hello"));
        assert!(!signature.verify(&key.public(), "test/b", b"hello"));
        assert!(!signature.verify(&key.public(), "test/a", b"hellp"));
        assert!(!signature.verify(&SecretKey::from_bytes(&[4; 32]).public(), "test/a", b"hello"));
        assert!(!signature.verify(&PeerId::from_bytes([0; 32]), "test/a", b"hello"));
    }
}
