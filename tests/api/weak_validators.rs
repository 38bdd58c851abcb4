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

fn builder(network: NetworkId) -> NetworkBuilder {
    Network::builder(network).with_secret(network.to_string()).with_discovery(no_auto_bootstrap())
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
        for (jwt, starts) in [
            (weak(), false),
            (google(), false),
            (google().require_claim("email", "a@example.org"), true),
        ] {
            match soon(place(builder(NetworkId::random()), jwt).build()).await {
                Ok(_) => assert!(starts),
                Err(error) => {
                    assert!(!starts && matches!(error, Error::WeakValidator(_)), "{error}")
                }
            }
        }
    }
}

#[tokio::test]
async fn a_weak_validator_admits_nobody() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let (guarded, peer) = (builder(id).build().await?, builder(id).build().await?);
    for node in [&guarded, &peer] {
        let me = node.local().id();
        let issuer = JwtTicketBuilder::new(KEY).subject("anyone").audience(me.to_string());
        node.discovery().add_ticket(issuer.expires_in(Duration::hours(1)).build(&me))?;
    }
    discover_all([&guarded, &peer]).await;

    let identifying = weak().require_claim("sub", "anyone");
    let allowed = peer.streams().producer::<u8>().require_ticket(identifying).build()?;
    let _admitted = guarded.streams().consume::<u8>();
    soon(allowed.when().subscribed()).await;

    let _producer =
        guarded.streams().producer::<u8>().with_stream_id("out").require_ticket(weak()).build()?;
    let _refused = peer.streams().consumer::<u8>().with_stream_id("out").build();
    eventually_async(async || peer.why("out").await.to_string().contains(Refusal::Unnamed.text()))
        .await;
    let group = guarded.groups().with_key(GroupKey::random()).require_ticket(weak()).join();
    assert!(group.config().authorize_peer(&peer.discovery().me()).is_err());
    Ok(())
}
