//! Test helpers that create peers, a validator, and tokens with arbitrary contents.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use mosaik_proto::{
    crypto::SecretKey,
    discovery::{LocalEntry, PeerEntry},
    ids::{NetworkId, PeerId},
    tickets::{Expiration, Refusal, TicketValidator as _},
    time::UnixMillis,
};
use mosaik_tickets::{Hs256, Jwt};
use ring::hmac;

/// The current time in all tests, in Unix seconds.
pub(crate) const NOW: u64 = 1_800_000_000;
pub(crate) const SECRET: [u8; 32] = *b"the secret of the issuer in test";

pub(crate) fn at(seconds: u64) -> UnixMillis {
    UnixMillis(seconds * 1_000)
}

pub(crate) fn peer(n: u8) -> PeerId {
    SecretKey::from([n; 32]).public()
}

pub(crate) fn entry(n: u8) -> PeerEntry {
    let network = NetworkId::from("tickets in test");
    LocalEntry::new(network, SecretKey::from([n; 32]), at(NOW)).signed().entry().clone()
}

/// Returns a validator with the test issuer's key and the default rules.
pub(crate) fn validator() -> Jwt {
    Jwt::with_key(Hs256::new(SECRET))
}

/// Returns valid claims for peer 1 as JSON, with the members in `more` added.
pub(crate) fn claims(more: &str) -> String {
    let comma = if more.is_empty() { "" } else { "," };
    let end =
        if more.contains("\"exp\"") { String::new() } else { format!(r#""exp":{},"#, NOW + 60) };
    format!(r#"{{{end}"sub":"{}"{comma}{more}}}"#, peer(1))
}

pub(crate) fn encode(part: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(part)
}

/// Signs an arbitrary header and claims with the test issuer's secret.
pub(crate) fn token(header: &str, claims: impl AsRef<[u8]>) -> String {
    token_by(&SECRET, header, claims)
}

/// Signs a token with HMAC-SHA256 and the given secret.
pub(crate) fn token_by(secret: &[u8], header: &str, claims: impl AsRef<[u8]>) -> String {
    let signed = format!("{}.{}", encode(header), encode(claims));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), signed.as_bytes());
    format!("{signed}.{}", encode(signature))
}

pub(crate) const HS256: &str = r#"{"alg":"HS256"}"#;

/// Validates a token that peer 1 presents at `NOW`. Asserts that cached and uncached results agree.
pub(crate) fn judge(validator: &Jwt, token: impl AsRef<[u8]>) -> Result<Expiration, Refusal> {
    judge_at(validator, token, at(NOW))
}

/// Like [`judge`], but at the time `now`.
pub(crate) fn judge_at(
    validator: &Jwt,
    token: impl AsRef<[u8]>,
    now: UnixMillis,
) -> Result<Expiration, Refusal> {
    let (token, entry) = (token.as_ref(), entry(1));
    let verdict = validator.judge(token, &entry, now);
    assert_eq!(validator.judge(token, &entry, now), verdict, "the cached result is the same");
    assert_eq!(
        validator.verify(token, &peer(1), now).err(),
        verdict.err(),
        "the uncached result is the same"
    );
    verdict
}

/// Returns the reason why the default validator rejects a token. Panics if it is accepted.
pub(crate) fn reason(token: impl AsRef<[u8]>) -> Refusal {
    judge(&validator(), token).expect_err("the token is refused")
}
