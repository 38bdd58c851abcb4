//! Tests of ticket revocation and key rotation at run time.

use mosaik_proto::tickets::{Refusal, Ticket, TicketValidator as _};
use mosaik_tickets::{
    EdDsaSigningKey, Es256SigningKey, Es384SigningKey, Jwt, JwtTicketBuilder, KeySet, Revocation,
    Revocations, RevocationsFull, SigningKey,
};

use crate::common::*;

#[test]
fn each_kind_of_revocation() {
    let token = token(HS256, claims(&format!(r#""jti":"7","iat":{}"#, NOW - 10)));
    let ticket = Ticket::new(Jwt::CLASS, token.clone().into());
    let (other, later) = (Revocation::TokenId("8".into()), Revocation::Before(at(NOW - 10)));
    let cases = [
        (Revocation::TokenId("7".into()), true),
        (Revocation::from(&ticket), true),
        (Revocation::peer(&peer(1)), true),
        (Revocation::Before(at(NOW - 9)), true),
        (other, false),
        (later, false),
        (Revocation::peer(&peer(2)), false),
        (Revocation::Subject("7".into()), false),
    ];
    for (revocation, revoked) in cases {
        let list = Revocations::new();
        let validator = validator().revocations(&list);
        assert!(validator.revocable());
        assert!(judge(&validator, &token).is_ok());
        list.revoke(revocation.clone()).unwrap();
        let expected = revoked.then_some(Refusal::Revoked);
        assert_eq!(judge(&validator, &token).err(), expected, "{revocation:?}");
        list.clear();
        assert!(judge(&validator, &token).is_ok());
    }
}

#[test]
fn a_ticket_without_iat_is_revoked_by_any_cutoff() {
    let list = Revocations::new();
    list.revoke(Revocation::Before(at(1))).unwrap();
    let validator = validator().revocations(&list);
    assert_eq!(judge(&validator, token(HS256, claims(""))), Err(Refusal::Revoked));
}

#[test]
fn the_list_has_a_limit() {
    let list = Revocations::new();
    let nth = |n: usize| Revocation::TokenId(n.to_string());
    (0..Revocations::LIMIT).for_each(|n| list.revoke(nth(n)).unwrap());
    assert_eq!(list.revoke(nth(Revocations::LIMIT)), Err(RevocationsFull));
    assert_eq!(list.revoke(nth(0)), Ok(()), "the entry is already in the list");
    assert_eq!(
        list.revoke(Revocation::Before(at(1))),
        Ok(()),
        "a cutoff time does not count towards the limit"
    );
}

#[test]
fn revocation_covers_the_malleated_signature() {
    let keys: [SigningKey; 2] =
        [Es256SigningKey::random().into(), Es384SigningKey::random().into()];
    for key in keys {
        let list = Revocations::new();
        let validator = Jwt::with_key(key.verifying_key().unwrap().clone()).revocations(&list);
        let tickets = JwtTicketBuilder::new(key).claim("exp", NOW + 60);
        let ticket = tickets.build_at(&peer(1), at(NOW));
        let twin = crate::signatures::twin(ticket.data());
        assert_ne!(ticket.data(), &twin);
        assert!(judge(&validator, &twin).is_ok(), "both forms of the signature are valid");
        list.revoke(&ticket).unwrap();
        assert_eq!(judge(&validator, ticket.data()), Err(Refusal::Revoked));
        assert_eq!(judge(&validator, &twin), Err(Refusal::Revoked));
    }
}

#[test]
fn keys_rotate_while_a_hundred_peers_have_tickets() {
    let (old, new) = (EdDsaSigningKey::random(), EdDsaSigningKey::random());
    let keys = KeySet::new("issuer");
    assert!(keys.add(old.verifying_key()));
    let validator = Jwt::with_keys(&keys);
    assert!(validator.revocable());
    let signature = validator.signature();
    let tickets = |key: &EdDsaSigningKey| {
        let issuer = JwtTicketBuilder::new(key.clone()).claim("exp", NOW + 60);
        (0..100).map(|n| (issuer.build_at(&peer(n), at(NOW)), entry(n))).collect::<Vec<_>>()
    };
    let (before, after) = (tickets(&old), tickets(&new));
    let good = |tickets: &[(Ticket, _)]| {
        tickets.iter().filter(|(t, peer)| validator.judge(t.data(), peer, at(NOW)).is_ok()).count()
    };
    assert_eq!((good(&before), good(&after)), (100, 0));
    assert!(keys.add(new.verifying_key()));
    assert!(!keys.add(new.verifying_key()));
    assert_eq!(
        (good(&before), good(&after)),
        (100, 100),
        "both keys are accepted during the rotation"
    );
    assert!(keys.remove(old.verifying_key()));
    assert!(!keys.remove(old.verifying_key()));
    assert_eq!((good(&before), good(&after)), (0, 100));
    assert_eq!(validator.signature(), signature, "the validator's signature does not change");
}
