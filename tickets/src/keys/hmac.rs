//! Shared secrets for the HMAC algorithms HS256, HS384 and HS512.

use std::{fmt, str::FromStr};

use jsonwebtoken::Algorithm;
use mosaik_proto::{ids::Digest, internal::Hex};
use ring::{digest, hmac};

use super::{
    KeyError, SigningKey, VerifyingKey, encoding, file,
    key::{Key, Material},
};

/// The largest HMAC block size. A secret longer than its algorithm's block is replaced by its hash.
const BLOCK: usize = 128;

/// A secret in a fixed-size buffer, so that it can be created in a `const` context.
#[derive(Clone)]
struct Secret {
    bytes: [u8; BLOCK],
    length: usize,
}

impl Secret {
    const fn new(secret: &[u8]) -> Self {
        let mut bytes = [0; BLOCK];
        bytes.split_at_mut(secret.len()).0.copy_from_slice(secret);
        Self { bytes, length: secret.len() }
    }

    /// Creates a secret of any length. As the JWT standard requires, it must be at least as long as
    /// the hash.
    fn of_any_length(secret: &[u8], hash: &'static digest::Algorithm) -> Result<Self, KeyError> {
        let (least, found) = (hash.output_len(), secret.len());
        if found < least {
            Err(KeyError::Short { least, found })
        } else if found > hash.block_len() {
            Ok(Self::new(digest::digest(hash, secret).as_ref()))
        } else {
            Ok(Self::new(secret))
        }
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// TKT-14: returns true for a comment in the place of a removed secret, which anyone could guess. A
/// random secret may start with `#` too, but no space follows that.
fn is_remark(key: &Key) -> bool {
    let Material::Text { text, .. } = &key.material else { return false };
    file::is_only_comments(text) && text.trim_start_matches('#').starts_with(char::is_whitespace)
}

macro_rules! shared_secret {
    ($(#[$doc:meta])* $name:ident, $size:literal, $algorithm:ident, $hmac:ident, $hash:ident) => {
        $(#[$doc])*
        ///
        ///
        /// Anyone who can verify tickets with this secret can also issue them. To prevent that, use
        /// a key pair such as [`EdDsaSigningKey`](super::EdDsaSigningKey).
        ///
        /// Choose the secret at random, because anyone who sees a ticket can test guesses offline.
        ///
        /// `Debug` hides the secret. `Display` writes the secret in hex.
        #[derive(Clone)]
        pub struct $name(Secret);

        impl $name {
            /// Creates a key from the bytes of a secret.
            #[must_use]
            pub const fn new(secret: [u8; $size]) -> Self {
                Self(Secret::new(&secret))
            }

            /// Creates a key from hex in a `const` context. For untrusted input, use `parse` or
            /// [`read`](Self::read), which do not panic.
            ///
            /// # Panics
            #[doc = concat!("Panics if `text` is not ", stringify!($size), " bytes in hexadecimal digits.")]
            #[must_use]
            pub const fn hex(text: &str) -> Self {
                Self::new(encoding::constant(text))
            }

            /// Creates a key from a secret of any sufficient length.
            ///
            /// # Errors
            #[doc = concat!("Returns [`KeyError::Short`] if the secret has fewer than ", stringify!($size), " bytes.")]
            pub fn secret(secret: impl AsRef<[u8]>) -> Result<Self, KeyError> {
                Secret::of_any_length(secret.as_ref(), &digest::$hash).map(Self)
            }

            /// Generates a random secret.
            ///
            /// # Panics
            /// Panics if the operating system's random number generator fails.
            #[must_use]
            pub fn random() -> Self {
                let parts = [Digest::random(), Digest::random()];
                let parts = parts.each_ref().map(|part| &part.as_bytes()[..]);
                Self(Secret::new(&parts.concat()[..$size]))
            }

            /// Parses a secret from a JWK, hex, base64, raw bytes or text. Surrounding whitespace
            /// is ignored.
            ///
            /// Text that is valid hex or base64 of sufficient length is decoded. Most JWT libraries
            /// use the text itself; pass it to [`secret`](Self::secret) to do the same.
            ///
            /// # Errors
            /// Returns [`KeyError`] if the input is too short, or is part of a key pair.
            pub fn read(file: &[u8]) -> Result<Self, KeyError> {
                Self::from_key(&Key::read(file)?)
            }

            pub(super) fn from_key(key: &Key) -> Result<Self, KeyError> {
                key.algorithm(Some(Algorithm::$algorithm))?;
                match &key.material {
                    Material::Public(kind, _) | Material::Private(kind, _) => {
                        Err(kind.mismatch(Algorithm::$algorithm))
                    }
                    Material::Secret(bytes) | Material::Raw(bytes) => Self::secret(bytes),
                    Material::Text { text, decoded } => {
                        Self::secret(decoded.as_deref().unwrap_or_default())
                            .or_else(|_| Self::secret(text))
                    }
                }
            }

            /// Creates a key that accepts both readings of a hex or base64 secret: the decoded
            /// bytes, which also determine the fingerprint, and the text itself.
            pub(super) fn verifying_key(key: &Key) -> Result<VerifyingKey, KeyError> {
                let secret = Self::from_key(key)?;
                if is_remark(key) {
                    return Err(KeyError::Empty);
                }
                let mut readings = vec![secret.hmac()];
                if let Material::Text { text, decoded: Some(_) } = &key.material {
                    readings.push(Self::secret(text)?.hmac());
                }
                Ok(VerifyingKey::new(Algorithm::$algorithm, secret.0.bytes(), move |message, signature| {
                    readings.iter().any(|hmac| hmac::verify(hmac, message, signature).is_ok())
                }))
            }

            fn hmac(&self) -> hmac::Key {
                hmac::Key::new(hmac::$hmac, self.0.bytes())
            }
        }

        impl FromStr for $name {
            type Err = KeyError;

            fn from_str(text: &str) -> Result<Self, KeyError> {
                Self::read(text.as_bytes())
            }
        }

        impl From<$name> for VerifyingKey {
            fn from(key: $name) -> Self {
                let hmac = key.hmac();
                Self::new(Algorithm::$algorithm, key.0.bytes(), move |message, signature| {
                    hmac::verify(&hmac, message, signature).is_ok()
                })
            }
        }

        impl From<$name> for SigningKey {
            fn from(key: $name) -> Self {
                let hmac = key.hmac();
                Self::new(Algorithm::$algorithm, Some(key.into()), move |message| {
                    hmac::sign(&hmac, message).as_ref().to_vec()
                })
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Hex(self.0.bytes()).fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(concat!(stringify!($name), "(…)"))
            }
        }
    };
}

shared_secret! {
    /// A shared secret for HS256 (HMAC with SHA-256).
    Hs256, 32, HS256, HMAC_SHA256, SHA256
}
shared_secret! {
    /// A shared secret for HS384 (HMAC with SHA-384).
    Hs384, 48, HS384, HMAC_SHA384, SHA384
}
shared_secret! {
    /// A shared secret for HS512 (HMAC with SHA-512).
    Hs512, 64, HS512, HMAC_SHA512, SHA512
}
