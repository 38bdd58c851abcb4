//! The errors of key parsing.

/// The error returned when the input is not a valid key of the expected type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The input is empty or only whitespace.
    #[error("the key is empty")]
    Empty,
    /// The input is not a JWK, PEM, DER, hex or base64.
    #[error(
        "invalid key: expected JWK, PEM, DER, hexadecimal digits or base64; a text secret needs an \
         algorithm such as HS256"
    )]
    Unreadable,
    /// The key has the wrong length.
    #[error("invalid key length: expected {expected} bytes, found {found}")]
    Length {
        /// The required length in bytes.
        expected: usize,
        /// The actual length in bytes.
        found: usize,
    },
    /// The shared secret is too short to be secure.
    #[error("the secret is too short: expected at least {least} bytes, found {found}")]
    Short {
        /// The minimum length in bytes.
        least: usize,
        /// The actual length in bytes.
        found: usize,
    },
    /// The key belongs to a different algorithm.
    #[error("this key is for {found}, not for {expected}")]
    Algorithm {
        /// The algorithm that was asked for.
        expected: &'static str,
        /// The algorithm that the key is for.
        found: &'static str,
    },
    /// The key's format does not identify an algorithm, and none was given.
    #[error("the key does not say which algorithm it is for; name one")]
    Unnamed,
    /// The key type or algorithm is not supported, such as P-521.
    #[error("this key type or algorithm is not supported")]
    Kind,
    /// A private key was given where a public key is required.
    #[error("this is a private key; expected a public key")]
    Private,
    /// A public key was given where a private key is required.
    #[error("this is a public key; expected a private key")]
    Public,
    /// The private key is encrypted with a password.
    #[error("this key is encrypted; decrypt it first")]
    Encrypted,
    /// The input is a certificate rather than a bare key.
    #[error("this is a certificate; extract its public key first")]
    Certificate,
    /// The bytes are not a valid point or scalar, or are a weak key whose signatures can be forged.
    #[error("not a valid key for {0}")]
    Invalid(&'static str),
    /// A PEM block is truncated or damaged.
    #[error("invalid PEM: a block is truncated or is not base64")]
    Pem,
    /// A JWK or JWKS is not valid JSON.
    #[error(
        "invalid JWK or JWKS: the JSON is truncated or malformed at line {line}, column {column}"
    )]
    Json {
        /// The line of the error, starting at 1.
        line: usize,
        /// The column of the error, starting at 1.
        column: usize,
    },
    /// The JSON document contains no keys.
    #[error("no keys found: expected a JWK with `kty`, or a JWKS with a non-empty `keys` array")]
    NoKeys,
    /// The `use` or `key_ops` of a JWK does not allow signatures.
    #[error("this JWK is not for signatures, according to its `use` or `key_ops`")]
    Purpose,
    /// A JWKS has this many keys, where one key is required.
    #[error("expected one key, found a JWKS with {0}")]
    Several(usize),
    /// The modulus of an RSA key has this many bits, which is too few or too many.
    #[error("invalid RSA key size: expected 2048 to 8192 bits, found {0}")]
    RsaSize(usize),
    /// The key is in OpenSSH's format, and is not an Ed25519 key.
    #[error(
        "only Ed25519 keys are read in OpenSSH's format; convert a public key with `ssh-keygen -e \
         -m PKCS8`, or a copy of a private key with `ssh-keygen -p -m PKCS8`"
    )]
    OpenSsh,
    /// The file begins as UTF-16, but is truncated or continues in another encoding.
    #[error("the file begins as UTF-16, but does not continue so; save all of it as UTF-8")]
    Utf16,
}
