//! Tests that issued tickets pass validation, for every algorithm.

use std::time::Duration;

use mosaik_proto::{
    ids::TicketClass,
    tickets::{Expiration, Refusal, TicketValidator as _},
};
use mosaik_tickets::{
    ChronoDuration, EdDsaSigningKey, Es256SigningKey, Es384SigningKey, Hs256, Hs384, Hs512, Jwt,
    JwtTicketBuilder, SigningKey, VerifyingKey, now,
};
use ring::hmac;

use crate::common::*;

#[test]
fn every_algorithm_round_trips() {
    let keys: [SigningKey; 6] = [
        Hs256::random().into(),
        Hs384::random().into(),
        Hs512::random().into(),
        Es256SigningKey::random().into(),
        Es384SigningKey::random().into(),
        EdDsaSigningKey::random().into(),
    ];
    for key in &keys {
        let ticket = JwtTicketBuilder::new(key.clone())
            .issuer("me")
            .audience("a")
            .audience("b")
            .token_id("7")
            .claim("role", "reader")
            .expires_in(ChronoDuration::seconds(60))
            .build_at(&peer(1), at(NOW));
        let validator = Jwt::with_key(key.verifying_key().unwrap().clone());
        let validator =
            validator.allow_issuer("me").allow_audience("b").require_claim("role", "reader");
        let claims = validator.verify(ticket.data(), &peer(1), at(NOW)).unwrap();
        assert_eq!((claims.token_id(), claims.issued_at()), (Some("7"), Some(at(NOW))), "{key:?}");
        assert_eq!(judge(&validator, ticket.data()), Ok(Expiration::at(at(NOW + 60))));
        for other in keys.iter().filter(|other| other.algorithm() != key.algorithm()) {
            let validator = Jwt::with_key(other.verifying_key().unwrap().clone());
            assert_eq!(
                judge(&validator, ticket.data()),
                Err(Refusal::Unsupported),
                "{key:?} {other:?}"
            );
        }
    }
}

#[test]
fn an_expiry_is_required_by_default() {
    let issuer = JwtTicketBuilder::new(Hs256::new(SECRET));
    assert_eq!(reason(issuer.build_at(&peer(1), at(NOW)).data()), Refusal::Endless);
    let issuer = issuer.expires_at(Expiration::at(at(NOW + 1)));
    assert!(judge(&validator(), issuer.build_at(&peer(1), at(NOW)).data()).is_ok());
    let issuer = issuer.expires_at(Expiration::Never);
    assert_eq!(reason(issuer.build_at(&peer(1), at(NOW)).data()), Refusal::Endless);
}

#[test]
fn a_builder_can_be_reused_for_renewal() {
    let issuer = JwtTicketBuilder::new(Hs256::new(SECRET)).expires_in(Duration::from_secs(60));
    let first = issuer.build_at(&peer(1), at(NOW));
    let second = issuer.build_at(&peer(1), at(NOW + 30));
    assert_eq!(judge(&validator(), first.data()), Ok(Expiration::at(at(NOW + 60))));
    assert_eq!(judge(&validator(), second.data()), Ok(Expiration::at(at(NOW + 90))));
}

#[test]
fn tickets_with_past_timestamps() {
    let issuer = JwtTicketBuilder::new(Hs256::new(SECRET));
    let past = issuer.clone().expires_at(Expiration::already_expired()).build(&peer(1));
    assert_eq!(judge_at(&validator(), past.data(), now()), Err(Refusal::Expired));
    let past = issuer.clone().expires_in(ChronoDuration::hours(-1)).build(&peer(1));
    assert_eq!(judge_at(&validator(), past.data(), now()), Err(Refusal::Expired));
    let good = issuer.expires_at(Expiration::in_1h()).build(&peer(1));
    assert!(validator().validate(good.data(), &entry(1)).is_ok(), "by this machine's clock");
}

#[test]
fn a_custom_ticket_class() {
    let class = TicketClass::from("tickets of my house");
    let ticket = JwtTicketBuilder::new(Hs256::random()).for_class(class).build(&peer(1));
    assert_eq!(ticket.class, class);
    assert_eq!(validator().for_class(class).class(), class);
    assert_eq!(validator().class(), TicketClass::from("mosaik.tickets.jwt.v1"));
}

#[test]
fn custom_signing_and_verifying_functions() {
    let device = hmac::Key::new(hmac::HMAC_SHA256, b"in a device");
    let sign = {
        let device = device.clone();
        move |message: &[u8]| hmac::sign(&device, message).as_ref().to_vec()
    };
    let verify =
        move |message: &[u8], signature: &[u8]| hmac::verify(&device, message, signature).is_ok();
    let key = SigningKey::custom("RS256", sign).unwrap();
    let ticket = JwtTicketBuilder::new(key).claim("exp", NOW + 1).build_at(&peer(1), at(NOW));
    let validator = Jwt::with_key(VerifyingKey::custom("RS256", "device 1", verify).unwrap());
    assert!(judge(&validator, ticket.data()).is_ok());
    for algorithm in ["none", "ES512", ""] {
        assert!(VerifyingKey::custom(algorithm, "", |_, _| true).is_err(), "{algorithm}");
    }
}
