//! Tests that key and ticket files are reloaded while nodes run.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use mosaik::{
    tickets::{
        Duration, EdDsaSigningKey, Hs256, Jwt, JwtTicketBuilder, KeySet, SigningKey, Ticket,
        WatchedFile,
    },
    *,
};
use mosaik_testkit::{TempDir, eventually, eventually_async, soon};
use serde_json::json;

use crate::common::{Data1, nodes, streams::assert_delivers};

fn jwks(keys: &[u8]) -> String {
    let jwk = |n: &u8| json!({ "kty": "oct", "kid": n.to_string(), "k": URL_SAFE_NO_PAD.encode([*n; 32]) });
    json!({ "keys": keys.iter().map(jwk).collect::<Vec<_>>() }).to_string()
}

fn issuer(key: u8) -> JwtTicketBuilder {
    let key = SigningKey::from(Hs256::new([key; 32])).with_id(&key.to_string());
    JwtTicketBuilder::new(key).expires_in(Duration::hours(1))
}

fn published(network: &Network) -> Vec<Ticket> {
    network.discovery().me().tickets().values().cloned().collect()
}

#[tokio::test]
async fn keys_and_tickets_rotate_without_closing_a_subscription() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let dir = TempDir::new();
    let keys = KeySet::new("provider");
    let [old, new] = [1, 2].map(|key| issuer(key).build(&n1.local().id()));
    dir.write("jwks", jwks(&[1]));
    dir.write("ticket", old.data());
    let watching = tokio::spawn(WatchedFile::keys(dir.join("jwks"), &keys, None)?.watch(&n0));
    tokio::spawn(WatchedFile::ticket(dir.join("ticket"), &n1)?.watch(&n1));
    let producer =
        n0.streams().producer::<Data1>().require_ticket(Jwt::with_keys(&keys)).build()?;
    let mut consumer = n1.streams().consume::<Data1>();
    assert_delivers(&producer, &mut consumer, Data1("old".into())).await;
    let cut = tokio::spawn(producer.when().unsubscribed());

    dir.write("jwks", jwks(&[1, 2]));
    eventually(|| keys.keys().len() == 2).await;
    dir.write("ticket", new.data());
    eventually(|| {
        let catalog = n0.discovery().catalog();
        catalog.get(&n1.local().id()).is_some_and(|entry| entry.tickets().contains_key(&new.id()))
    })
    .await;
    dir.write("jwks", jwks(&[2]));
    eventually(|| keys.keys().len() == 1).await;
    assert_delivers(&producer, &mut consumer, Data1("new".into())).await;
    assert!(!cut.is_finished());

    dir.write("jwks", jwks(&[3]));
    soon(cut).await?;
    n0.shutdown().await;
    soon(watching).await?;
    Ok(())
}

/// TKT-05: a ticket of an unknown key is checked again, at both ends of a stream.
#[tokio::test]
async fn a_peer_is_admitted_once_its_key_is_known() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let dir = TempDir::new();
    let keys = KeySet::new("provider");
    dir.write("jwks", jwks(&[1]));
    let mut file = WatchedFile::keys(dir.join("jwks"), &keys, None)?;
    let id = n1.local().id();
    n1.discovery().add_ticket(issuer(2).build(&id))?;
    eventually(|| n0.discovery().catalog().get(&id).is_some_and(|it| it.tickets().len() == 1))
        .await;
    let guarded = n0
        .streams()
        .producer::<Data1>()
        .with_stream_id("out")
        .require_ticket(Jwt::with_keys(&keys))
        .build()?;
    let _consumer = n1.streams().consumer::<Data1>().with_stream_id("out").build();
    let open = n1.streams().producer::<u64>().with_stream_id("in").build()?;
    let _choosy = n0
        .streams()
        .consumer::<u64>()
        .with_stream_id("in")
        .require_ticket(Jwt::with_keys(&keys))
        .build();
    for (stream, why) in [("out", "key is not accepted"), ("in", "no valid ticket")] {
        eventually_async(async || n0.why(stream).await.to_string().contains(why)).await;
    }
    dir.write("jwks", jwks(&[1, 2]));
    assert!(file.reload()?);
    soon(guarded.when().subscribed()).await;
    soon(open.when().subscribed()).await;
    Ok(())
}

#[tokio::test]
async fn tkt_14_removing_the_last_key_ends_its_subscriptions() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let dir = TempDir::new();
    let keys = KeySet::new("provider");
    let key = EdDsaSigningKey::random();
    let point = key.verifying_key().to_string();
    let ticket = JwtTicketBuilder::new(key).expires_in(Duration::hours(1));
    n1.discovery().add_ticket(ticket.build(&n1.local().id()))?;
    dir.write("keys", &point);
    tokio::spawn(WatchedFile::keys(dir.join("keys"), &keys, Some("EdDSA"))?.watch(&n0));
    let producer =
        n0.streams().producer::<Data1>().require_ticket(Jwt::with_keys(&keys)).build()?;
    let _consumer = n1.streams().consume::<Data1>();
    for emptied in [jwks(&[]), String::new()] {
        soon(producer.when().subscribed()).await;
        dir.write("keys", emptied);
        soon(producer.when().unsubscribed()).await;
        assert!(keys.keys().is_empty());
        dir.write("keys", &point);
    }
    soon(producer.when().subscribed()).await;
    Ok(())
}

#[tokio::test]
async fn a_bad_file_changes_nothing() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let dir = TempDir::new();
    let keys = KeySet::new("provider");
    let me = node.local().id();
    let good = issuer(1).build(&me);
    dir.write("file", jwks(&[1]));
    let mut key_file = WatchedFile::keys(dir.join("file"), &keys, None)?;
    dir.write("file", good.data());
    let mut ticket_file = WatchedFile::ticket(dir.join("file"), &node)?;
    let before = keys.keys();
    assert!(!ticket_file.reload()?);

    let token = issuer(2).build(&me).data;
    let tomorrow = chrono::Utc::now() + Duration::days(1);
    for (bad, cause) in [
        (Bytes::new(), "malformed"),
        (token.slice(..token.len() - 3), "truncated"),
        (jwks(&[2, 3]).split_at(90).0.to_owned().into(), "malformed"),
        (issuer(1).expires_in(Duration::hours(-1)).build(&me).data, "`exp`"),
        (issuer(1).not_before(tomorrow).build(&me).data, "`nbf`"),
        (issuer(1).build(&SecretKey::generate().public()).data, "`sub`"),
    ] {
        dir.write("file", bad);
        key_file.reload().expect_err("the file has no keys");
        let error = ticket_file.reload().expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
    std::fs::remove_file(dir.join("file"))?;
    assert!(key_file.reload().is_err() && ticket_file.reload().is_err());
    assert_eq!((keys.keys(), published(&node)), (before, vec![good]));
    Ok(())
}

/// TKT-08: peers may know only one of the keys, however often the ticket is renewed.
#[tokio::test]
async fn renewals_keep_a_ticket_of_each_recent_key() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let dir = TempDir::new();
    let me = node.local().id();
    let unnamed = |key| JwtTicketBuilder::new(Hs256::new([key; 32])).expires_in(Duration::hours(1));
    let named: Vec<_> =
        [1, 1, 2, 2].into_iter().chain([3; 20]).map(|key| (key, issuer(key))).collect();
    let unnamed = [1].into_iter().chain([2; 20]).map(|key| (key, unnamed(key))).collect();
    for renewals in [named, unnamed] {
        node.discovery().remove_tickets_of(Jwt::CLASS)?;
        dir.write("ticket", issuer(1).expires_in(Duration::hours(-1)).build(&me).data());
        let mut file = WatchedFile::ticket(dir.join("ticket"), &node)?;
        for (number, (newest, issuer)) in renewals.into_iter().enumerate() {
            let renewal = issuer.token_id(number.to_string()).build(&me);
            dir.write("ticket", renewal.data());
            assert!(file.reload()?);
            let held = published(&node);
            assert!(held.contains(&renewal));
            assert_eq!(held.len(), (number + 1).min(4), "the expired ticket is withdrawn");
            for key in 1..=newest {
                let validator = Jwt::with_key(Hs256::new([key; 32]));
                let works = |it: &Ticket| validator.verify(it.data(), &me, tickets::now()).is_ok();
                assert!(held.iter().any(works), "key {key} after renewal {number}");
            }
        }
    }
    Ok(())
}

/// TKT-08: earlier tickets make room for a renewal.
#[tokio::test]
async fn a_renewal_fits_into_a_full_record() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let dir = TempDir::new();
    node.discovery().add_ticket(Ticket::new("other".into(), vec![0; 30_000].into()))?;
    let large = |key| issuer(key).claim("padding", "x".repeat(11_000)).build(&node.local().id());
    dir.write("ticket", large(0).data());
    let mut file = WatchedFile::ticket(dir.join("ticket"), &node)?;
    for renewal in (1..5).map(large) {
        dir.write("ticket", renewal.data());
        assert!(file.reload()? && published(&node).contains(&renewal));
    }
    Ok(())
}
