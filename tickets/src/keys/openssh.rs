//! Decodes Ed25519 keys in OpenSSH's formats (`PROTOCOL.key` in its sources).

use super::{
    KeyError, encoding,
    key::{KeyType, Material},
};

const DAMAGED: KeyError = KeyError::Invalid("OpenSSH");

/// Returns true if the text is meant to be a public key, even if it is damaged. Such text must
/// never be taken for a shared secret.
pub(super) fn is_public(text: &str) -> bool {
    text.contains(" AAAA") && text.starts_with(['s', 'e'])
}

/// Decodes a line such as `ssh-ed25519 AAAA… comment`.
pub(super) fn public(line: &str) -> Result<Material, KeyError> {
    let blob = line.split_whitespace().nth(1).and_then(encoding::base64).ok_or(DAMAGED)?;
    Ok(Material::Public(KeyType::Ed25519, point(&mut &blob[..])?.to_vec()))
}

/// Decodes the contents of an `OPENSSH PRIVATE KEY` block.
pub(super) fn private(block: &[u8]) -> Result<Material, KeyError> {
    let mut rest = block.strip_prefix(b"openssh-key-v1\0").ok_or(DAMAGED)?;
    let (cipher, _kdf, _options) = (string(&mut rest)?, string(&mut rest)?, string(&mut rest)?);
    (cipher == b"none").ok_or(KeyError::Encrypted)?;
    let mut rest = rest.strip_prefix(&1_u32.to_be_bytes()).ok_or(DAMAGED)?;
    let (_public, private) = (string(&mut rest)?, string(&mut rest)?);
    // Two check numbers precede the key, whose secret part is the seed and then the point.
    let mut rest = private.get(8..).ok_or(DAMAGED)?;
    let point = point(&mut rest)?;
    let seed = string(&mut rest)?.strip_suffix(point).ok_or(DAMAGED)?;
    Ok(Material::Private(KeyType::Ed25519, seed.to_vec()))
}

/// Reads a key's type and its public part.
fn point<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], KeyError> {
    if string(bytes)? == b"ssh-ed25519" { string(bytes) } else { Err(KeyError::OpenSsh) }
}

/// Reads a string with a length prefix.
fn string<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], KeyError> {
    let (length, rest) = bytes.split_first_chunk().ok_or(DAMAGED)?;
    let (string, rest) =
        rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or(DAMAGED)?;
    *bytes = rest;
    Ok(string)
}
