//! Converts keys from and to SPKI, PKCS#8, SEC 1 and PKCS#1, with RustCrypto's format crates.

use pem::{EncodeConfig, LineEnding, Pem};
use pkcs8::{
    AlgorithmIdentifierRef, ObjectIdentifier, PrivateKeyInfoRef, SubjectPublicKeyInfoRef,
    der::{
        AnyRef, Decode, Encode,
        asn1::{BitStringRef, OctetStringRef, UintRef},
    },
};
use sec1::EcPrivateKey;

use super::{
    KeyError,
    key::{KeyType, Material},
};

const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
const P384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.34");
const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");

/// Decodes a DER key. Returns `None` if the bytes are not one, and an error if its type is
/// unsupported.
pub(super) fn decode(der: &[u8]) -> Option<Result<Material, KeyError>> {
    if let Ok(key) = SubjectPublicKeyInfoRef::from_der(der) {
        let bytes = key.subject_public_key.as_bytes()?.to_vec();
        return Some(key_type(&key.algorithm).map(|kind| Material::Public(kind, bytes)));
    }
    if let Ok(key) = EcPrivateKey::from_der(der) {
        let kind = curve(key.parameters?.named_curve());
        return Some(kind.map(|kind| Material::Private(kind, key.private_key.to_vec())));
    }
    // PKCS#1 keys are sequences of integers.
    match Vec::<UintRef<'_>>::from_der(der).map(|integers| integers.len()) {
        Ok(2) => Some(Ok(Material::Public(KeyType::Rsa, der.to_vec()))),
        Ok(9) => Some(Ok(Material::Private(KeyType::Rsa, der.to_vec()))),
        _ => decode_pkcs8(der),
    }
}

fn decode_pkcs8(der: &[u8]) -> Option<Result<Material, KeyError>> {
    // `PrivateKeyInfo` rejects the optional public key as ring 0.16 encoded it, so the optional
    // fields are not decoded.
    let fields = Vec::<AnyRef<'_>>::from_der(der).ok()?;
    let [version, algorithm, key, ..] = fields[..] else { return None };
    version.decode_as::<u8>().ok()?;
    let key = key.decode_as::<&OctetStringRef>().ok()?.as_bytes();
    let kind = match key_type(&algorithm.decode_as().ok()?) {
        Ok(kind) => kind,
        Err(error) => return Some(Err(error)),
    };
    let bytes = match kind {
        KeyType::Rsa => key,
        KeyType::Ed25519 => <&OctetStringRef>::from_der(key).ok()?.as_bytes(),
        KeyType::P256 | KeyType::P384 => EcPrivateKey::from_der(key).ok()?.private_key,
    };
    Some(Ok(Material::Private(kind, bytes.to_vec())))
}

fn key_type(algorithm: &AlgorithmIdentifierRef<'_>) -> Result<KeyType, KeyError> {
    match algorithm.oid {
        ED25519 => Ok(KeyType::Ed25519),
        RSA => Ok(KeyType::Rsa),
        EC => curve(algorithm.parameters_oid().ok()),
        _ => Err(KeyError::Kind),
    }
}

const fn curve(name: Option<ObjectIdentifier>) -> Result<KeyType, KeyError> {
    match name {
        Some(P256) => Ok(KeyType::P256),
        Some(P384) => Ok(KeyType::P384),
        _ => Err(KeyError::Kind),
    }
}

/// Encodes the big-endian integers of an RSA key as PKCS#1.
pub(super) fn rsa_der(integers: &[Vec<u8>]) -> Option<Vec<u8>> {
    let integers = integers.iter().map(|bytes| UintRef::new(bytes).ok());
    integers.collect::<Option<Vec<_>>>()?.to_der().ok()
}

/// Returns the size of a PKCS#1 public key's modulus in bits.
pub(super) fn rsa_bits(public: &[u8]) -> Option<usize> {
    let [modulus, _] = Vec::<UintRef<'_>>::from_der(public).ok()?[..] else { return None };
    let bytes = modulus.as_bytes();
    Some(bytes.len() * 8 - bytes.first()?.leading_zeros() as usize)
}

/// Encodes the scalar or seed of an elliptic-curve key as PKCS#8 in PEM.
pub(super) fn private_pem(kind: KeyType, secret: &[u8]) -> String {
    let inner = match kind {
        KeyType::Ed25519 => OctetStringRef::new(secret).and_then(|seed| seed.to_der()),
        _ => EcPrivateKey { private_key: secret, parameters: None, public_key: None }.to_der(),
    };
    let inner = inner.expect("a key is short");
    let key = OctetStringRef::new(&inner).expect("a key is short");
    pem("PRIVATE KEY", &PrivateKeyInfoRef::new(identifier(kind), key))
}

/// Encodes the point of an elliptic-curve key as SPKI in PEM.
pub(super) fn public_pem(kind: KeyType, point: &[u8]) -> String {
    let subject_public_key = BitStringRef::from_bytes(point).expect("a key is short");
    pem("PUBLIC KEY", &SubjectPublicKeyInfoRef { algorithm: identifier(kind), subject_public_key })
}

fn identifier(kind: KeyType) -> AlgorithmIdentifierRef<'static> {
    let (oid, parameters) = match kind {
        KeyType::P256 => (EC, Some((&P256).into())),
        KeyType::P384 => (EC, Some((&P384).into())),
        KeyType::Ed25519 => (ED25519, None),
        KeyType::Rsa => (RSA, Some(AnyRef::NULL)),
    };
    AlgorithmIdentifierRef { oid, parameters }
}

fn pem(label: &str, key: &impl Encode) -> String {
    let block = Pem::new(label, key.to_der().expect("a key is short"));
    pem::encode_config(&block, EncodeConfig::new().set_line_ending(LineEnding::LF))
}
