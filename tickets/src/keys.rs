//! The keys that sign and verify JWT tickets.

mod ecdsa;
mod eddsa;
mod encoding;
mod error;
mod file;
mod hmac;
mod jwk;
mod key;
mod openssh;
mod pkcs;
mod rsa;
mod set;

use std::{
    cmp::Reverse,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use jsonwebtoken::{Algorithm, Header};
use mosaik_proto::ids::Digest;

use self::key::{Key, Material};
pub(crate) use self::{
    ecdsa::malleated_signature,
    encoding::{constant, is_blank},
};
pub use self::{
    ecdsa::{Es256, Es256SigningKey, Es384, Es384SigningKey},
    eddsa::{EdDsa, EdDsaSigningKey},
    error::KeyError,
    hmac::{Hs256, Hs384, Hs512},
    set::KeySet,
};
use crate::field_hasher::FieldHasher;

/// A key of any algorithm that verifies tickets. Convert one from a specific type, such as
/// [`EdDsa`].
#[derive(Clone, derive_more::Debug)]
#[debug("VerifyingKey({}, {:?})", self.algorithm(), self.fingerprint())]
pub struct VerifyingKey {
    verifier: Arc<Verifier>,
    id: Option<Arc<str>>,
}

struct Verifier {
    /// The accepted algorithms. Only an RSA key can have more than one.
    algorithms: Box<[Algorithm]>,
    fingerprint: Digest,
    verify: Box<Verify>,
    /// Higher than that of the other candidates when this key last verified a token.
    recency: AtomicU64,
}

type Verify = dyn Fn(Algorithm, &[u8], &[u8]) -> bool + Send + Sync;
type Sign = dyn Fn(&[u8]) -> Vec<u8> + Send + Sync;

impl VerifyingKey {
    fn new(
        algorithm: Algorithm,
        material: &[u8],
        verify: impl Fn(&[u8], &[u8]) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self::for_algorithms(&[algorithm], material, move |_, message, signature| {
            verify(message, signature)
        })
    }

    fn for_algorithms(
        algorithms: &[Algorithm],
        material: &[u8],
        verify: impl Fn(Algorithm, &[u8], &[u8]) -> bool + Send + Sync + 'static,
    ) -> Self {
        let mut fields = FieldHasher::new("mosaik tickets: a key");
        algorithms.iter().for_each(|algorithm| _ = fields.text("algorithm", name(*algorithm)));
        let fingerprint = fields.bytes("key", material).digest();
        let verifier = Verifier {
            algorithms: algorithms.into(),
            fingerprint,
            verify: Box::new(verify),
            recency: AtomicU64::new(0),
        };
        Self { verifier: Arc::new(verifier), id: None }
    }

    /// Creates a key that verifies with a custom function, for example for a key in a hardware
    /// module.
    ///
    /// `name` must identify the key uniquely, as its public bytes would. `verify` receives the
    /// signed message and the signature. It runs on the node's event loop and must not block.
    ///
    /// # Errors
    /// Returns [`KeyError::Kind`] unless the algorithm is HS256 to HS512, ES256, ES384, EdDSA,
    /// RS256 to RS512, or PS256 to PS512.
    pub fn custom(
        algorithm: &str,
        name: impl AsRef<[u8]>,
        verify: impl Fn(&[u8], &[u8]) -> bool + Send + Sync + 'static,
    ) -> Result<Self, KeyError> {
        let algorithm = self::algorithm(algorithm)?;
        Ok(Self::new(algorithm, &[b"custom ", name.as_ref()].concat(), verify))
    }

    /// Parses a file with one key. For a JWKS, use [`read_all`](Self::read_all).
    ///
    /// JWK, PEM, DER and OpenSSH keys identify their type. For hex, base64, raw bytes or a text secret,
    /// `algorithm` is required. An RSA key accepts RS256 to RS512 and PS256 to PS512, unless
    /// `algorithm` or its JWK names one. A shared secret in hex or base64 accepts tokens that were
    /// signed with the decoded bytes or with the text itself.
    ///
    /// Line endings and a byte-order mark make no difference. RSA keys have 2048 to 8192 bits, or
    /// up to 4096 for signing; create them with `openssl genrsa`. A shared secret has at least 32
    /// bytes, or 48 for HS384 and 64 for HS512.
    ///
    /// # Errors
    /// Returns [`KeyError`] if the input is not a valid key of that algorithm.
    pub fn read(file: &[u8], algorithm: Option<&str>) -> Result<Self, KeyError> {
        Self::from_key(&Key::read(file)?, parse(algorithm)?)
    }

    /// Parses every key in a file: a JWKS, a SPIFFE bundle, several PEM blocks, or anything that
    /// [`read`](Self::read) accepts. A private key stands for its public key.
    ///
    /// Keys that cannot verify tickets are skipped, as RFC 7517 recommends: encryption keys, keys of
    /// an unknown type or invalid value, and keys that are not for `algorithm`.
    ///
    /// To follow an issuer's changes, use [`KeySet::load`], which also applies the removal of its
    /// last key.
    ///
    /// ```
    /// use mosaik::tickets::{Jwt, KeySet, VerifyingKey};
    ///
    /// let jwks = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "2030-01",
    ///                          "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;
    /// let keys = KeySet::new("login.example");
    /// keys.replace(VerifyingKey::read_all(jwks.as_bytes(), None)?);
    /// let validator = Jwt::with_keys(&keys);
    /// # Ok::<(), mosaik_tickets::KeyError>(())
    /// ```
    ///
    /// # Errors
    /// Returns [`KeyError`] if the file is damaged or has no usable key.
    #[doc(alias("jwks", "from_jwks"))]
    pub fn read_all(file: &[u8], algorithm: Option<&str>) -> Result<Vec<Self>, KeyError> {
        let algorithm = parse(algorithm)?;
        let public = |key: Key| match key.material {
            Material::Private(..) => {
                SigningKey::from_key(&key, algorithm)?.public.ok_or(KeyError::Private)
            }
            _ => Self::from_key(&key, algorithm),
        };
        let all: Vec<_> = Key::read_all(file)?.into_iter().map(|key| public(key?)).collect();
        let usable = file::usable(all.clone())?;
        for (key, position) in all.iter().zip(1..) {
            if let Err(error) = key {
                tracing::info!(position, %error, "skipped a key of a key file");
            }
        }
        Ok(usable)
    }

    fn from_key(key: &Key, asked: Option<Algorithm>) -> Result<Self, KeyError> {
        let public = match key.algorithm(asked)? {
            Algorithm::HS256 => Hs256::verifying_key(key),
            Algorithm::HS384 => Hs384::verifying_key(key),
            Algorithm::HS512 => Hs512::verifying_key(key),
            Algorithm::ES256 => Es256::from_key(key).map(Self::from),
            Algorithm::ES384 => Es384::from_key(key).map(Self::from),
            Algorithm::EdDSA => EdDsa::from_key(key).map(Self::from),
            _ => rsa::verifying_key(key, asked.or(key.algorithm)),
        };
        Ok(Self { id: key.id.as_deref().map(Arc::from), ..public? })
    }

    /// Sets the key id. The key is then not tried for tokens with a different `kid`.
    #[must_use]
    pub fn with_id(self, id: &str) -> Self {
        Self { id: Some(id.into()), ..self }
    }

    /// Returns the key id (`kid`), if the key has one.
    #[must_use]
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Returns the name of the algorithm, as in a JWT's `alg` header. For an RSA key that accepts
    /// several, this is RS256.
    #[must_use]
    pub fn algorithm(&self) -> &'static str {
        name(self.algorithms()[0])
    }

    /// Returns a hash that identifies this key without revealing a secret.
    #[must_use]
    pub fn fingerprint(&self) -> &Digest {
        &self.verifier.fingerprint
    }

    /// Returns true if `signature` is valid for `message`, the `header.claims` part of a token,
    /// under this key's [`algorithm`](Self::algorithm).
    #[must_use]
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        self.verify_as(self.algorithms()[0], message, signature)
    }

    /// Returns the candidate that verifies a signature.
    ///
    /// An issuer signs with one or two of its keys at a time, so the most recently used is tried first.
    /// That only orders the checks: a key that is no candidate is never tried, and each candidate is.
    pub(crate) fn find_signer<'k>(
        mut candidates: Vec<&'k Self>,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Option<&'k Self> {
        let recency = |key: &Self| key.verifier.recency.load(Relaxed);
        // Other threads change the numbers, and a sort may panic unless it reads each only once.
        candidates.sort_by_cached_key(|key| Reverse(recency(key)));
        let signer = candidates.iter().find(|key| key.verify_as(algorithm, message, signature))?;
        signer.verifier.recency.fetch_max(recency(candidates[0]) + 1, Relaxed);
        Some(signer)
    }

    fn verify_as(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        self.algorithms().contains(&algorithm)
            && (self.verifier.verify)(algorithm, message, signature)
    }

    pub(crate) fn algorithms(&self) -> &[Algorithm] {
        &self.verifier.algorithms
    }

    /// Returns true if the keys are equal and also have the same id.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self == other && self.id == other.id
    }
}

impl PartialEq for VerifyingKey {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint() == other.fingerprint()
    }
}

impl Eq for VerifyingKey {}

/// A key of any algorithm that signs tickets. Convert one from a specific type, such as
/// [`EdDsaSigningKey`].
#[derive(Clone, derive_more::Debug)]
#[debug("SigningKey({})", self.algorithm())]
pub struct SigningKey {
    algorithm: Algorithm,
    id: Option<String>,
    public: Option<VerifyingKey>,
    sign: Arc<Sign>,
}

impl SigningKey {
    fn new(
        algorithm: Algorithm,
        public: Option<VerifyingKey>,
        sign: impl Fn(&[u8]) -> Vec<u8> + Send + Sync + 'static,
    ) -> Self {
        Self { algorithm, id: None, public, sign: Arc::new(sign) }
    }

    /// Creates a key that signs with a custom function, for example one that calls a hardware
    /// module. `sign` receives the message and returns the signature.
    ///
    /// # Errors
    /// Returns [`KeyError::Kind`] if `algorithm` is not a known JWT algorithm.
    pub fn custom(
        algorithm: &str,
        sign: impl Fn(&[u8]) -> Vec<u8> + Send + Sync + 'static,
    ) -> Result<Self, KeyError> {
        Ok(Self::new(self::algorithm(algorithm)?, None, sign))
    }

    /// Parses the contents of a key file, in the formats of [`VerifyingKey::read`]. An RSA key
    /// signs with RS256, unless `algorithm` or its JWK names a different one.
    ///
    /// # Errors
    /// Returns [`KeyError`] if the input is not a valid private key or shared secret.
    pub fn read(file: &[u8], algorithm: Option<&str>) -> Result<Self, KeyError> {
        Self::from_key(&Key::read(file)?, parse(algorithm)?)
    }

    /// Parses a shared secret as most JWT libraries use it: the text itself is the secret, even if
    /// it is valid hex or base64. Surrounding whitespace is ignored.
    ///
    /// # Errors
    /// Returns [`KeyError`] if the text is too short or is a key in another format, or if
    /// `algorithm` is not HS256, HS384 or HS512.
    #[doc(hidden)]
    pub fn read_text_secret(file: &[u8], algorithm: &str) -> Result<Self, KeyError> {
        let mut key = Key::read(file)?;
        let Material::Text { text, .. } = key.material else {
            return Err(KeyError::Invalid("use as a text secret"));
        };
        key.material = Material::Secret(text.into_bytes());
        Self::from_key(&key, parse(Some(algorithm))?)
    }

    fn from_key(key: &Key, asked: Option<Algorithm>) -> Result<Self, KeyError> {
        let private = match key.algorithm(asked)? {
            Algorithm::HS256 => Hs256::from_key(key).map(Self::from),
            Algorithm::HS384 => Hs384::from_key(key).map(Self::from),
            Algorithm::HS512 => Hs512::from_key(key).map(Self::from),
            Algorithm::ES256 => Es256SigningKey::from_key(key).map(Self::from),
            Algorithm::ES384 => Es384SigningKey::from_key(key).map(Self::from),
            Algorithm::EdDSA => EdDsaSigningKey::from_key(key).map(Self::from),
            _ => rsa::signing_key(key, asked.or(key.algorithm)),
        };
        Ok(key.id.as_deref().into_iter().fold(private?, Self::with_id))
    }

    /// Sets the key id, which tickets name in their `kid` header. The default is the `kid` of a JWK.
    #[must_use]
    pub fn with_id(self, id: &str) -> Self {
        Self { id: Some(id.into()), public: self.public.map(|key| key.with_id(id)), ..self }
    }

    /// Returns the name of the algorithm, as in a JWT's `alg` header.
    #[must_use]
    pub fn algorithm(&self) -> &'static str {
        name(self.algorithm)
    }

    /// Returns the matching verifying key, or `None` for a [`custom`](Self::custom) key.
    #[must_use]
    pub const fn verifying_key(&self) -> Option<&VerifyingKey> {
        self.public.as_ref()
    }

    /// Returns the header of the tokens that this key signs.
    pub(crate) fn header(&self) -> Header {
        Header { kid: self.id.clone(), ..Header::new(self.algorithm) }
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Vec<u8> {
        (self.sign)(message)
    }
}

fn parse(algorithm: Option<&str>) -> Result<Option<Algorithm>, KeyError> {
    algorithm.map(self::algorithm).transpose()
}

/// Parses the name of an algorithm. RFC 9864 replaces the name `EdDSA` with `Ed25519`.
pub(crate) fn algorithm(name: &str) -> Result<Algorithm, KeyError> {
    if name == "Ed25519" { Ok(Algorithm::EdDSA) } else { name.parse().map_err(|_| KeyError::Kind) }
}

/// Returns the name of an algorithm, as in a JWT's `alg` header.
pub(crate) const fn name(algorithm: Algorithm) -> &'static str {
    match algorithm {
        Algorithm::HS256 => "HS256",
        Algorithm::HS384 => "HS384",
        Algorithm::HS512 => "HS512",
        Algorithm::ES256 => "ES256",
        Algorithm::ES384 => "ES384",
        Algorithm::EdDSA => "EdDSA",
        Algorithm::RS256 => "RS256",
        Algorithm::RS384 => "RS384",
        Algorithm::RS512 => "RS512",
        Algorithm::PS256 => "PS256",
        Algorithm::PS384 => "PS384",
        Algorithm::PS512 => "PS512",
        _ => "another algorithm",
    }
}
