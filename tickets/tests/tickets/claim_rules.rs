//! Tests of the checks on subject, issuer, audience and custom claims.

use mosaik_proto::{
    groups::GroupKey,
    ids::TicketClass,
    tickets::{Refusal, TicketValidator as _},
};
use mosaik_tickets::{EdDsaSigningKey, Hs256, Jwt, KeySet};

use crate::common::*;

#[test]
fn the_ticket_of_another_peer() {
    let token = token(HS256, claims(""));
    assert!(validator().judge(token.as_bytes(), &entry(1), at(NOW)).is_ok());
    let copied = validator().judge(token.as_bytes(), &entry(2), at(NOW));
    assert_eq!(copied, Err(Refusal::OtherPeer));
    assert_eq!(
        reason(self::token(HS256, format!(r#"{{"exp":{}}}"#, NOW + 60))),
        Refusal::OtherPeer
    );
}

#[test]
fn a_copied_ticket_is_refused_after_its_owner_was_accepted() {
    let (validator, token) = (validator(), token(HS256, claims("")));
    assert!(validator.judge(token.as_bytes(), &entry(1), at(NOW)).is_ok());
    let copied = validator.judge(token.as_bytes(), &entry(2), at(NOW));
    assert_eq!(copied, Err(Refusal::OtherPeer), "a cached signature does not skip the peer check");
}

#[test]
fn a_peer_id_in_upper_case_is_accepted() {
    let claims = claims("").replace(&peer(1).to_string(), &peer(1).to_string().to_uppercase());
    assert!(judge(&validator(), token(HS256, claims)).is_ok());
}

#[test]
fn a_named_subject() {
    let token = token(HS256, format!(r#"{{"exp":{},"sub":"all of us"}}"#, NOW + 60));
    assert_eq!(reason(&token), Refusal::OtherPeer);
    assert!(judge(&validator().require_subject("all of us"), &token).is_ok());
    assert_eq!(judge(&validator().require_subject(""), &token), Err(Refusal::OtherPeer));
}

#[test]
fn issuers() {
    let choosy = validator().allow_issuer("a").allow_issuer("b");
    for (claim, verdict) in [
        (r#""iss":"a""#, None),
        (r#""iss":"b""#, None),
        (r#""iss":"a,b""#, Some(Refusal::Issuer)),
        (r#""iss":"A""#, Some(Refusal::Issuer)),
        (r#""iss":["a"]"#, Some(Refusal::Malformed)),
        ("", Some(Refusal::Issuer)),
    ] {
        assert_eq!(judge(&choosy, token(HS256, claims(claim))).err(), verdict, "{claim}");
    }
}

#[test]
fn audiences() {
    let reader = validator().allow_audience("reader");
    for (claim, verdict) in [
        (r#""aud":"reader""#, None),
        (r#""aud":["writer","reader"]"#, None),
        (r#""aud":"writer""#, Some(Refusal::Audience)),
        (r#""aud":[]"#, Some(Refusal::Audience)),
        (r#""aud":["reader",7]"#, Some(Refusal::Malformed)),
        (r#""aud":7"#, Some(Refusal::Malformed)),
        ("", Some(Refusal::Audience)),
    ] {
        assert_eq!(judge(&reader, token(HS256, claims(claim))).err(), verdict, "{claim}");
    }
    assert!(judge(&validator(), token(HS256, claims(r#""aud":[]"#))).is_ok());
    let nobody = token(HS256, claims(r#""aud":"reader""#));
    assert_eq!(
        reason(nobody),
        Refusal::Audience,
        "a validator without audiences rejects a token that has one"
    );
}

#[test]
fn claims_of_any_name() {
    let reader = validator().require_claim("role", "reader").require_claim("level", 3);
    for (more, verdict) in [
        (r#""role":"reader","level":3"#, None),
        (r#""role":"reader","level":"3""#, Some(Refusal::Claim)),
        (r#""role":"reader""#, Some(Refusal::Claim)),
        (r#""role":["reader"],"level":3"#, None),
        (r#""role":["writer"],"level":3"#, Some(Refusal::Claim)),
    ] {
        assert_eq!(judge(&reader, token(HS256, claims(more))).err(), verdict, "{more}");
    }
}

#[test]
fn the_signature_tells_configurations_apart() {
    let key = EdDsaSigningKey::from_bytes([5; 32]).verifying_key();
    let jwt = || Jwt::with_key(key);
    let all = [
        jwt(),
        Jwt::with_key(Hs256::new(SECRET)),
        Jwt::with_keys(&KeySet::new("")),
        Jwt::with_keys(&KeySet::new("keys")),
        jwt().add_key(Hs256::new(SECRET)),
        jwt().for_class(TicketClass::from("mine")),
        jwt().allow_issuer("a,b"),
        jwt().allow_issuer("a").allow_issuer("b"),
        jwt().allow_audience("a,b"),
        jwt().allow_audience("a").allow_audience("b"),
        jwt().allow_issuer("a").allow_audience("b"),
        jwt().require_subject(""),
        jwt().require_claim("a", "b"),
        jwt().require_claim("a", "b\",\"c"),
        jwt().require_claim("exp", 0),
        jwt().allow_non_expiring(),
        jwt().max_age(std::time::Duration::ZERO),
        jwt().max_lifetime(std::time::Duration::ZERO),
    ];
    let mut signatures: Vec<_> = all.iter().map(|jwt| jwt.signature()).collect();
    signatures.sort_unstable();
    signatures.dedup();
    assert_eq!(signatures.len(), all.len());
}

#[test]
fn the_signature_does_not_depend_on_the_order_of_calls() {
    let (a, b) = (EdDsaSigningKey::random().verifying_key(), Hs256::random());
    let one = Jwt::with_key(a).add_key(b.clone()).allow_issuer("a").allow_issuer("b");
    let other = Jwt::with_key(b).add_key(a).allow_issuer("b").allow_issuer("a");
    assert_eq!(one.signature(), other.signature());
    assert_eq!(GroupKey::from(&one), GroupKey::from(&other));
}
