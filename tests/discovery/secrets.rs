//! Tests private networks over real connections: outsiders, relays, rotation and migration.

use std::time::Duration;

use futures::future::join_all;
use mosaik::{
    collections::Map,
    declare::{function, stream},
    driver::transport::{ChunkRead as _, ChunkWrite as _, Link as _, Transport as _},
    network::{Error, LinkLimits, Reason, RelayMode, SecretError},
    proto::{internal::header, links::DownReason, wire::Head},
    *,
};
use mosaik_driver::internal::StandaloneLink;
use mosaik_fixtures::bare_transport::bare_transport;
use mosaik_testkit::{TempDir, alone::in_own_process, eventually, eventually_async, soon};

use crate::common::{discover_all, log, no_auto_bootstrap, when_online};

const OLD: &str = "h4Kq0v9ZpX2mWc7tRb1LsE8d";
const NEW: &str = "Tz6yB3nJf8UaQ1xGk5Ve0MrC";
const PROOF: u8 = 3;

function!(Price = u64 -> u64, "price");
stream!(Jobs = u64, "jobs");

/// Returns the builder of a node with these secrets, which is open if there are none.
fn builder(id: NetworkId, secrets: &[&str]) -> NetworkBuilder {
    let builder = Network::builder(id)
        .with_open_access()
        .with_discovery(no_auto_bootstrap())
        .with_addresses(([127, 0, 0, 1], 0));
    // On a busy machine, a timeout must not replace the refusal that a test expects.
    let limits = LinkLimits { handshake_timeout: Duration::from_secs(60), ..LinkLimits::default() };
    secrets.iter().fold(builder.with_link_limits(limits), NetworkBuilder::with_secret)
}

async fn start(builder: NetworkBuilder) -> Network {
    soon(builder.build()).await.expect("a node")
}

fn is_linked(a: &Network, b: &Network) -> bool {
    a.discovery().catalog().rtt(&b.local().id()).is_some()
}

/// Waits until `why` on `at` names a refusal of or by `peer` with this code.
async fn refusal(at: &Network, peer: &Network, code: CloseCode) {
    let is_named = |found: &network::Finding| {
        found.peer == peer.local().id()
            && matches!(found.reason, Reason::Refused(refusal) if refusal.code == code)
    };
    eventually_async(async || at.why("config").await.unheard.iter().any(is_named)).await;
    assert!(at.why("config").await.to_string().contains("network secret"));
}

/// Writes an entry, and repeats the write if its outcome is unknown.
async fn put(map: &Map<u64, u64>, key: u64) {
    eventually_async(async || map.insert(key, key).await.is_ok()).await;
}

/// LINK-21, LINK-22: the outsiders know all names and a member's address, and a member dials them.
#[tokio::test]
async fn an_outsider_can_do_and_learn_nothing() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let (a, b) = (start(builder(id, &[OLD])).await, start(builder(id, &[OLD])).await);
    discover_all([&a, &b]).await;
    let config = when_online!(Map::<u64, u64>::new(&a, "config"));
    put(&config, 1).await;
    let _handler = Price::handler(&a, |n, _| async move { Ok(2 * n) })?;
    let (jobs, mut worker) = (Jobs::producer(&a), Jobs::worker(&b, "workers"));

    for (secrets, dialling, dialled) in [
        (&[][..], CloseCode::SECRET_REQUIRED, CloseCode::SECRET_UNEXPECTED),
        (&[NEW], CloseCode::SECRET_MISMATCH, CloseCode::SECRET_MISMATCH),
    ] {
        let outsider = start(builder(id, secrets).with_bootstrap(a.local().addr())).await;
        let (copy, mut thief) =
            (Map::<u64, u64>::new(&outsider, "config"), Jobs::worker(&outsider, "workers"));
        let price = Price::caller(&outsider);
        let dial =
            async { while b.discovery().sync_with(outsider.local().addr()).await.is_err() {} };
        let members = async {
            for (member, code) in [(&a, dialling), (&b, dialled)] {
                refusal(member, &outsider, code).await;
                refusal(&outsider, member, code).await;
            }
            for job in 0..10 {
                soon(jobs.send(job)).await.expect("the node runs");
                soon(worker.next()).await.expect("a job").confirm();
            }
        };
        tokio::select! {
            () = members => {}
            Ok(_) = async { copy.insert(2, 2).await } => panic!("the outsider wrote"),
            Ok(_) = price.call(1) => panic!("the outsider called"),
            () = dial => panic!("the outsider was synced"),
            _ = thief.next() => panic!("the outsider took a job"),
        }
        assert!(
            copy.try_len().unwrap_or(0) == 0
                && outsider.discovery().catalog().peers().next().is_none()
        );
        assert!(a.discovery().catalog().get(&outsider.local().id()).is_none());
        let warnings = log::warnings();
        for peer in [&a, &outsider].map(|node| node.local().id().to_string()) {
            assert!(
                warnings.lines().any(|it| it.contains("secret mismatch") && it.contains(&peer))
            );
        }
    }
    assert_eq!(soon(Price::caller(&b).call(21)).await?, 42);
    assert_eq!(config.len(), 1);
    Ok(())
}

/// LINK-21: a relay admits no outsider, and the ends of a relayed connection prove the secret to
/// each other even if the relay admits both.
#[tokio::test]
async fn a_relay_does_not_bypass_the_secret() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let relay = start(builder(id, &[OLD, NEW])).await;
    let hidden = |secrets| {
        let builder = builder(id, secrets).with_relay_mode(RelayMode::Only);
        start(builder.with_bootstrap(relay.local().addr()))
    };
    let (server, member) = (hidden(&[OLD]).await, hidden(&[OLD]).await);
    let (other, outsider) = (hidden(&[NEW]).await, hidden(&[]).await);
    let _handler = Price::handler(&server, |n, _| async move { Ok(2 * n) })?;
    let callers = [&member, &other, &outsider].map(|node| Price::caller(node));
    let checks = async {
        assert_eq!(soon(callers[0].call(21)).await.expect("an answer"), 42);
        refusal(&outsider, &relay, CloseCode::SECRET_REQUIRED).await;
        refusal(&server, &other, CloseCode::SECRET_MISMATCH).await;
        refusal(&other, &server, CloseCode::SECRET_MISMATCH).await;
    };
    tokio::select! {
        () = checks => {}
        Ok(_) = callers[1].call(1) => panic!("a node with another secret called"),
        Ok(_) = callers[2].call(1) => panic!("the outsider called"),
    }
    assert!(!is_linked(&other, &server) && outsider.discovery().catalog().peers().next().is_none());
    Ok(())
}

/// Returns the first frame that a node sends on a connection that it has dialled.
async fn first_frame(
    link: &StandaloneLink,
) -> (Vec<u8>, impl driver::transport::ChunkWrite, impl Sized) {
    let (mut read, write) = soon(link.accept()).await.expect("the control channel");
    let mut chunks = Vec::<Bytes>::new();
    while chunks.concat().len() < 1 + 5 + 32 {
        assert!(soon(read.read(&mut chunks)).await.expect("data"));
    }
    (chunks.concat()[1..].to_vec(), write, read)
}

/// LINK-21: a proof that was captured on one TLS session is refused on another one between the same
/// keys in the same roles, and when it is reflected.
#[tokio::test]
async fn a_proof_is_useless_on_another_connection() -> anyhow::Result<()> {
    let (id, [dialler, listener]) = (NetworkId::random(), [(); 2].map(|()| SecretKey::generate()));
    let bind = |key| bare_transport(key, [127, 0, 0, 1]);
    let refused = DownReason::Closed(CloseCode::SECRET_MISMATCH);

    let recorder = bind(&listener);
    let seed = discovery::EndpointAddr::new(listener.public(), recorder.local_addrs());
    let node =
        start(builder(id, &[OLD]).with_secret_key(dialler.clone()).with_bootstrap(seed)).await;
    let link = soon(recorder.accept()).await.expect("the node dials");
    let (proof, mut write, _read) = first_frame(&link).await;
    assert_eq!((&proof[..5], proof.len()), (&header(PROOF, 32)[..], 5 + 32), "nothing but a proof");
    write.write(Head::new(), proof.clone().into()).await.expect("written");
    assert_eq!(soon(link.closed()).await, refused);
    soon(node.shutdown()).await;

    let (node, replayer) =
        (start(builder(id, &[OLD]).with_secret_key(listener.clone())).await, bind(&dialler));
    let link =
        soon(replayer.dial(listener.public(), Vec::from_iter(node.local().addr().addrs))).await?;
    let (mut read, mut write) = soon(link.open()).await.expect("a channel");
    write.write(Head::new().with(&[1]), proof.into()).await.expect("written");
    assert_eq!(soon(link.closed()).await, refused);
    assert!(soon(read.read(&mut Vec::new())).await.is_err(), "the node sent nothing");
    Ok(())
}

/// LINK-23: items and writes flow during both steps, and until a node that missed them is cut off.
#[tokio::test]
async fn rotating_under_load_loses_no_item_and_no_write() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let mut nodes = join_all((0..4).map(|_| start(builder(id, &[OLD]).with_founders(3)))).await;
    discover_all(&nodes).await;
    let stale = nodes.pop().expect("four nodes");
    let maps: Vec<_> = nodes.iter().map(|node| Map::<u64, u64>::new(node, "config")).collect();
    let producer = nodes[0].streams().produce::<u64>();
    let mut consumer = nodes[1].streams().consume::<u64>();
    let mut rounds = 0;
    // Each round changes something while its items and its write are in flight.
    let mut round = async |change: &dyn Fn()| {
        let (items, map) = (rounds * 50..(rounds + 1) * 50, &maps[rounds as usize % 3]);
        let send = async {
            for item in items.clone() {
                soon(producer.send(item)).await.expect("the node runs");
            }
            change();
            for item in items.clone() {
                assert_eq!(soon(consumer.recv()).await, Some(item));
            }
        };
        tokio::join!(put(map, rounds), send);
        rounds += 1;
    };
    round(&|| ()).await;
    for secrets in [&[OLD, NEW][..], &[NEW]] {
        for node in &nodes {
            round(&|| node.admission().set_secrets(secrets).expect("valid secrets")).await;
        }
    }
    soon(async {
        while nodes.iter().any(|node| is_linked(node, &stale)) {
            round(&|| ()).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    })
    .await;
    round(&|| ()).await;
    eventually(|| maps.iter().all(|map| (0..rounds).all(|key| map.get(&key) == Some(key)))).await;
    Ok(())
}

/// The procedures of the security page: an open cluster becomes private, and then rotates its
/// secret, each by rolling restarts.
#[tokio::test]
async fn rolling_restarts_add_and_rotate_the_secret_and_keep_the_data() {
    let (id, dirs) = (NetworkId::random(), TempDir::new());
    let mut hosts: Vec<(Network, Map<u64, u64>)> = Vec::new();
    let mut written = 0;
    for secrets in [&[][..], &[OLD], &[OLD, NEW], &[NEW]] {
        for number in 0..3 {
            if hosts.len() == 3 {
                let (node, _map) = hosts.remove(0);
                soon(node.shutdown()).await;
            }
            let seeds: Vec<_> = hosts.iter().map(|(node, _)| node.local().addr()).collect();
            let builder = builder(id, secrets).with_data_dir(dirs.join(number.to_string()));
            let node = start(builder.with_bootstrap(seeds).with_founders(3)).await;
            let map = Map::new(&node, "config");
            hosts.push((node, map));
            // The majority is open after the first restart, and private after the second.
            let writer = match (secrets, number) {
                ([], 0 | 1) => continue,
                ([OLD], 0) => &hosts[0].1,
                _ => &hosts[2].1,
            };
            put(writer, written).await;
            written += 1;
            if secrets != [OLD] || number == 2 {
                let is_ready = |map: &Map<_, _>| map.admin().status().voters.len() == 3;
                eventually(|| {
                    hosts.iter().all(|(_, map)| is_ready(map) && map.len() as u64 == written)
                })
                .await;
            }
        }
    }
}

#[tokio::test]
async fn a_running_open_network_becomes_private() {
    let id = NetworkId::random();
    let nodes = join_all((0..3).map(|_| start(builder(id, &[]).with_founders(2)))).await;
    discover_all(&nodes).await;
    let [a, b] = [0, 1].map(|it| Map::<u64, u64>::new(&nodes[it], "config"));
    put(&a, 1).await;
    nodes[..2].iter().for_each(|node| node.admission().set_secrets([NEW]).expect("a valid secret"));
    eventually(|| nodes[..2].iter().all(|node| !is_linked(node, &nodes[2]))).await;
    put(&b, 2).await;
    eventually(|| a.len() == 2 && b.len() == 2).await;
}

#[tokio::test]
async fn a_secret_file_is_reloaded_and_an_invalid_one_changes_nothing() {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let wide: Vec<_> =
        format!("\u{feff}{OLD}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    dir.write("secret", wide);
    let node = start(builder(id, &[]).with_secret_file(dir.join("secret"))).await;
    let join = |secrets| start(builder(id, secrets).with_bootstrap(node.local().addr()));

    dir.write("secret", "hunter2");
    let path = dir.join("secret").display().to_string();
    let is_warning = |line: &str| line.contains("failed to reload") && line.contains(&path);
    eventually(|| log::warnings().lines().any(is_warning)).await;
    let (old, new) = (join(&[OLD]).await, join(&[NEW]).await);
    eventually(|| is_linked(&old, &node)).await;
    refusal(&new, &node, CloseCode::SECRET_MISMATCH).await;

    dir.write("secret", format!("# rotating\n{OLD}\n{NEW}\n"));
    eventually(|| is_linked(&new, &node) && is_linked(&old, &node)).await;
}

#[tokio::test]
async fn an_unusable_secret_is_an_error() {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let error = builder(id, &[OLD, "hunter2"]).build().await.expect_err("too short");
    assert!(matches!(error, Error::Secret(SecretError::TooShort(7))), "{error}");
    assert!(matches!(builder(id, &[""]).build().await, Err(Error::Secret(SecretError::Empty))));
    dir.write("empty", "\n");
    dir.write("binary", [0xc3; 32]);
    for (file, text) in [("missing", "missing: "), ("empty", "is empty"), ("binary", "not text")] {
        let error =
            builder(id, &[]).with_secret_file(dir.join(file)).build().await.expect_err(file);
        assert!(
            matches!(error, Error::SecretFile(_)) && error.to_string().contains(text),
            "{error}"
        );
    }
    let error = builder(id, &[]).with_secret_file(OLD).build().await.expect_err("not a file");
    assert!(!error.to_string().contains(OLD), "{error}");
    let node = start(builder(id, &[OLD])).await;
    assert_eq!(node.admission().set_secrets([""; 0]), Err(SecretError::Empty));
}

#[tokio::test]
async fn only_an_exposed_open_node_warns_and_no_output_has_the_secret() {
    let test = "only_an_exposed_open_node_warns_and_no_output_has_the_secret";
    if !in_own_process(module_path!(), test) {
        return;
    }
    log::record(tracing::Level::TRACE);
    let (id, pass) = (NetworkId::random(), crate::common::Pass::new("pass"));
    let exposed = || Network::builder(id).with_open_access().with_discovery(no_auto_bootstrap());
    let mut shown = format!("{:?}", exposed().with_secret(OLD).with_secret("hunter2"));
    let (a, b) = (start(exposed().with_secret(OLD)).await, start(builder(id, &[OLD, NEW])).await);
    let _others = (start(exposed().require_ticket(pass)).await, start(builder(id, &[])).await);
    assert_eq!(log::lines("this network is open"), 0);
    let open = start(exposed().with_bootstrap(b.local().addr())).await;
    discover_all([&a, &b]).await;
    refusal(&b, &open, CloseCode::SECRET_REQUIRED).await;
    assert_eq!(log::lines("this network is open"), 1);
    let _on_tcp = start(builder(id, &[]).with_tcp_address(([0, 0, 0, 0], 0).into())).await;
    assert_eq!(log::lines("this network is open"), 2);
    shown += &format!("{a:?} {:?} {:?} {:?}", a.admission(), a.discovery(), a.inspect().await);
    for secret in [OLD, NEW, "hunter2"] {
        assert!(!shown.contains(secret) && log::lines(secret) == 0);
    }
}
