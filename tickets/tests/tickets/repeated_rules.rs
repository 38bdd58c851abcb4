//! TKT-25: a validator drops none of its rules.

use std::time::Duration;

use mosaik_proto::tickets::{Refusal, TicketValidator as _, Weakness};
use mosaik_tickets::{Revocation, Revocations};

use crate::common::*;

#[test]
fn a_claim_must_have_every_required_value() {
    let both = validator().require_claim("role", "a").require_claim("role", "b");
    for (role, is_valid) in [(r#""a""#, false), (r#""b""#, false), (r#"["b","a"]"#, true)] {
        let token = token(HS256, claims(&format!(r#""role":{role}"#)));
        assert_eq!(judge(&both, &token).is_ok(), is_valid, "{role}");
    }
    let text = token(HS256, claims(r#""id":"2""#));
    for (first, is_valid) in [("2", true), ("1", false)] {
        let twice = validator().require_claim_text("id", first).require_claim_text("id", "2");
        assert_eq!(judge(&twice, &text).is_ok(), is_valid);
    }
}

#[test]
fn every_revocation_list_applies() {
    let lists = [Revocations::new(), Revocations::new()];
    let validator = validator().revocations(&lists[0]).revocations(&lists[1]);
    let token = token(HS256, claims(r#""jti":"7""#));
    for list in lists {
        assert!(judge(&validator, &token).is_ok());
        list.revoke(Revocation::TokenId("7".into())).unwrap();
        assert_eq!(judge(&validator, &token), Err(Refusal::Revoked));
        list.clear();
    }
}

#[test]
fn the_shortest_limit_applies() {
    let token = token(HS256, claims(&format!(r#""iat":{}"#, NOW - 10)));
    let [short, long] = [1, 1 << 30].map(Duration::from_secs);
    assert!(judge(&validator().max_age(long).max_lifetime(long), &token).is_ok());
    assert_eq!(judge(&validator().max_age(short).max_age(long), &token), Err(Refusal::TooOld));
    let brief = validator().max_lifetime(short).max_lifetime(long);
    assert_eq!(judge(&brief, &token), Err(Refusal::TooLong));
}

#[test]
fn two_subjects_or_peer_claims_contradict_each_other() {
    let (token, subject) = (token(HS256, claims(r#""jti":"7""#)), peer(1).to_string());
    let same = validator().peer_claim("sub").peer_claim("sub");
    assert!(same.weakness().is_none() && judge(&same, &token).is_ok());
    for validator in [
        validator().peer_claim("other").peer_claim("sub").peer_claim("sub"),
        validator().require_subject("other").require_subject(subject),
    ] {
        assert!(matches!(validator.weakness(), Some(Weakness::Open(_))));
        assert_eq!(judge(&validator, &token), Err(Refusal::Claim));
    }
}
