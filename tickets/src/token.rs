//! Parses a JWT: `header.claims.signature`, each part in URL-safe base64 without padding.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::Algorithm;
use mosaik_proto::{
    ids::{TicketClass, UniqueId},
    tickets::Refusal,
};
use serde_json::Value;

use crate::{
    claims::{Claims, object},
    keys::{self, VerifyingKey},
    rejection::{Rejection, any_of, quoted},
};

/// The size limit for a token. Tokens that list a user's permissions can have a few KiB.
pub(crate) const TOKEN_BYTES: usize = 16 * 1024;

/// A parsed but unverified JWT.
#[derive(Clone, Debug)]
pub(crate) struct Token<'a> {
    pub(crate) algorithm: Algorithm,
    /// The `kid` of the header.
    key_id: Option<String>,
    pub(crate) claims: Claims,
    /// The encoded header and claims, which the signature covers.
    pub(crate) signed: &'a [u8],
    pub(crate) signature: Vec<u8>,
}

impl<'a> Token<'a> {
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, Rejection> {
        if bytes.len() > TOKEN_BYTES {
            let detail = format!("{} bytes exceed the limit of {TOKEN_BYTES}", bytes.len());
            return Err(Rejection::new(Refusal::TooLarge, detail));
        }
        if bytes.is_empty() {
            return Err(Rejection::malformed("expected a JWT, found no text"));
        }
        let mut parts = bytes.split(|byte| *byte == b'.');
        let (Some(head), Some(claims), Some(signature), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(Rejection::malformed("expected three dot-separated parts"));
        };
        let header = object(&decode_part(head)?).map_err(Rejection::malformed)?;
        let Some(algorithm) = header.get("alg").and_then(Value::as_str) else {
            return Err(Rejection::malformed("the header has no `alg`"));
        };
        if let Some(name) = REJECTED_HEADERS.iter().find(|name| header.contains_key(**name)) {
            return Err(Rejection::new(Refusal::Unsupported, format!("`{name}` in the header")));
        }
        let Ok(algorithm) = keys::algorithm(algorithm) else {
            let detail = format!("the algorithm \"{}\"", quoted(algorithm));
            return Err(Rejection::new(Refusal::Unsupported, detail));
        };
        Ok(Self {
            algorithm,
            key_id: header.get("kid").and_then(Value::as_str).map(str::to_owned),
            claims: Claims::read(&decode_part(claims)?).map_err(Rejection::malformed)?,
            signed: &bytes[..=head.len() + claims.len()],
            signature: decode_part(signature)?,
        })
    }

    /// Fails if the signature is shorter than any of its algorithm, as in a half-written file.
    pub(crate) fn check_complete(&self) -> Result<(), Rejection> {
        let found = self.signature.len();
        let complete = match self.algorithm {
            Algorithm::HS256 => found == 32,
            Algorithm::HS384 => found == 48,
            Algorithm::HS512 | Algorithm::ES256 | Algorithm::EdDSA => found == 64,
            Algorithm::ES384 => found == 96,
            _ => found >= 256 && found.is_multiple_of(64),
        };
        let detail = || format!("a signature of {found} bytes is truncated or damaged");
        if complete { Ok(()) } else { Err(Rejection::malformed(detail())) }
    }

    /// Returns the keys that may have signed this token, or explains why there are none.
    pub(crate) fn candidates<'k>(
        &self,
        keys: &'k [VerifyingKey],
    ) -> Result<Vec<&'k VerifyingKey>, Rejection> {
        let mismatch = |name, expected, found: &str| {
            Err(Rejection::mismatch(Refusal::Unsupported, name, expected, Some(&found.into())))
        };
        if keys.is_empty() {
            return Err(Rejection::new(Refusal::Unsupported, "the key set is empty"));
        }
        let kid = self.key_id.as_deref();
        let named = |key: &&VerifyingKey| key.id().zip(kid).is_none_or(|(id, kid)| id == kid);
        let mut found: Vec<_> = keys.iter().filter(named).collect();
        if found.is_empty() {
            let ids = any_of(keys.iter().filter_map(VerifyingKey::id));
            return mismatch("kid", ids, kid.unwrap_or_default());
        }
        found.retain(|key| key.algorithms().contains(&self.algorithm));
        if found.is_empty() {
            let accepted = keys.iter().filter(named).flat_map(VerifyingKey::algorithms);
            let accepted: BTreeSet<_> = accepted.copied().map(keys::name).collect();
            return mismatch("alg", any_of(accepted), keys::name(self.algorithm));
        }
        Ok(found)
    }

    /// Returns the ticket ids of this token. ECDSA gives two, because anyone can derive a second
    /// valid signature from the first, and revocation must cover both.
    pub(crate) fn ids(&self, class: TicketClass) -> Vec<UniqueId> {
        let id = |signature: &[u8]| {
            let signature = URL_SAFE_NO_PAD.encode(signature);
            class.derive([self.signed, b".", signature.as_bytes()].concat())
        };
        let malleated = keys::malleated_signature(self.algorithm, &self.signature);
        [&self.signature].into_iter().chain(&malleated).map(|signature| id(signature)).collect()
    }
}

/// Header parameters that are rejected: an embedded key, critical extensions and encryption.
///
/// Providers often send `jku`, `x5u` and `x5c`, and some set `cty` or `zip` on plain tokens. Those
/// are ignored. Claims that really are nested or compressed fail to parse as JSON.
const REJECTED_HEADERS: [&str; 4] = ["jwk", "crit", "b64", "enc"];

/// Extracts a token from text as people copy it: in quotes, as an HTTP header, or wrapped.
pub(crate) fn extract(text: &str) -> String {
    let is_quote = |c| matches!(c, '"' | '\'' | '`' | '‘' | '’' | '“' | '”');
    let mut text = text.trim_matches(|c| keys::is_blank(c) || is_quote(c));
    for prefix in ["authorization:", "bearer"] {
        if let Some((start, rest)) = text.split_at_checked(prefix.len())
            && start.eq_ignore_ascii_case(prefix)
        {
            text = rest.trim_start_matches(|c| keys::is_blank(c) || is_quote(c));
        }
    }
    text.replace(keys::is_blank, "")
}

/// Decodes one part of a token. Only canonical base64 is accepted: no padding, spaces or spare
/// bits.
fn decode_part(part: &[u8]) -> Result<Vec<u8>, Rejection> {
    URL_SAFE_NO_PAD.decode(part).map_err(|_| {
        let is_base64 = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        Rejection::malformed(match String::from_utf8_lossy(part).chars().find(|c| !is_base64(c)) {
            Some(c) => format!("expected only letters, digits, `-`, `_` and `.`, found {c:?}"),
            None => "a part is truncated or damaged".into(),
        })
    })
}
