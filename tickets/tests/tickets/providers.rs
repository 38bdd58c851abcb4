//! Tests of keys and tokens as identity providers issue them. `pyjwt.json` holds test keys and
//! tokens that PyJWT generated.

use std::{sync::LazyLock, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use mosaik_proto::{
    tickets::{Expiration, Refusal, TicketValidator as _},
    time::UnixMillis,
};
use mosaik_tickets::{
    EdDsaSigningKey, Hs256, Jwt, JwtTicketBuilder, KeyError, KeySet, Revocation, Revocations,
    SigningKey, VerifyingKey,
};
use serde_json::{Value, json};

use crate::common::*;

static PYJWT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("pyjwt.json")).expect("JSON"));

fn file(name: &str) -> &'static [u8] {
    PYJWT[name].as_str().expect("a PEM key").as_bytes()
}

fn signed(algorithm: &str) -> &'static str {
    PYJWT["tokens"][algorithm].as_str().expect("a token")
}

fn trusting(file: impl AsRef<[u8]>, algorithm: Option<&str>) -> Jwt {
    let keys = KeySet::new("provider");
    keys.replace(VerifyingKey::read_all(file.as_ref(), algorithm).expect("usable keys"));
    Jwt::with_keys(&keys).require_subject("service")
}

fn issue(key: SigningKey) -> String {
    let issuer = JwtTicketBuilder::new(key).subject("service").claim("exp", NOW + 60);
    String::from_utf8_lossy(issuer.build_at(&peer(1), at(NOW)).data()).into_owned()
}

fn explain(validator: &Jwt, token: impl AsRef<[u8]>) -> String {
    validator.explain(token, &peer(1), at(NOW)).expect_err("the token is refused").to_string()
}

#[test]
fn rsa_keys_are_read_in_every_format() {
    let end = Ok(Expiration::at(UnixMillis(at(NOW + 60).0 + 500)));
    for name in ["rsa_public", "pkcs1_public", "rsa_private", "pkcs1_private"] {
        for algorithm in ["RS256", "RS512", "PS256", "PS384"] {
            assert_eq!(judge(&trusting(file(name), None), signed(algorithm)), end, "{name}");
        }
    }
    for algorithm in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"] {
        let token = issue(SigningKey::read(file("rsa_private"), Some(algorithm)).unwrap());
        assert!(judge(&trusting(file("rsa_public"), Some(algorithm)), token).is_ok());
    }
    assert_eq!(VerifyingKey::read(file("rsa_private"), None), Err(KeyError::Private));
    let small = PYJWT["small"].to_string();
    assert_eq!(VerifyingKey::read(small.as_bytes(), None), Err(KeyError::RsaSize(1024)));
}

#[test]
fn an_rsa_key_is_never_used_with_another_algorithm() {
    let (pem, jwks) = (file("rsa_public"), PYJWT["jwks"].to_string());
    let der = pem::parse(pem).unwrap().into_contents();
    let base64 = STANDARD.encode(&der);
    let claims = format!(r#"{{"sub":"service","exp":{}}}"#, NOW + 60);
    for public in [pem, file("pkcs1_public"), &der, base64.as_bytes(), jwks.as_bytes()] {
        let validator = trusting(public, None);
        let forge = |header| judge(&validator, token_by(public, header, &claims));
        assert_eq!(forge(r#"{"alg":"HS256","kid":"rsa"}"#), Err(Refusal::Unsupported));
        assert_eq!(forge(r#"{"alg":"none"}"#), Err(Refusal::Unsupported));
        assert_eq!(forge(r#"{"alg":"RS256"}"#), Err(Refusal::Forged));
        assert_eq!(forge(r#"{"alg":"PS256"}"#), Err(Refusal::Forged));
        assert!(VerifyingKey::read_all(public, Some("HS256")).is_err());
        assert!(SigningKey::read_text_secret(public, "HS256").is_err());
    }
    let fenced = format!("```\n{jwks}\n```");
    let ssh = format!("ssh-rsa AAAA{base64} me@host");
    for damaged in [&pem[..200], &jwks.as_bytes()[..200], fenced.as_bytes(), ssh.as_bytes()] {
        assert!(Hs256::read(damaged).is_err(), "a damaged public key is not a text secret");
    }
    let mut pinned = PYJWT["jwks"]["keys"][0].clone();
    pinned["alg"] = "PS256".into();
    for validator in [trusting(pem, Some("PS256")), trusting(pinned.to_string(), None)] {
        assert!(judge(&validator, signed("PS256")).is_ok());
        assert!(
            explain(&validator, signed("RS256")).ends_with(r#"expected "PS256", found "RS256""#)
        );
    }
    assert!(VerifyingKey::read(pinned.to_string().as_bytes(), Some("RS256")).is_err());
}

#[test]
fn a_jwks_gives_the_same_keys_however_it_is_saved() {
    let read = |file: &[u8]| {
        let keys = VerifyingKey::read_all(file, None).unwrap();
        keys.iter().map(|key| (key.clone(), key.id().map(str::to_owned))).collect::<Vec<_>>()
    };
    let jwks = format!("{:#}", PYJWT["jwks"]);
    let mut encrypting = PYJWT["jwks"]["keys"][0].clone();
    encrypting["use"] = "enc".into();
    let unknown = [
        json!({ "kty": "AKP", "alg": "ML-DSA-44", "pub": "AA" }),
        json!({ "kty": "EC", "crv": "secp256k1", "x": "AA", "y": "AA" }),
        json!({ "kty": "OKP", "crv": "X25519", "x": "AA" }),
        json!({ "kty": "RSA", "kid": 7 }),
        Value::Null,
        encrypting,
        PYJWT["small"].clone(),
    ];
    let mut more = PYJWT["jwks"].clone();
    (more["next"], more["keys"][0]["issuer"]) = (json!([1]), json!("login.example"));
    more["keys"].as_array_mut().unwrap().splice(..0, unknown);
    let windows = format!("\u{feff}{}\r\n", jwks.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(read(jwks.as_bytes()).len(), 3);
    for saved in [windows.as_bytes(), &utf16, more.to_string().as_bytes()] {
        assert_eq!(read(saved), read(jwks.as_bytes()));
    }
    for end in 0..jwks.len() {
        assert!(VerifyingKey::read_all(&jwks.as_bytes()[..end], None).is_err(), "{end} bytes");
    }
    assert_eq!(VerifyingKey::read_all(br#"{"keys":[]}"#, None), Err(KeyError::NoKeys));
    assert_eq!(VerifyingKey::read(jwks.as_bytes(), None), Err(KeyError::Several(3)));
}

#[test]
fn the_key_id_selects_the_key() {
    let validator = trusting(PYJWT["jwks"].to_string(), None);
    for algorithm in ["RS256", "PS256", "ES256", "EdDSA"] {
        assert!(judge(&validator, signed(algorithm)).is_ok(), "{algorithm}");
    }
    for jwk in PYJWT["private"].as_array().unwrap() {
        let key = SigningKey::read(jwk.to_string().as_bytes(), None).unwrap();
        assert!(judge(&validator, issue(key.clone())).is_ok(), "{key:?}");
        let text = explain(&validator, issue(key.with_id("new")));
        assert!(text.ends_with(r#"`kid`: expected "rsa" or "ec" or "ed", found "new""#), "{text}");
    }
    let without_id = issue(SigningKey::read(file("rsa_private"), None).unwrap());
    assert!(judge(&validator, without_id).is_ok());
}

#[test]
fn replacing_the_keys_takes_effect_despite_the_cache() {
    let [old, new] =
        ["old", "new"].map(|id| SigningKey::from(EdDsaSigningKey::random()).with_id(id));
    let keys = KeySet::new("provider");
    let validator = Jwt::with_keys(&keys).require_subject("service");
    for (current, valid) in
        [(&[&old][..], [true, false]), (&[&old, &new], [true; 2]), (&[&new], [false, true])]
    {
        keys.replace(current.iter().map(|key| key.verifying_key().unwrap().clone()));
        assert_eq!([&old, &new].map(|key| judge(&validator, issue(key.clone())).is_ok()), valid);
    }
}

#[test]
fn secrets_are_accepted_as_text_and_in_decoded_form() {
    let claims = format!(r#"{{"sub":"service","exp":{}}}"#, NOW + 60);
    let (hex, base64) = ("02".repeat(32), STANDARD.encode([2; 32]));
    for text in [&hex, &base64, &hex[..32], "a passphrase, which is long enough"] {
        let saved = format!("\u{feff}{text}\r\n");
        let validator = trusting(&saved, Some("HS256"));
        assert!(judge(&validator, token_by(text.as_bytes(), HS256, &claims)).is_ok(), "{text}");
        let token = issue(SigningKey::read_text_secret(saved.as_bytes(), "HS256").unwrap());
        let exact = Jwt::with_key(Hs256::secret(text).unwrap()).require_subject("service");
        assert!(judge(&exact, token).is_ok(), "{text}");
    }
    let decoded = Hs256::new([2; 32]);
    for text in [hex, base64] {
        let token = issue(SigningKey::read(text.as_bytes(), Some("HS256")).unwrap());
        assert_eq!(token, issue(decoded.clone().into()));
        assert!(judge(&trusting(&text, Some("HS256")), token).is_ok());
        let key = VerifyingKey::read(text.as_bytes(), Some("HS256")).unwrap();
        assert_eq!(Jwt::with_key(key).signature(), Jwt::with_key(decoded.clone()).signature());
    }
}

#[test]
fn claims_can_be_lists_or_nested() {
    let token = token(
        HS256,
        claims(
            r#""roles":["reader","x"],"scope":"read write","name":"a b","a.b":1,"a":{"b":2},
               "realm":{"roles":["admin"]},"kubernetes.io":{"pod":{"name":"web"}}"#,
        ),
    );
    for (name, value, valid) in [
        ("roles", json!("reader"), true),
        ("roles", json!(["x", "reader"]), true),
        ("roles", json!(["x", "writer"]), false),
        ("roles", json!([]), false),
        ("roles", json!("read"), false),
        ("scope", json!("write"), true),
        ("scope", json!("writ"), false),
        ("name", json!("a"), false),
        ("a.b", json!(1), true),
        ("a.b", json!(2), false),
        ("realm.roles", json!("admin"), true),
        ("realm.roles.admin", json!(true), false),
        ("kubernetes.io.pod.name", json!("web"), true),
    ] {
        let verdict = judge(&validator().require_claim(name, &value), &token);
        assert_eq!(verdict.err(), (!valid).then_some(Refusal::Claim), "{name} {value}");
    }
}

#[test]
fn a_chosen_claim_binds_the_ticket_to_its_peer() {
    let id = peer(1).to_string();
    let with = |mut claims: Value| {
        (claims["sub"], claims["exp"]) = ("service".into(), (NOW + 60).into());
        token(HS256, claims.to_string())
    };
    for (name, token) in [
        ("aud", with(json!({ "aud": ["api", id] }))),
        ("node.id", with(json!({ "node": { "id": id } }))),
    ] {
        let revocations = Revocations::new();
        let bound = validator().peer_claim(name).revocations(&revocations);
        assert!(judge(&bound, &token).is_ok());
        assert_ne!(bound.signature(), validator().signature());
        assert_eq!(bound.judge(token.as_bytes(), &entry(2), at(NOW)), Err(Refusal::OtherPeer));
        let named = bound.clone().require_subject("service");
        assert!(judge(&named, &token).is_ok());
        assert_eq!(named.judge(token.as_bytes(), &entry(2), at(NOW)), Err(Refusal::OtherPeer));
        assert_eq!(judge(&bound.clone().allow_audience("b"), &token), Err(Refusal::Audience));
        assert_eq!(judge(&bound, self::token(HS256, claims(""))), Err(Refusal::OtherPeer));
        revocations.revoke(Revocation::peer(&peer(1))).unwrap();
        assert_eq!(judge(&bound, &token), Err(Refusal::Revoked));
    }
}

#[test]
fn a_ticket_fits_the_limit_that_it_was_issued_with() {
    let hour = Duration::from_secs(3_600);
    let issuer = JwtTicketBuilder::new(Hs256::new(SECRET)).expires_in(hour);
    let validator = validator().max_lifetime(hour);
    for ahead in [0, 1, 999, 30_000] {
        let issued = UnixMillis(at(NOW).0 + ahead);
        let ticket = issuer.build_at(&peer(1), issued);
        assert!(judge_at(&validator, ticket.data(), issued).is_ok(), "{ahead} ms");
    }
    assert!(judge(&validator, issuer.build_at(&peer(1), at(NOW + 30)).data()).is_ok());
    assert_eq!(
        judge(&validator, issuer.build_at(&peer(1), at(NOW + 61)).data()),
        Err(Refusal::TooLong)
    );
}

#[test]
fn a_rejection_names_the_claim_and_both_values() {
    let past = format!(r#""exp":{}"#, NOW - 1);
    for (validator, more, expected) in [
        (validator().allow_issuer("a"), r#""iss":"b""#, r#"`iss`: expected "a", found "b""#),
        (validator().allow_audience("a"), "", r#"`aud`: expected "a", found none"#),
        (validator().require_claim("r", "a"), r#""r":["b"]"#, r#"`r`: expected "a", found ["b"]"#),
        (
            validator().require_claim("r", 1),
            r#""r":"\u001b\u009b\u202e""#,
            r#"found "\u001b\u{9b}\u{202e}""#,
        ),
        (validator(), &past, "after 2027-01-15 08:00:00 UTC, found 2027-01-15 07:59:59 UTC"),
        (
            validator(),
            r#""nbf":"1""#,
            r#"`nbf`: expected Unix seconds up to the year 9999, found "1""#,
        ),
    ] {
        let text = explain(&validator, token(HS256, claims(more)));
        assert!(text.ends_with(expected), "{text}");
    }
    let long = token(HS256, claims(&format!(r#""aud":"{}""#, "x".repeat(9_000))));
    assert!(explain(&validator(), long).len() < 400);
}

#[test]
fn a_truncated_ticket_file_is_detected() {
    for token in [signed("RS256"), signed("ES256"), &token(HS256, claims(""))] {
        assert!(Jwt::read_ticket(format!("\u{feff}{token}\r\n").as_bytes()).is_ok());
        assert!((0..token.len()).all(|end| Jwt::read_ticket(&token.as_bytes()[..end]).is_err()));
    }
}
