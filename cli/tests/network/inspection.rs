//! Tests of inspection: who is allowed, what reports contain, and that applications are unaffected.

use mosaik::{
    Network, SecretKey,
    collections::{self, CollectionConfig, Counter, Map, Set},
    futures::FutureExt,
    inspect::{GUEST, Inspection},
    tickets::{Hs256, Jwt, JwtTicketBuilder, Zone},
};
use mosaik_testkit::soon;

use crate::{host::Host, network::diagnosis::Order};

#[tokio::test]
async fn ins_01_only_allowed_peers_get_reports() {
    let (host, issuer) = (Host::new(), || Hs256::new([7; 32]));
    let guest = SecretKey::load_or_create(host.0.join("guest.key")).unwrap().public();
    let ticket = JwtTicketBuilder::new(issuer()).expires_in(mosaik_testkit::long_timeout());
    host.0.write("ticket", [&ticket.build(&guest).data()[..], b"\r\n"].concat());
    let mut nodes: Vec<Network> = Vec::new();
    for inspection in [
        Inspection::with_ticket(Jwt::with_key(issuer())).named("ticketed"),
        Inspection::only(guest).named("listed"),
        Inspection::nobody().named("hidden"),
    ] {
        nodes.push(host.builder("").with_inspection(inspection).build().await.unwrap());
    }
    let _orders = nodes[2].streams().produce::<Order>();
    let (stranger, allowed, _) = tokio::join!(
        host.expect_output(
            "top --once",
            1,
            &["no ticket", "not allowed to inspect", "--ticket", "no-report"]
        ),
        host.expect_output(
            "top --once --key guest.key MOSAIK_GUEST_TICKET=ticket",
            0,
            &["ticketed", "listed", "no-report"]
        ),
        host.expect_output("why Order", 3, &["is offered by", "with_inspection"]),
    );
    assert!(!stranger.out.contains("ticketed") && !stranger.out.contains("listed"));
    assert!(!allowed.out.contains("hidden"));
}

#[tokio::test]
async fn ins_02_a_report_lists_what_is_open_and_nothing_of_zones() {
    let host = Host::new();
    let node = host.node("till", &[]).await;
    let zone = Zone::new("secret", Jwt::with_key(Hs256::new([7; 32])));
    let (streams, functions) = (node.streams(), node.functions());
    let _hidden = (
        streams.producer::<u8>().in_zone(&zone).build(),
        streams.consumer::<u8>().in_zone(&zone).build(),
        functions
            .handler()
            .with_function_id("echo")
            .in_zone(&zone)
            .serve(|n: u8, _| async move { Ok::<_, ()>(n) }),
        functions.caller::<u8, u8, ()>().with_function_id("echo").in_zone(&zone).build(),
        Set::<u8>::new_with_config(&node, "s", CollectionConfig::default().in_zone(&zone)),
    );
    let _open = (
        streams.consume::<Order>(),
        functions.caller::<u32, String, ()>().with_function_id("spell").build(),
        (
            Map::<String, u64>::new(&node, "m"),
            Set::<u32>::new(&node, "s"),
            Counter::new(&node, "c"),
        ),
        (collections::Vec::<u8>::new(&node, "v"), collections::Once::<u8>::new(&node, "o")),
    );
    let topics = node.inspect().await.unwrap().topics;
    let mut types: Vec<_> = topics.iter().map(|topic| topic.type_name.as_str()).collect();
    types.sort_unstable();
    assert_eq!(
        types,
        [
            "Counter",
            "Map<String,u64>",
            "Once<u8>",
            "Order",
            "Set<u32>",
            "Vec<u8>",
            "fn(u32)->String"
        ]
    );
    soon(node.shutdown()).await;
    assert_eq!(node.inspect().await, None);
}

#[tokio::test]
async fn ins_03_control_characters_are_replaced() {
    let host = Host::new();
    let _node = host.node("a\x1b[2J\nb\u{202e}", &[]).await;
    let ran = host.expect_output("top --once", 0, &["a\u{fffd}[2J\u{fffd}b\u{fffd}"]).await;
    assert!(!ran.out.contains('\x1b'));
}

#[tokio::test]
async fn ins_04_applications_do_not_see_a_monitoring_client() {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let mut events = till.discovery().events();
    let guest: Network = host.builder("guest").with_tags(GUEST).build().await.unwrap();
    soon(guest.discovery().sync_with(till.local().addr())).await.unwrap();
    let catalog = till.discovery().catalog();
    assert_eq!((catalog.peers_count(), catalog.guests().count()), (0, 1));
    let left = till.discovery().catalog_changed();
    soon(guest.shutdown()).await;
    soon(left).await;
    assert!(events.recv().now_or_never().is_none());
}

#[cfg(unix)]
#[tokio::test]
async fn an_unusable_runtime_directory_is_named_with_the_reason_and_the_remedy() {
    use std::{fs, os::unix::fs::PermissionsExt as _};

    let host = Host::new();
    let dir = host.0.join("book");
    fs::create_dir(&dir).unwrap();
    fs::set_permissions(&dir, fs::Permissions::from_mode(0o777)).unwrap();
    let reason = format!("{dir:?} is unusable: the directory is writable by other users");
    let texts = [reason.as_str(), "set MOSAIK_RUNTIME_DIR"];
    tokio::join!(
        host.expect_output("top MOSAIK_TIMEOUT=1s", 3, &texts),
        host.expect_output("ls MOSAIK_TIMEOUT=1s", 3, &texts),
        host.expect_output("ls -n shop MOSAIK_TIMEOUT=1s", 3, &texts),
        host.expect_output("recover", 2, &texts),
    );
}

#[tokio::test]
async fn missing_nodes_and_topics_are_explained() {
    let (empty, (host, _till, stock)) = (Host::new(), super::diagnosis::shop().await);
    let _orders = stock.streams().consume::<Order>();
    tokio::join!(
        empty.expect_output("top MOSAIK_TIMEOUT=1s", 3, &["No node of this user"]),
        host.expect_output("why Order", 1, &["it has no producer"]),
        host.expect_output("why Odrer", 1, &["`Odrer` was not found on 2 nodes of shop", "Order"]),
        host.expect_output("why Order --from tlil", 2, &["no node is named tlil"]),
    );
}

#[tokio::test]
async fn disabled_inspection_is_neither_healthy_nor_absent() {
    let host = Host::new();
    let node = host.builder("").with_inspection(Inspection::nobody());
    let node: Network = node.build().await.unwrap();
    let _orders = node.streams().consume::<Order>();
    let named = ["inspection is disabled"];
    tokio::join!(
        host.expect_output("why Order", 3, &named),
        host.expect_output("top --once", 3, &named)
    );
}

#[tokio::test]
async fn declared_names_need_no_labels() {
    use mosaik::{functions::FunctionCaller, streams::StreamProducer};
    mosaik::declare::stream!(Jobs = String, "jobs");
    mosaik::declare::function!(Price = u64 -> u64, "price");
    let host = Host::new();
    let node = host.builder("").with_network_id("market").with_inspection(Inspection::anybody());
    let node: Network = node.build().await.unwrap();
    let _open = (
        (Jobs::producer(&node), node.streams().consumer::<u8>().with_stream_id("ticks").build()),
        (Price::caller(&node), Map::<u8, u8>::new(&node, "config")),
        node.groups().with_key(mosaik::GroupKey::from_secret("hush")).join(),
    );
    let ran =
        host.expect_output("top --once", 0, &["market", "jobs", "ticks", "price", "config"]).await;
    assert!(!ran.out.contains("hush"));
}
