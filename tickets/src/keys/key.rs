//! A decoded key, before it is bound to an algorithm.

use jsonwebtoken::Algorithm;

use super::KeyError;

/// A key as its file describes it.
pub(super) struct Key {
    pub(super) material: Material,
    /// The `kid` of a JWK.
    pub(super) id: Option<String>,
    /// The `alg` of a JWK.
    pub(super) algorithm: Option<Algorithm>,
}

/// The bytes of a key, and what the file says about them.
pub(super) enum Material {
    /// A point, or an RSA key in PKCS#1.
    Public(KeyType, Vec<u8>),
    /// A scalar, a seed, or an RSA key in PKCS#1.
    Private(KeyType, Vec<u8>),
    /// The shared secret of an `oct` JWK.
    Secret(Vec<u8>),
    /// Binary data of unknown type.
    Raw(Vec<u8>),
    /// Text of unknown type, and its value if it is valid hex or base64.
    Text { text: String, decoded: Option<Vec<u8>> },
}

/// The supported types of key pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyType {
    P256,
    P384,
    Ed25519,
    Rsa,
}

impl KeyType {
    /// Returns the default algorithm for keys of this type.
    pub(super) const fn algorithm(self) -> Algorithm {
        match self {
            Self::P256 => Algorithm::ES256,
            Self::P384 => Algorithm::ES384,
            Self::Ed25519 => Algorithm::EdDSA,
            Self::Rsa => Algorithm::RS256,
        }
    }

    /// Returns the error for using a key of this type with the algorithm `expected`.
    pub(super) const fn mismatch(self, expected: Algorithm) -> KeyError {
        let found = if matches!(self, Self::Rsa) { "RSA" } else { super::name(self.algorithm()) };
        KeyError::Algorithm { expected: super::name(expected), found }
    }
}

impl Key {
    /// Returns the algorithm to use this key with: the requested one, or else the file's.
    pub(super) fn algorithm(&self, asked: Option<Algorithm>) -> Result<Algorithm, KeyError> {
        match (asked, self.algorithm, &self.material) {
            (Some(asked), Some(own), _) if asked != own => {
                Err(KeyError::Algorithm { expected: super::name(asked), found: super::name(own) })
            }
            (Some(algorithm), ..) | (_, Some(algorithm), _) => Ok(algorithm),
            (.., Material::Public(kind, _) | Material::Private(kind, _)) => Ok(kind.algorithm()),
            (.., Material::Secret(_)) => Ok(Algorithm::HS256),
            (.., Material::Text { decoded: None, .. }) => Err(KeyError::Unreadable),
            (.., Material::Text { .. } | Material::Raw(_)) => Err(KeyError::Unnamed),
        }
    }

    /// Returns the bytes of one half of a key pair. Fails if the file identifies a different type
    /// or the other half.
    pub(super) fn half(&self, kind: KeyType, private: bool) -> Result<&[u8], KeyError> {
        match &self.material {
            Material::Public(other, _) | Material::Private(other, _) if *other != kind => {
                Err(other.mismatch(kind.algorithm()))
            }
            Material::Private(..) if !private => Err(KeyError::Private),
            Material::Public(..) if private => Err(KeyError::Public),
            Material::Secret(_) => {
                Err(KeyError::Algorithm { expected: super::name(kind.algorithm()), found: "HMAC" })
            }
            Material::Public(_, bytes) | Material::Private(_, bytes) | Material::Raw(bytes) => {
                Ok(bytes)
            }
            Material::Text { decoded, .. } => decoded.as_deref().ok_or(KeyError::Unreadable),
        }
    }
}

impl From<Material> for Key {
    fn from(material: Material) -> Self {
        Self { material, id: None, algorithm: None }
    }
}
