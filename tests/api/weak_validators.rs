//! TKT-07: what a node does with a validator whose peer claim does not identify the holder.

use mosaik::{
    inspect::Inspection,
    network::Error,
    tickets::{Duration, Hs256, Jwt, JwtTicketBuilder, Refusal, Zone},
    *,
};
use mosaik_testkit::{eventually_async, soon};

use crate::common::{discover_all, no_auto_bootstrap};

const KEY: Hs256 = Hs256::new([7; 32]);

fn weak() -> Jwt {
    Jwt::with_key(KEY).peer_claim("aud")
}

fn builder(network: NetworkId, strict: bool) -> NetworkBuilder {
    let builder = Network::builder(network).with_secret(network.to_string());
    let builder = builder.with_discovery(no_auto_bootstrap());
    if strict { builder.with_strict_access() } else { builder }
}

#[tokio::test]
async fn a_node_does_not_start_with_a_validator_that_it_refuses() {
    let google = || weak().allow_issuer("https://accounts.google.com");
    let places: [fn(NetworkBuilder, Jwt) -> NetworkBuilder; 3] = [
        |it, jwt| it.require_ticket(jwt),
        |it, jwt| it.in_zone(&Zone::new("zone", jwt)),
        |it, jwt| it.with_inspection(Inspection::with_ticket(jwt)),
    ];
    for place in places {
        for (jwt, strict, starts) in [
            (weak(), false, true),
            (weak(), true, false),
            (google(), false, false),
            (google().require_claim("email", "a@example.org"), true, true),
        ] {
            match soon(place(builder(NetworkId::random(), strict), jwt).build()).await {
                Ok(_) => assert!(starts),
                Err(error) => {
                    assert!(!starts && matches!(error, Error::WeakValidator(_)), "{error}")
                }
            }
        }
    }
}

#[tokio::test]
async fn a_weak_validator_admits_nobody_on_a_strict_node() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let (strict, lax) = (builder(id, true).build().await?, builder(id, false).build().await?);
    for node in [&strict, &lax] {
        let me = node.local().id();
        let issuer = JwtTicketBuilder::new(KEY).subject("anyone").audience(me.to_string());
        node.discovery().add_ticket(issuer.expires_in(Duration::hours(1)).build(&me))?;
    }
    discover_all([&strict, &lax]).await;

    let allowed = lax.streams().producer::<u8>().require_ticket(weak()).build()?;
    let _admitted = strict.streams().consume::<u8>();
    soon(allowed.when().subscribed()).await;

    let _producer =
        strict.streams().producer::<u8>().with_stream_id("out").require_ticket(weak()).build()?;
    let _refused = lax.streams().consumer::<u8>().with_stream_id("out").build();
    eventually_async(async || lax.why("out").await.to_string().contains(Refusal::Unnamed.text()))
        .await;
    let group = strict.groups().with_key(GroupKey::random()).require_ticket(weak()).join();
    assert!(group.config().authorize_peer(&lax.discovery().me()).is_err());
    Ok(())
}
