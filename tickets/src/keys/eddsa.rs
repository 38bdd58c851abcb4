//! Ed25519 keys, for the JWT algorithm EdDSA.

use std::{fmt, str::FromStr};

use ed25519_dalek::Signer as _;
use jsonwebtoken::Algorithm;
use mosaik_proto::{ids::Digest, internal::Hex};

use super::{
    KeyError, SigningKey, VerifyingKey, encoding,
    key::{Key, KeyType},
    pkcs,
};

/// An Ed25519 public key, which verifies EdDSA tickets.
#[derive(Clone, Copy, derive_more::Debug, PartialEq, Eq, derive_more::Display)]
#[debug("EdDsa({self})")]
#[display("{}", Hex(&self.0))]
pub struct EdDsa([u8; 32]);

impl EdDsa {
    /// Creates a key from its bytes. They are validated only on first use, whereas
    /// [`read`](Self::read) validates them immediately.
    #[must_use]
    pub const fn new(key: [u8; 32]) -> Self {
        Self(key)
    }

    /// Creates a key from hex in a `const` context. For untrusted input, use `parse` or
    /// [`read`](Self::read), which do not panic.
    ///
    /// # Panics
    /// Panics if `text` is not 64 hex digits.
    #[must_use]
    pub const fn hex(text: &str) -> Self {
        Self(encoding::constant(text))
    }

    /// Parses a key file: JWK, PEM, DER, or 32 bytes as hex, base64 or raw bytes.
    ///
    /// # Errors
    /// Returns [`KeyError`] if the input is not a valid Ed25519 public key.
    pub fn read(file: &[u8]) -> Result<Self, KeyError> {
        Self::from_key(&Key::read(file)?)
    }

    pub(super) fn from_key(key: &Key) -> Result<Self, KeyError> {
        let key = Self(exactly(key.half(KeyType::Ed25519, false)?)?);
        key.point().map(|_| key).ok_or(KeyError::Invalid("EdDSA"))
    }

    /// Encodes the key as PEM.
    #[must_use]
    pub fn to_pem(&self) -> String {
        pkcs::public_pem(KeyType::Ed25519, &self.0)
    }

    /// Decodes the curve point. Returns `None` if it is invalid, or weak so that signatures can be
    /// forged.
    fn point(&self) -> Option<ed25519_dalek::VerifyingKey> {
        let key = ed25519_dalek::VerifyingKey::from_bytes(&self.0).ok();
        key.filter(|key| !key.is_weak())
    }
}

impl FromStr for EdDsa {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        Self::read(text.as_bytes())
    }
}

/// # Panics
/// Panics if the bytes passed to `new` or `hex` are an invalid or weak key.
impl From<EdDsa> for VerifyingKey {
    fn from(key: EdDsa) -> Self {
        let point =
            key.point().expect("the key for EdDSA is a point of the curve and not a weak one");
        Self::new(Algorithm::EdDSA, &key.0, move |message, signature| {
            ed25519_dalek::Signature::from_slice(signature)
                .is_ok_and(|signature| point.verify_strict(message, &signature).is_ok())
        })
    }
}

/// An Ed25519 private key, which signs EdDSA tickets.
///
/// `Debug` shows only the public key. `Display` writes the private key as PEM.
#[derive(Clone, derive_more::Debug)]
#[debug("EdDsaSigningKey(of {})", self.verifying_key())]
pub struct EdDsaSigningKey(ed25519_dalek::SigningKey);

impl EdDsaSigningKey {
    /// Creates a key from its 32-byte seed.
    #[must_use]
    pub fn from_bytes(seed: [u8; 32]) -> Self {
        Self(ed25519_dalek::SigningKey::from_bytes(&seed))
    }

    /// Returns the 32-byte seed, which must be kept secret.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 32] {
        self.0.to_bytes()
    }

    /// Generates a random key.
    ///
    /// # Panics
    /// Panics if the operating system's random number generator fails.
    #[must_use]
    pub fn random() -> Self {
        Self::from_bytes(*Digest::random().as_bytes())
    }

    /// Parses a key file: JWK, PEM or DER (PKCS#8), or a seed as hex, base64 or raw bytes.
    ///
    /// # Errors
    /// Returns [`KeyError`] if the input is not a valid Ed25519 private key.
    pub fn read(file: &[u8]) -> Result<Self, KeyError> {
        Self::from_key(&Key::read(file)?)
    }

    pub(super) fn from_key(key: &Key) -> Result<Self, KeyError> {
        Ok(Self::from_bytes(exactly(key.half(KeyType::Ed25519, true)?)?))
    }

    /// Returns the public key, which validators need.
    #[must_use]
    pub fn verifying_key(&self) -> EdDsa {
        EdDsa(self.0.verifying_key().to_bytes())
    }
}

impl FromStr for EdDsaSigningKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        Self::read(text.as_bytes())
    }
}

impl From<EdDsaSigningKey> for SigningKey {
    fn from(key: EdDsaSigningKey) -> Self {
        let public = key.verifying_key().into();
        Self::new(Algorithm::EdDSA, Some(public), move |message| {
            key.0.sign(message).to_bytes().to_vec()
        })
    }
}

impl fmt::Display for EdDsaSigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&pkcs::private_pem(KeyType::Ed25519, self.0.as_bytes()))
    }
}

fn exactly(bytes: &[u8]) -> Result<[u8; 32], KeyError> {
    bytes.try_into().map_err(|_| KeyError::Length { expected: 32, found: bytes.len() })
}
