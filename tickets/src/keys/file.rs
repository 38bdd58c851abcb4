//! Detects the format of a key file, and decodes the keys in it.

use super::{
    KeyError, encoding, jwk,
    key::{Key, Material},
    openssh, pkcs,
};

impl Key {
    /// Decodes a file that holds one usable key. Of several PEM blocks, the first key is used.
    pub(super) fn read(file: &[u8]) -> Result<Self, KeyError> {
        let mut keys = usable(Self::read_all(file)?)?;
        if keys.len() > 1 && encoding::text(file)?.is_some_and(|text| jwk::is_jwk(&text)) {
            return Err(KeyError::Several(keys.len()));
        }
        Ok(keys.swap_remove(0))
    }

    /// Decodes each key in a file. The outer error is about the file as a whole.
    pub(super) fn read_all(file: &[u8]) -> Result<Vec<Result<Self, KeyError>>, KeyError> {
        let binary = || pkcs::decode(file).unwrap_or_else(|| Ok(Material::Raw(file.to_vec())));
        let material = match encoding::text(file)?.map(without_comments) {
            None => binary(),
            Some(text) if text.is_empty() => Err(KeyError::Empty),
            Some(text) if jwk::is_jwk(&text) => return jwk::decode(&text),
            Some(text) if text.contains("-----BEGIN ") => return pem_blocks(&text),
            Some(text) if text.contains(|c: char| c.is_control() && !c.is_whitespace()) => binary(),
            Some(text) if openssh::is_public(&text) => {
                let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
                return Ok(lines.map(|line| openssh::public(line).map(Self::from)).collect());
            }
            Some(text) => {
                let decoded = encoding::hex(&text).or_else(|| encoding::base64(&text));
                let der = decoded.as_deref().and_then(pkcs::decode);
                der.unwrap_or(Ok(Material::Text { text, decoded }))
            }
        };
        Ok(vec![material.map(Self::from)])
    }
}

/// Returns the usable keys, of which there is at least one, or else the first error.
pub(super) fn usable<T>(keys: Vec<Result<T, KeyError>>) -> Result<Vec<T>, KeyError> {
    let error = keys.iter().find_map(|key| key.as_ref().err().copied());
    let keys: Vec<T> = keys.into_iter().flatten().collect();
    if keys.is_empty() { Err(error.unwrap_or(KeyError::NoKeys)) } else { Ok(keys) }
}

/// Returns true if a file is complete although it has no usable key, for the reason `error`. Such a
/// file revokes the keys that were loaded before it (TKT-14).
pub(super) fn is_well_formed(file: &[u8], error: KeyError) -> bool {
    let text = encoding::text(file).ok().flatten().map(without_comments).unwrap_or_default();
    match error {
        // A comment may hold a key that was taken out of use.
        _ if is_only_comments(&text) => true,
        KeyError::Empty => false,
        // JSON and PEM show where they end, so a key that fails in them was written that way.
        _ if jwk::is_jwk(&text) => jwk::decode(&text).is_ok(),
        KeyError::Encrypted => text.ends_with("-----") && text.contains("-----END "),
        _ if text.contains("-----BEGIN ") => pem_blocks(&text).is_ok(),
        KeyError::Algorithm { .. } | KeyError::Kind | KeyError::OpenSsh | KeyError::RsaSize(_) => {
            true
        }
        _ => text.strip_prefix('[').is_some_and(|rest| rest.trim_start() == "]"),
    }
}

/// Returns true if trimmed text has `#` comments and nothing else.
pub(super) fn is_only_comments(text: &str) -> bool {
    text.starts_with('#') && text.lines().all(|line| is_comment(line) || line.trim().is_empty())
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

/// Removes the comments from a list of PEM blocks or OpenSSH keys. Other text may be a secret, and
/// is kept.
fn without_comments(text: String) -> String {
    let rest = Vec::from_iter(text.lines().filter(|line| !is_comment(line))).join("\n");
    let rest = encoding::trim(&rest);
    if rest.contains("-----BEGIN ") || openssh::is_public(rest) { rest.into() } else { text }
}

/// Decodes each PEM block, except the parameters that `openssl ecparam` writes.
fn pem_blocks(text: &str) -> Result<Vec<Result<Key, KeyError>>, KeyError> {
    if text.contains("ENCRYPTED") {
        return Err(KeyError::Encrypted);
    }
    // The parser takes everything before an empty line for headers.
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    let blocks = pem::parse_many(lines.join("\n")).map_err(|_| KeyError::Pem)?;
    (blocks.len() == text.matches("-----BEGIN").count()).ok_or(KeyError::Pem)?;
    let keys =
        blocks.iter().filter(|block| block.tag() != "EC PARAMETERS").map(|block| {
            match block.tag() {
                "OPENSSH PRIVATE KEY" => openssh::private(block.contents()).map(Key::from),
                "CERTIFICATE" => Err(KeyError::Certificate),
                _ => pkcs::decode(block.contents()).unwrap_or(Err(KeyError::Kind)).map(Key::from),
            }
        });
    let keys: Vec<_> = keys.collect();
    if keys.is_empty() { Err(KeyError::Empty) } else { Ok(keys) }
}
