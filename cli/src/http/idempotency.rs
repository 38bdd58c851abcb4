//! The header `Idempotency-Key`, and the response to one that has no effect (JSON-44, JSON-45).

use hyper::{HeaderMap, header::HeaderName};
use mosaik::json::{Client, Error, ErrorKind, internal::Verb};

use super::response::{Response, with_header};

pub(super) const KEY: &str = "Idempotency-Key";
/// The header of a response whose key had no effect, and its value.
pub(super) const EFFECT: &str = "mosaik-idempotency-key";
pub(super) const IGNORED: &str = "ignored";

/// Returns the client for a request of the token with this name.
pub(super) fn client_for(
    client: &Client,
    verb: Verb,
    arguments: &str,
    token: Option<&str>,
    headers: &HeaderMap,
) -> Result<Client, Error> {
    if !verb.writes() {
        return Ok(client.clone());
    }
    let mut keys = headers.get_all(KEY).iter();
    let key = keys.next().map(|key| String::from_utf8_lossy(key.as_bytes()));
    if keys.next().is_some() && !verb.renews() {
        let text = "a request can have only one `Idempotency-Key`; nothing changed";
        return Err(Error::new(ErrorKind::Invalid, text));
    }
    Ok(client.for_http(verb, arguments, token, key.as_deref().map(unquoted)))
}

/// Some clients send a structured field, which is quoted.
fn unquoted(key: &str) -> &str {
    key.strip_prefix('"').and_then(|key| key.strip_suffix('"')).unwrap_or(key)
}

/// Marks the response to a write whose key had no effect.
pub(super) fn without_effect(response: Response) -> Response {
    with_header(response, HeaderName::from_static(EFFECT), IGNORED)
}
