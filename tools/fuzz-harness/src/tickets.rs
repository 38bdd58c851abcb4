//! Tokens and keys that anybody may send or save: all of them are judged, none makes a panic.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use mosaik_proto::{ids::PeerId, tickets::Expiration, time::UnixMillis};
use mosaik_tickets::{
    EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es384, Es384SigningKey, Hs256, Jwt, Refusal,
    SigningKey, VerifyingKey,
};
use serde_json::Value;

const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
const PEER: PeerId = PeerId::from_bytes([0xab; 32]);

/// The first byte says what the others are: a token as it comes, the header and the claims of one whose signature is good,
/// or a key.
pub fn tickets(data: &[u8]) {
    let Some((kind, rest)) = data.split_first() else { return };
    match kind % 3 {
        0 => token(rest),
        1 => {
            let mut parts = rest.splitn(2, |byte| *byte == 0);
            let mut part = || URL_SAFE_NO_PAD.encode(parts.next().unwrap_or_default());
            let (header, claims) = (part(), part());
            token(format!("{header}.{claims}.AA").as_bytes());
        }
        _ => key(rest),
    }
}

/// Verifies a token with a key that accepts any signature, and with real keys.
fn token(token: &[u8]) {
    let lenient = VerifyingKey::custom("HS256", "all", |_, _| true).expect("it is known");
    let validator = Jwt::with_key(lenient).max_age(std::time::Duration::from_secs(3_600));
    let verdict = validator.verify(token, &PEER, NOW);
    assert_eq!(verdict, validator.verify(token, &PEER, NOW));
    if let Ok(claims) = verdict {
        // Parse the token independently and check that it has the same claims.
        let text = str::from_utf8(token).expect("base64 is text");
        let part = URL_SAFE_NO_PAD.decode(text.split('.').nth(1).unwrap_or_default());
        let plain: Value = serde_json::from_slice(&part.expect("base64")).expect("JSON");
        let millis = |name: &str| (plain[name].as_f64().expect("seconds") * 1e3).round() as u64;
        assert!(plain["sub"].as_str().is_some_and(|id| id.eq_ignore_ascii_case(&PEER.to_string())));
        assert!(millis("exp") > NOW.0 && millis("iat") <= NOW.0 + 60_000);
        assert!(plain.get("aud").is_none_or(|names| names.as_array().is_some_and(Vec::is_empty)));
        assert_eq!(claims.expiration(), Expiration::at(UnixMillis(millis("exp"))));
    }
    let real = Jwt::with_key(Hs256::new([7; 32]))
        .add_key(Es256SigningKey::from_bytes([1; 32]).verifying_key())
        .add_key(EdDsaSigningKey::from_bytes([1; 32]).verifying_key())
        .allow_non_expiring();
    let refusal = real.verify(token, &PEER, NOW).expect_err("nobody signed it");
    assert_ne!(refusal, Refusal::Revoked);
}

/// Reads a key as each kind. What can be read can be written and read again.
fn key(file: &[u8]) {
    for algorithm in [
        None,
        Some("HS256"),
        Some("HS512"),
        Some("ES256"),
        Some("ES384"),
        Some("EdDSA"),
        Some("PS256"),
    ] {
        _ = VerifyingKey::read(file, algorithm);
        _ = VerifyingKey::read_all(file, algorithm);
        _ = SigningKey::read(file, algorithm);
    }
    if let Ok(key) = Es256::read(file) {
        assert_eq!(key.to_pem().parse(), Ok(key));
    }
    if let Ok(key) = Es384::read(file) {
        assert_eq!(key.to_pem().parse(), Ok(key));
    }
    if let Ok(key) = EdDsa::read(file) {
        assert_eq!(key.to_pem().parse(), Ok(key));
    }
    if let Ok(key) = Es384SigningKey::read(file) {
        let again: Es384SigningKey = key.to_string().parse().expect("our own PEM");
        assert_eq!(again.verifying_key(), key.verifying_key());
    }
}

/// First inputs of the fuzzer.
pub fn seeds() -> Vec<Vec<u8>> {
    let signed =
        |header: &str, claims: &str| [&[1], header.as_bytes(), &[0], claims.as_bytes()].concat();
    let good = format!(r#"{{"sub":"{PEER}","iat":1799999999,"exp":1800000060}}"#);
    let key = Es256SigningKey::from_bytes([1; 32]);
    let secret = Es384SigningKey::from_bytes([1; 48]).to_string();
    vec![
        signed(r#"{"alg":"HS256"}"#, &good),
        signed(
            r#"{"typ":"JWT","alg":"HS256","kid":"1"}"#,
            &good.replace("\"exp\"", "\"aud\":[\"a\"],\"exp\""),
        ),
        signed(r#"{"alg":"HS256","crit":["exp"]}"#, &good),
        signed(r#"{"alg":"none"}"#, r#"{"exp":1e400,"nbf":-1,"iat":1.5,"\u0065xp":null}"#),
        signed(r#"{"alg":"HS256","alg":"ES256"}"#, r#"{"x":[[[[{"y":{"z":[]}}]]]]}"#),
        b"\0eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIifQ.AAAA".to_vec(),
        [b"\x02", key.verifying_key().to_pem().as_bytes()].concat(),
        [b"\x02", secret.as_bytes()].concat(),
        [b"\x02\xef\xbb\xbf0x", key.verifying_key().to_string().as_bytes(), b"\r\n"].concat(),
        [b"\x02", EdDsaSigningKey::from_bytes([1; 32]).verifying_key().to_pem().as_bytes()]
            .concat(),
    ]
}
