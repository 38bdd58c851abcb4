//! RSA keys, for the algorithms RS256 to RS512 (PKCS#1 v1.5) and PS256 to PS512 (PSS).

use std::ops::RangeInclusive;

use jsonwebtoken::Algorithm;
use ring::{
    rand::SystemRandom,
    signature::{self, RsaEncoding, RsaKeyPair, RsaParameters, UnparsedPublicKey},
};

use super::{
    KeyError, SigningKey, VerifyingKey,
    key::{Key, KeyType},
    pkcs,
};

/// The supported sizes of a modulus.
const BITS: RangeInclusive<usize> = 2_048..=8_192;

/// The RSA algorithms. The first is the default.
const ALGORITHMS: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// Creates a key that verifies `only` one algorithm, or else every RSA algorithm.
pub(super) fn verifying_key(key: &Key, only: Option<Algorithm>) -> Result<VerifyingKey, KeyError> {
    from_pkcs1(key.half(KeyType::Rsa, false)?, only)
}

/// Creates a key that signs with `only` this algorithm, or else with RS256.
pub(super) fn signing_key(key: &Key, only: Option<Algorithm>) -> Result<SigningKey, KeyError> {
    let algorithm = only.unwrap_or(ALGORITHMS[0]);
    let (_, padding) = scheme(algorithm).ok_or(KeyError::Kind)?;
    let pair = RsaKeyPair::from_der(key.half(KeyType::Rsa, true)?);
    let pair = pair.map_err(|_| KeyError::Invalid("RSA signing, which needs 2048 to 4096 bits"))?;
    let sign = |pair: &RsaKeyPair, padding, message: &[u8]| {
        let mut signature = vec![0; pair.public().modulus_len()];
        pair.sign(padding, &SystemRandom::new(), message, &mut signature).map(|()| signature)
    };
    // ring detects a damaged private exponent only when it signs.
    sign(&pair, padding, &[]).map_err(|_| KeyError::Invalid("RSA"))?;
    let public = from_pkcs1(pair.public().as_ref(), only)?;
    Ok(SigningKey::new(algorithm, Some(public), move |message| {
        sign(&pair, padding, message).expect("the operating system provides entropy")
    }))
}

fn from_pkcs1(der: &[u8], only: Option<Algorithm>) -> Result<VerifyingKey, KeyError> {
    let bits = pkcs::rsa_bits(der).ok_or(KeyError::Invalid("RSA"))?;
    BITS.contains(&bits).ok_or(KeyError::RsaSize(bits))?;
    let algorithms = only.as_ref().map_or(&ALGORITHMS[..], std::slice::from_ref);
    let key = der.to_vec();
    Ok(VerifyingKey::for_algorithms(algorithms, der, move |algorithm, message, signature| {
        scheme(algorithm).is_some_and(|(parameters, _)| {
            UnparsedPublicKey::new(parameters, &key).verify(message, signature).is_ok()
        })
    }))
}

/// Returns ring's parameters for verifying and signing, or `None` if the algorithm is not RSA.
fn scheme(algorithm: Algorithm) -> Option<(&'static RsaParameters, &'static dyn RsaEncoding)> {
    Some(match algorithm {
        Algorithm::RS256 => (&signature::RSA_PKCS1_2048_8192_SHA256, &signature::RSA_PKCS1_SHA256),
        Algorithm::RS384 => (&signature::RSA_PKCS1_2048_8192_SHA384, &signature::RSA_PKCS1_SHA384),
        Algorithm::RS512 => (&signature::RSA_PKCS1_2048_8192_SHA512, &signature::RSA_PKCS1_SHA512),
        Algorithm::PS256 => (&signature::RSA_PSS_2048_8192_SHA256, &signature::RSA_PSS_SHA256),
        Algorithm::PS384 => (&signature::RSA_PSS_2048_8192_SHA384, &signature::RSA_PSS_SHA384),
        Algorithm::PS512 => (&signature::RSA_PSS_2048_8192_SHA512, &signature::RSA_PSS_SHA512),
        _ => return None,
    })
}
