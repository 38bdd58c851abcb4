//! Tests JWT tickets through their public paths.

use mosaik::{
    tickets::{
        Duration, EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es384, Expiration, Hs256, Hs384,
        Hs512, Jwt, JwtTicketBuilder, Refusal, Revocations, SigningKey, Ticket, TicketValidator,
        VerifyingKey,
    },
    *,
};
use mosaik_testkit::soon;

use crate::common::{Data1, nodes};

#[test]
fn keys_of_every_kind() {
    const SECRET: Hs256 = Hs256::new([7; 32]);
    let pair = Es256SigningKey::from_bytes([1; 32]);
    let public: Es256 = pair.verifying_key();
    assert_eq!(Es256::hex(&public.to_string()), public);
    const fn both<K: Into<SigningKey> + Into<VerifyingKey>>() {}
    both::<Hs256>();
    both::<Hs384>();
    both::<Hs512>();
    const fn verifies<K: Into<VerifyingKey>>() {}
    verifies::<Es384>();
    verifies::<EdDsa>();
    let validator = Jwt::with_key(SECRET).add_key(Es256SigningKey::random().verifying_key());
    assert_eq!(TicketValidator::class(&validator), id!("mosaik.tickets.jwt.v1"));
}

#[tokio::test]
async fn a_stream_can_require_a_jwt() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let issuer = EdDsaSigningKey::random();
    let revocations = Revocations::new();
    let validator = Jwt::with_key(issuer.verifying_key())
        .allow_issuer("issuer")
        .allow_audience("readers")
        .revocations(&revocations);
    let producer = n0.streams().producer::<Data1>().require_ticket(validator.clone()).build()?;
    let mut consumer = n1.streams().consume::<Data1>();

    let me = n1.local().id();
    let tickets = JwtTicketBuilder::new(issuer).audience("readers");
    let wrong: [Ticket; 2] = [
        tickets.clone().issuer("issuer").expires_at(Expiration::already_expired()).build(&me),
        tickets.clone().issuer("other").expires_at(Expiration::in_1h()).build(&me),
    ];
    for ticket in wrong {
        n1.discovery().add_ticket(ticket)?;
        assert!(n1.discovery().me().validate_ticket(&validator).is_err());
    }
    let ticket = tickets.issuer("issuer").expires_in(Duration::hours(1)).build(&me);
    n1.discovery().add_ticket(ticket.clone())?;
    soon(producer.when().subscribed()).await;
    producer.send(Data1("for readers".into())).await?;
    assert_eq!(soon(consumer.next()).await, Some(Data1("for readers".into())));

    revocations.revoke(&ticket)?;
    soon(producer.when().unsubscribed()).await;
    let refused = validator.verify(ticket.data(), &me, tickets::now());
    assert_eq!(refused.err(), Some(Refusal::Revoked));
    Ok(())
}
