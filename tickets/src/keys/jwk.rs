//! Decodes JSON Web Keys and key sets (RFC 7517).

use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyOperations};
use serde::Deserialize as _;
use serde_json::Value;

use super::{
    KeyError, encoding,
    key::{Key, KeyType, Material},
    pkcs,
};

/// Returns true if the text is meant to be a JWK or JWKS, even if it is damaged. Such text is
/// public, so it must never be taken for a shared secret.
pub(super) fn is_jwk(text: &str) -> bool {
    let object = text.strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"'));
    object || text.contains("\"kty\"")
}

/// Decodes a JWK, or each key of a JWKS, which may have none.
pub(super) fn decode(text: &str) -> Result<Vec<Result<Key, KeyError>>, KeyError> {
    let json: Value = serde_json::from_str(text)
        .map_err(|error| KeyError::Json { line: error.line(), column: error.column() })?;
    match json.get("keys").unwrap_or(&json) {
        // Go encodes an empty list like this.
        Value::Null => Ok(Vec::new()),
        Value::Array(keys) => Ok(keys.iter().map(key).collect()),
        one if one.get("kty").is_some() => Ok(vec![key(one)]),
        _ => Err(KeyError::NoKeys),
    }
}

fn key(json: &Value) -> Result<Key, KeyError> {
    let Jwk { common, algorithm } = Jwk::deserialize(json).map_err(|_| KeyError::Invalid("JWK"))?;
    let signs = |operation| matches!(operation, &KeyOperations::Sign | &KeyOperations::Verify);
    // A SPIFFE bundle marks its token keys with `jwt-svid`, and its CA keys with `x509-svid`.
    if !matches!(json["use"].as_str(), None | Some("sig" | "jwt-svid"))
        || common.key_operations.as_ref().is_some_and(|all| !all.iter().any(signs))
    {
        return Err(KeyError::Purpose);
    }
    Ok(Key {
        algorithm: super::parse(json["alg"].as_str())?,
        material: material(&algorithm, json)?,
        id: common.key_id,
    })
}

/// Decodes the key itself. `jsonwebtoken` has no fields for private keys, so they come from `json`.
fn material(key: &AlgorithmParameters, json: &Value) -> Result<Material, KeyError> {
    const INVALID: KeyError = KeyError::Invalid("JWK");
    let bytes = |text: &str| encoding::base64(text).ok_or(INVALID);
    let field = |name: &str| bytes(json[name].as_str().ok_or(INVALID)?);
    let (kind, public) = match key {
        AlgorithmParameters::OctetKey(key) => return bytes(&key.value).map(Material::Secret),
        AlgorithmParameters::RSA(key) => {
            (KeyType::Rsa, pkcs::rsa_der(&[bytes(&key.n)?, bytes(&key.e)?]).ok_or(INVALID)?)
        }
        AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
            (KeyType::Ed25519, bytes(&key.x)?)
        }
        AlgorithmParameters::EllipticCurve(key) => {
            let (kind, size) = match key.curve {
                EllipticCurve::P256 => (KeyType::P256, 32),
                EllipticCurve::P384 => (KeyType::P384, 48),
                _ => return Err(KeyError::Kind),
            };
            (kind, [vec![4], padded(&bytes(&key.x)?, size), padded(&bytes(&key.y)?, size)].concat())
        }
        _ => return Err(KeyError::Kind),
    };
    let private = match kind {
        _ if json["d"].is_null() => return Ok(Material::Public(kind, public)),
        KeyType::Rsa => {
            let fields = ["n", "e", "d", "p", "q", "dp", "dq", "qi"].map(field);
            let integers: Result<Vec<_>, _> = [Ok(vec![0])].into_iter().chain(fields).collect();
            pkcs::rsa_der(&integers?).ok_or(INVALID)?
        }
        KeyType::Ed25519 => field("d")?,
        KeyType::P256 | KeyType::P384 => padded(&field("d")?, public.len() / 2),
    };
    Ok(Material::Private(kind, private))
}

/// Gives an integer its fixed size. Some libraries drop leading zeros, and some add a sign byte.
fn padded(integer: &[u8], size: usize) -> Vec<u8> {
    let digits = &integer[integer.iter().take_while(|byte| **byte == 0).count()..];
    [&vec![0; size.saturating_sub(digits.len())], digits].concat()
}
