//! Tests of what a developer sees without any setting, and that nobody else sees it.

use std::{fs, net::SocketAddr};

use mosaik::{
    Cbor, Digest, Network, NetworkBuilder, SecretKey, Tag,
    discovery::Config,
    driver::book::Books,
    functions::caller::CallError,
    inspect::{Inspection, LOCAL_FUNCTION, Report, Request},
};
use mosaik_testkit::{Process, blocking::eventually, soon};
use serde_json::{Value, json};

use crate::{
    host::{Host, next_json},
    network::diagnosis::Order,
};

/// Like [`Host::builder`], but without a setting for inspection.
fn builder(host: &Host) -> NetworkBuilder {
    Network::builder("shop")
        .with_addresses(SocketAddr::from(([127, 0, 0, 1], 0)))
        .with_books(Books::with_host_dir(host.0.join("book")))
        .with_discovery(Config::builder().no_auto_bootstrap())
}

fn address(node: &Network) -> SocketAddr {
    *node.local().addr().addrs.first().expect("an address")
}

/// Waits for the key in the record of the only node on `host`.
fn published_key(host: &Host) -> Digest {
    eventually(|| {
        let files = fs::read_dir(host.0.join("book")).ok()?.flatten();
        files.map(|file| file.path()).find_map(|path| {
            let text = fs::read_to_string(&path).ok()?;
            let key = text.lines().find_map(|line| line.strip_prefix("inspect "))?;
            #[cfg(unix)]
            {
                let mode = std::os::unix::fs::MetadataExt::mode(&fs::metadata(&path).ok()?);
                assert_eq!(mode & 0o077, 0, "another user can read the key");
            }
            Some(Digest::from(key))
        })
    })
}

fn sorted(list: &Value) -> Vec<&str> {
    let mut texts = Vec::from_iter(list.as_array().into_iter().flatten().filter_map(Value::as_str));
    texts.sort_unstable();
    texts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ins_02_a_node_without_settings_shows_its_tags_host_and_process() {
    let host = Host::new();
    let discovery = Config::builder().no_auto_bootstrap().with_tags(String::from("eu west"));
    let node = builder(&host).with_discovery(discovery).with_tags(["matcher", "canary"]);
    let node = node.build().await.unwrap();
    // Newer declarations must not displace the names.
    (0..1_000).for_each(|number| _ = Network::builder(format!("another network {number}")));
    let top = host.start("top --json");
    let shown = |tags: &[&str]| {
        next_json(&top, |line| sorted(&line["nodes"][0]["tag_names"]) == tags)["nodes"][0].clone()
    };
    let first = shown(&["canary", "eu west", "matcher"]);
    assert_eq!((&first["network"], &first["pid"]), (&json!("shop"), &json!(std::process::id())));
    let released = sorted(&first["tags"]);
    assert!(released.len() == 3 && released.iter().all(|tag| tag.starts_with('#')), "{first}");

    node.discovery().remove_tags(["canary", "eu west"]).unwrap();
    node.discovery().add_tags(["leader", "a\x1b[2J"]).unwrap();
    node.discovery().add_tags(Tag::from_bytes([0xab; 32])).unwrap();
    shown(&["#ababab", "a\u{fffd}[2J", "leader", "matcher"]);
    assert_eq!(node.inspect().await.unwrap().tags.len(), 3, "removed tags are not reported");

    let details = [
        "tag matcher".to_owned(),
        format!("process {}", std::process::id()),
        format!("host {}", first["host"].as_str().unwrap()),
    ];
    let why = format!("why {} -n shop -b {}", node.local().id(), address(&node));
    let details = details.each_ref().map(String::as_str);
    tokio::join!(
        host.expect_output(&why, 0, &details),
        host.expect_output("top --once", 0, &["matcher", "leader"]),
    );
}

#[tokio::test]
async fn a_failed_requirement_shows_the_tags_of_the_refused_node() {
    let host = Host::new();
    let named = |name| builder(&host).with_inspection(Inspection::local().named(name));
    let buyer = named("buyer").build().await.unwrap();
    let book = named("book").with_tags("macher").with_bootstrap(buyer.local().addr());
    let book = book.build().await.unwrap();
    let _orders = (
        buyer.streams().producer::<Order>().require(|peer| peer.has_tag("matcher")).build(),
        book.streams().consume::<Order>(),
    );
    let (ran, _) = tokio::join!(
        host.expect_output("why Order", 1, &["the tags of book are: macher"]),
        host.expect_output("why macher", 1, &["It is a tag of book."]),
    );
    let guide = include_str!("../../../docs/guides/discovery.md");
    let line = ran.out.lines().find(|line| line.contains("macher")).unwrap();
    assert!(guide.lines().any(|shown| shown == line), "the guide does not show: {line}");
}

#[tokio::test]
async fn ins_10_a_client_without_the_directory_sees_a_node_without_inspection() {
    let (host, elsewhere) = (Host::new(), Host::new());
    let node = builder(&host).with_open_access().with_tags("matcher").build().await.unwrap();
    assert!(node.discovery().me().functions().is_empty());
    let top = format!("top --once --open-access -n shop -b {}", address(&node));
    let (outside, _) = tokio::join!(
        elsewhere.expect_output(&top, 3, &["no-report"]),
        host.expect_output(&top, 0, &["matcher"]),
    );
    assert!(!outside.out.contains("matcher"));
}

#[tokio::test]
async fn ins_10_only_the_key_of_the_running_node_gets_a_report() {
    let (host, other_host) = (Host::new(), Host::new());
    let node = builder(&host).build().await.unwrap();
    let peer = builder(&other_host).with_bootstrap(node.local().addr()).build().await.unwrap();
    let caller = peer.functions().caller::<Cbor<Request>, Cbor<Report>, ()>();
    let caller = caller.with_function_id(LOCAL_FUNCTION).build();
    let ask = async |key| {
        let mut request = Request::FULL;
        request.key = key;
        soon(caller.call(Cbor(request))).await
    };
    for wrong in [None, Some(Digest::from_bytes([0; 32])), Some(published_key(&other_host))] {
        assert!(matches!(ask(wrong).await, Err(CallError::Application(()))), "{wrong:?}");
    }
    assert_eq!(ask(Some(published_key(&host))).await.unwrap().0.pid, Some(std::process::id()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ins_10_a_running_client_follows_a_node_through_restarts() {
    let (host, key) = (Host::new(), SecretKey::generate());
    let top = host.start("top --json -n shop");
    let lives = [
        (Inspection::local().named("first"), "first"),
        (Inspection::local().named("second"), "second"),
        (Inspection::anybody().named("third"), "third"),
    ];
    for (inspection, name) in lives {
        let node = builder(&host).with_secret_key(key.clone()).with_inspection(inspection);
        let node = node.build().await.unwrap();
        next_json(&top, |it| it["nodes"][0]["name"] == name && it["nodes"][0]["state"] == "up");
        soon(node.shutdown()).await;
    }
}

#[test]
fn ins_10_any_setting_ends_local_inspection() {
    let admin = SecretKey::generate().public();
    let cases = [
        ("node -n shop -l 127.0.0.1:0", "up"),
        ("node -n shop -l 127.0.0.1:0 MOSAIK_INSPECTION=", "private"),
        ("node -n shop -l 127.0.0.1:0 --inspection nobody", "private"),
        ("serve data", "up"),
        ("serve data MOSAIK_INSPECTION=", "private"),
        ("serve data MOSAIK_SERVE_ADMINS=", "private"),
        ("serve data --admins nobody", "private"),
        (&format!("serve data --admins {admin}"), "refuses"),
    ];
    let start = |(command, _): (&str, &str)| -> (Process, Process, Host) {
        let host = Host::new();
        let node = host.start(&format!("{command} --json"));
        next_json(&node, |line| line["event"] == "started");
        (node, host.start("top --json"), host)
    };
    for ((_node, top, _host), (command, state)) in cases.map(start).iter().zip(cases) {
        let line = next_json(top, |line| line["nodes"][0]["state"] == state);
        assert_eq!(line["nodes"][0]["pid"].is_null(), state != "up", "{command}: {line}");
    }
}
