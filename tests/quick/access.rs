//! Secrets, tickets, zones and attestation.

use mosaik::{
    tickets::{EdDsaSigningKey, Expiration, Jwt, JwtTicketBuilder, Revocations, Ticket, Zone},
    *,
};
use mosaik_testkit::soon;

use crate::nodes::{assert_delivers, connected, isolated, start};

fn ticket(issuer: EdDsaSigningKey, holder: &Network) -> Ticket {
    JwtTicketBuilder::new(issuer).expires_at(Expiration::in_1h()).build(&holder.local().id())
}

#[tokio::test]
async fn only_nodes_with_the_same_secret_connect() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let with_secret = |secret| start(isolated(id).with_secret(secret));
    let a = with_secret("h4Kq0v9ZpX2mWc7tRb1LsE8d").await;
    let b = with_secret("h4Kq0v9ZpX2mWc7tRb1LsE8d").await;
    let stranger = with_secret("Tz6yB3nJf8UaQ1xGk5Ve0MrC").await;
    assert!(soon(stranger.discovery().sync_with(a.local().addr())).await.is_err());
    soon(b.discovery().sync_with(a.local().addr())).await?;
    assert_delivers(&a, &b).await;
    Ok(())
}

#[tokio::test]
async fn a_ticket_admits_a_consumer_until_it_is_revoked() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let (issuer, revocations) = (EdDsaSigningKey::random(), Revocations::new());
    let validator = Jwt::with_key(issuer.verifying_key()).revocations(&revocations);
    let producer = a.streams().producer::<u64>().require_ticket(validator).build()?;
    let _consumer = b.streams().consume::<u64>();
    let ticket = ticket(issuer, &b);
    b.discovery().add_ticket(ticket.clone())?;
    soon(producer.when().subscribed()).await;
    revocations.revoke(&ticket)?;
    soon(producer.when().unsubscribed()).await;
    Ok(())
}

#[tokio::test]
async fn a_stream_in_a_zone_reaches_a_node_while_it_is_a_member() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let issuer = EdDsaSigningKey::random();
    let zone = Zone::new("research", Jwt::with_key(issuer.verifying_key()));
    a.discovery().add_ticket(ticket(issuer.clone(), &a))?;
    let ticket = ticket(issuer, &b);
    b.discovery().add_ticket(ticket.clone())?;
    let producer = a.streams().producer::<u64>().in_zone(&zone).build()?;
    let mut consumer = b.streams().consumer::<u64>().in_zone(&zone).build();
    soon(producer.send(7)).await?;
    assert_eq!(soon(consumer.recv()).await, Some(7));

    b.discovery().remove_tickets_of(ticket.class)?;
    soon(producer.when().unsubscribed()).await;
    Ok(())
}

#[cfg(feature = "tdx")]
mod attestation {
    use std::time::SystemTime;

    use mosaik::{
        tdx::{
            Collateral, MeasurementsCriteria, NetworkTdxExt as _, Policy, ProviderError,
            QuoteProvider, Verifier,
        },
        tickets::Tdx,
    };
    use mosaik_fixtures::tdx::{DAY, Machine, Maker, Published};
    use mosaik_testkit::soon;

    use crate::nodes::connected;

    /// A test double for the hardware of a TDX machine.
    struct Hardware;

    impl QuoteProvider for Hardware {
        fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
            Ok(Maker::default().quote(&Machine { report_data: *report_data, ..Machine::default() }))
        }
    }

    #[tokio::test]
    async fn a_quote_of_the_expected_image_admits_a_consumer() -> anyhow::Result<()> {
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
        let (issued, next) = (now - DAY, now + DAY);
        let published = Published { issued, next, next_lists: next, ..Published::default() };
        let maker = Maker::default();
        let collateral = Collateral::parse(&maker.collateral(&published))?;
        let verifier = Verifier::new(Policy::default(), collateral.into());
        let image = MeasurementsCriteria::default().require_mrtd(Machine::default().mrtd);
        let validator = Tdx::baseline(image).with_verifier(verifier.trusting_root(maker.root()));

        let [a, b] = connected().await;
        let producer = a.streams().producer::<u64>().require_ticket(validator.clone()).build()?;
        let mut consumer = b.streams().consume::<u64>();
        assert!(b.discovery().me().validate_ticket(&validator).is_err());
        b.tdx().with_provider(Hardware).install_own_ticket()?;
        soon(producer.send(7)).await?;
        assert_eq!(soon(consumer.recv()).await, Some(7));
        Ok(())
    }
}
