//! ECDSA keys on the NIST curves P-256 (ES256) and P-384 (ES384).

use std::{fmt, str::FromStr, sync::Arc};

use jsonwebtoken::Algorithm;
use mosaik_proto::{ids::Digest, internal::Hex};
use p256::elliptic_curve::sec1::ToSec1Point as _;
use ring::{rand::SystemRandom, signature as ring_signature};

use super::{
    KeyError, SigningKey, VerifyingKey, encoding,
    key::{Key, KeyType},
    pkcs,
};

macro_rules! curve {
    ($public:ident, $secret:ident, $curve:ident, $algorithm:ident, $math:ident, $size:literal, $point:literal,
     $verify:ident, $sign:ident) => {
        #[doc = concat!("A public key for ", stringify!($algorithm), ": a compressed point of ",
                        stringify!($point), " bytes.")]
        #[derive(Clone, Copy, PartialEq, Eq)]
        pub struct $public([u8; $point]);

        impl $public {
            /// Creates a key from a compressed point. The point is validated only on first use,
            /// whereas [`read`](Self::read) validates it immediately.
            #[must_use]
            pub const fn new(point: [u8; $point]) -> Self {
                Self(point)
            }

            /// Creates a key from a compressed point in hex, in a `const` context. For untrusted
            /// input, use `parse` or [`read`](Self::read), which do not panic.
            ///
            /// # Panics
            #[doc = concat!("Panics if `text` is not ", stringify!($point), " bytes in hexadecimal digits.")]
            #[must_use]
            pub const fn hex(text: &str) -> Self {
                Self(encoding::constant(text))
            }

            /// Parses a key file: JWK, PEM, DER, or a compressed or uncompressed point as hex, base64
            /// or raw bytes.
            ///
            /// # Errors
            /// Returns [`KeyError`] if the input is not a valid public key on this curve.
            pub fn read(file: &[u8]) -> Result<Self, KeyError> {
                Self::from_key(&Key::read(file)?)
            }

            pub(super) fn from_key(key: &Key) -> Result<Self, KeyError> {
                let key = key.half(KeyType::$curve, false)?;
                let found = key.len();
                if found != $point && found != 2 * $size + 1 {
                    return Err(KeyError::Length { expected: $point, found });
                }
                let key = $math::PublicKey::from_sec1_bytes(key);
                key.map(|key| Self::of(&key)).map_err(|_| KeyError::Invalid(stringify!($algorithm)))
            }

            /// Encodes the key as PEM.
            ///
            /// # Panics
            /// Panics if the bytes passed to [`new`](Self::new) are not a point on the curve.
            #[must_use]
            pub fn to_pem(&self) -> String {
                pkcs::public_pem(KeyType::$curve, &self.uncompressed())
            }

            fn of(key: &$math::PublicKey) -> Self {
                let point = key.to_sec1_point(true);
                Self(point.as_bytes().try_into().expect("a compressed point has one length"))
            }

            fn uncompressed(&self) -> Vec<u8> {
                let key = $math::PublicKey::from_sec1_bytes(&self.0)
                    .expect(concat!("the key for ", stringify!($algorithm), " is a point of the curve"));
                key.to_sec1_point(false).as_bytes().to_vec()
            }
        }

        impl FromStr for $public {
            type Err = KeyError;

            fn from_str(text: &str) -> Result<Self, KeyError> {
                Self::read(text.as_bytes())
            }
        }

        /// # Panics
        /// Panics if the bytes passed to `new` or `hex` are not a point on the curve.
        impl From<$public> for VerifyingKey {
            fn from(key: $public) -> Self {
                let point = ring_signature::UnparsedPublicKey::new(&ring_signature::$verify, key.uncompressed());
                Self::new(Algorithm::$algorithm, &key.0, move |message, signature| {
                    point.verify(message, signature).is_ok()
                })
            }
        }

        impl fmt::Display for $public {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Hex(&self.0).fmt(f)
            }
        }

        impl fmt::Debug for $public {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($public), "({})"), self)
            }
        }

        #[doc = concat!("A private key for ", stringify!($algorithm), ".")]
        ///
        ///
        /// `Debug` shows only the public key. `Display` writes the private key as PEM.
        #[derive(Clone)]
        pub struct $secret($math::SecretKey);

        impl $secret {
            /// Creates a key from its private scalar.
            ///
            /// # Panics
            /// Panics if the scalar is zero or not less than the order of the curve.
            #[must_use]
            pub fn from_bytes(scalar: [u8; $size]) -> Self {
                Self::read_scalar(&scalar).expect("the scalar is one of the curve")
            }

            /// Generates a random key.
            ///
            /// # Panics
            /// Panics if the operating system's random number generator fails.
            #[must_use]
            pub fn random() -> Self {
                let scalar = || {
                    let parts = [Digest::random(), Digest::random()].map(|part| *part.as_bytes());
                    Self::read_scalar(&parts.concat()[..$size]).ok()
                };
                std::iter::repeat_with(scalar).flatten().next().expect("an endless iterator")
            }

            /// Parses a key file: JWK, PEM or DER (PKCS#8 or SEC 1), or a scalar as hex, base64 or
            /// raw bytes.
            ///
            /// # Errors
            /// Returns [`KeyError`] if the input is not a valid private key on this curve.
            pub fn read(file: &[u8]) -> Result<Self, KeyError> {
                Self::from_key(&Key::read(file)?)
            }

            pub(super) fn from_key(key: &Key) -> Result<Self, KeyError> {
                Self::read_scalar(key.half(KeyType::$curve, true)?)
            }

            /// Returns the public key, which validators need.
            #[must_use]
            pub fn verifying_key(&self) -> $public {
                $public::of(&self.0.public_key())
            }

            fn read_scalar(scalar: &[u8]) -> Result<Self, KeyError> {
                if scalar.len() != $size {
                    return Err(KeyError::Length { expected: $size, found: scalar.len() });
                }
                let key = $math::SecretKey::from_slice(scalar);
                key.map(Self).map_err(|_| KeyError::Invalid(stringify!($algorithm)))
            }
        }

        impl FromStr for $secret {
            type Err = KeyError;

            fn from_str(text: &str) -> Result<Self, KeyError> {
                Self::read(text.as_bytes())
            }
        }

        impl From<$secret> for SigningKey {
            fn from(key: $secret) -> Self {
                let public = key.verifying_key();
                let entropy = SystemRandom::new();
                let pair = ring_signature::EcdsaKeyPair::from_private_key_and_public_key(
                    &ring_signature::$sign,
                    &key.0.to_bytes(),
                    &public.uncompressed(),
                    &entropy,
                );
                let pair = Arc::new(pair.expect("both halves are of one key"));
                Self::new(Algorithm::$algorithm, Some(public.into()), move |message| {
                    let signature = pair.sign(&entropy, message);
                    signature.expect("the operating system provides entropy").as_ref().to_vec()
                })
            }
        }

        impl fmt::Display for $secret {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&pkcs::private_pem(KeyType::$curve, &self.0.to_bytes()))
            }
        }

        impl fmt::Debug for $secret {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($secret), "(of {})"), self.verifying_key())
            }
        }
    };
}

curve!(
    Es256,
    Es256SigningKey,
    P256,
    ES256,
    p256,
    32,
    33,
    ECDSA_P256_SHA256_FIXED,
    ECDSA_P256_SHA256_FIXED_SIGNING
);
curve!(
    Es384,
    Es384SigningKey,
    P384,
    ES384,
    p384,
    48,
    49,
    ECDSA_P384_SHA384_FIXED,
    ECDSA_P384_SHA384_FIXED_SIGNING
);

/// Returns `(r, order - s)`, the second valid form of the ECDSA signature `(r, s)`. Returns `None`
/// for other algorithms.
pub(crate) fn malleated_signature(algorithm: Algorithm, signature: &[u8]) -> Option<Vec<u8>> {
    const P256_ORDER: [u8; 32] =
        encoding::constant("ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551");
    const P384_ORDER: [u8; 48] = encoding::constant(
        "ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973",
    );
    let order: &[u8] = match algorithm {
        Algorithm::ES256 => &P256_ORDER,
        Algorithm::ES384 => &P384_ORDER,
        _ => return None,
    };
    let (r, s) = signature.split_at_checked(order.len())?;
    let mut malleated = [r, order].concat();
    let mut borrow = false;
    for (digit, s) in malleated[r.len()..].iter_mut().zip(s).rev() {
        (*digit, borrow) = digit.borrowing_sub(*s, borrow);
    }
    Some(malleated)
}
