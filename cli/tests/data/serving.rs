//! `mosaik serve`, `create` and `drop` on one host.

use mosaik::{CollectionConfig, Network, collections::Store, json::Document};
use mosaik_testkit::{CommandOutput, Process, blocking::eventually, soon};

use crate::host::{Host, next_json};

const EXACT: &str = r#"{"z":123456789012345678901234567890123456789012,"a":[1.10,1e400,-0]}"#;

/// Starts a member, and returns it with its addresses.
pub(super) fn serve(host: &Host, arguments: &str) -> (Process, Vec<String>) {
    let member = host.spawn(&format!("serve --json {arguments}"));
    let started = next_json(&member, |event| event["event"] == "started");
    (member, serde_json::from_value(started["bootstrap"].clone()).expect("addresses"))
}

pub(super) fn stop(mut member: Process) {
    member.signal("TERM");
    assert!(member.exited().success());
}

#[test]
fn a_member_without_options_works_on_loopback_and_keeps_its_data() {
    let host = Host::new();
    let (member, addresses) = serve(&host, "data");
    assert!(matches!(&addresses[..], [only] if only.contains("@127.0.0.1:")), "{addresses:?}");
    assert_eq!(host.ok("create map stock"), r#"{"created":true}"#);
    assert_eq!(host.ok("create map stock"), r#"{"created":false}"#);
    host.mosaik("create queue stock").fails(1, &["`stock` is a map already"]);
    host.mosaik("create map a/b").fails(2, &["ASCII letters"]);
    host.ok(&format!("put stock pears '{EXACT}'"));
    assert_eq!(host.ok(&format!("get stock pears -b {}", addresses[0])), EXACT);
    host.ok("backup data data.backup");
    host.ok("drop stock");
    host.mosaik("get stock pears").fails(3, &["`stock` is not served"]);
    host.mosaik("drop stock").fails(1, &["no name `stock`"]);
    host.ok("create log events");
    host.ok("push events 7");
    stop(member);

    let (member, _) = serve(&host, "data");
    assert!(host.ok("get events").contains(r#""value":7"#));
    stop(member);
    host.ok("restore data.backup restored --yes");
    let (member, _) = serve(&host, "restored");
    assert_eq!(host.ok("get stock pears"), EXACT);

    host.ok("delete restored --group data --yes");
    eventually(|| host.mosaik("create queue stock").code == 0);
    stop(member);
}

#[test]
fn a_member_is_stopped_killed_and_run_twice() {
    let host = Host::new();
    let (mut member, _) = serve(&host, "data");
    host.ok("create map stock");
    for signal in ["TERM", "KILL"] {
        host.ok(&format!("put stock {signal} 1"));
        member.signal(signal);
        member.exited();
        (member, _) = serve(&host, "data");
        assert_eq!(host.ok(&format!("get stock {signal}")), "1");
    }
    let refused = host.mosaik("serve data");
    assert!(
        refused.code != 0 && refused.err.contains(&member.pid().to_string()),
        "{}",
        refused.err
    );

    let _second = serve(&host, "second");
    host.ok("groups second --wait online");
    assert!(host.ok("members second --json").contains(&host.ok("key id data")));
}

#[test]
fn a_log_keeps_its_newest_events_within_its_limit() {
    let host = Host::new();
    let (member, _) = serve(&host, "data");
    let event = format!(r#""{}""#, "x".repeat(1_000));
    let push = || host.ok(&format!("push events '{event}'"));
    let count = || host.ok("get events").matches(&event).count();
    host.mosaik("create map events --max-bytes 1k").fails(2, &["only a log"]);
    assert_eq!(host.ok("create log events --max-bytes 2.5k"), r#"{"created":true}"#);
    for _ in 0..3 {
        push();
    }
    assert_eq!(count(), 2);
    stop(member);

    let (_member, _) = serve(&host, "data");
    host.ok("create log events");
    push();
    assert_eq!(count(), 2);
    assert_eq!(host.ok("create log events --max-bytes 1.5k"), r#"{"created":false}"#);
    assert_eq!(count(), 1);
    host.mosaik("create map events --max-age 1s").fails(2, &["only a log"]);
    host.mosaik("create log events --max-age 0s").fails(2, &["at least 1"]);
    host.ok("create log events --max-age 100ms --max-bytes 1M");
    eventually(|| count() == 0);
}

#[test]
fn the_creators_are_the_writers_unless_they_are_named() {
    let host = Host::new();
    let [writer, creator] = ["writer", "creator"].map(|name| {
        host.ok(&format!("key generate {name}.key"));
        host.ok(&format!("key id {name}.key"))
    });
    let members = format!("--members {}", host.ok("key generate data/key"));
    let (member, _) = serve(&host, &format!("data {members} --writers {writer}"));
    host.mosaik(&format!("create map stock {members}")).fails(2, &["not permitted"]);
    host.ok(&format!("create map stock {members} --key writer.key"));
    stop(member);
    let (_member, _) =
        serve(&host, &format!("data {members} --writers {writer} --creators {creator}"));
    host.ok(&format!("put stock pears 1 {members} --key writer.key"));
    host.mosaik(&format!("drop stock {members} --key writer.key")).fails(2, &["creators"]);
    host.ok(&format!("drop stock {members} --key creator.key"));
    host.mosaik("serve other --creators claim:role=ops").fails(2, &["--require-ticket"]);
    host.mosaik("serve other --creators everybody").fails(2, &["anybody, nobody"]);
}

#[test]
fn administrators_get_reports_unless_inspection_is_set() {
    let host = Host::new();
    let admin = host.ok("key generate admin.key");
    let top = |key: &str| host.mosaik(&format!("top -n mosaik --once {key}")).out;
    let (member, _) = serve(&host, &format!("data --name first --admins {admin}"));
    eventually(|| top("--key admin.key").contains("first"));
    eventually(|| top("").contains("refuses"));
    stop(member);
    let (_member, _) = serve(&host, &format!("data --admins {admin} --inspection nobody"));
    eventually(|| top("--key admin.key").contains("no-report"));
}

#[test]
fn an_empty_variable_does_not_open_an_audience() {
    let host = Host::new();
    for option in ["readers", "writers", "creators"] {
        let variable = format!("MOSAIK_SERVE_{}", option.to_uppercase());
        let refused = CommandOutput::of(host.cli("serve data").env(&variable, ""));
        refused.fails(2, &[&format!("{variable} is empty")]);
    }
    for command in ["serve data", "ls"] {
        CommandOutput::of(host.cli(command).env("MOSAIK_MEMBERS", ""))
            .fails(2, &["MOSAIK_MEMBERS is empty"]);
    }
}

#[test]
fn a_claim_names_the_creators_among_the_holders_of_tickets() {
    let host = Host::new();
    host.ok("ticket keygen issuer.key");
    for name in ["member", "ops", "app"] {
        host.ok(&format!("key generate {name}.key"));
        let id = host.ok(&format!("key id {name}.key"));
        let issue = format!(
            "ticket issue --key issuer.key --peer {id} --claim role={name} --expires-in 1h"
        );
        host.0.write(&format!("{name}.jwt"), host.ok(&issue));
    }
    let members = "--members claim:role=member --require-ticket issuer.key";
    let tickets = format!("--key member.key --ticket member.jwt {members}");
    let (_member, _) = serve(&host, &format!("data {tickets} --creators claim:role=ops"));
    let [ops, app] =
        ["ops", "app"].map(|name| format!("--key {name}.key --ticket {name}.jwt {members}"));
    host.mosaik(&format!("create map stock {app}")).fails(2, &["creators"]);
    host.ok(&format!("create map stock {ops}"));
    host.ok(&format!("put stock pears 1 {app}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rust_service_opens_the_data_as_the_guide_shows() {
    let host = Host::new();
    let (_member, addresses) = serve(&host, "data");
    host.ok("create map stock");
    host.ok(&format!("put stock pears '{EXACT}'"));

    let builder = host.builder("service").with_network_id("mosaik");
    let network: Network = builder.with_bootstrap(addresses[0].as_str()).build().await.unwrap();
    let config = CollectionConfig::default().non_voting();
    let stock =
        <Store>::writer_with_config(&network, "data", config).map::<String, Document>("stock");
    soon(stock.insert("plums".into(), Document::new(&[60, 8]).unwrap())).await.unwrap();
    assert_eq!(stock.get("pears").unwrap().as_str(), EXACT);
    assert_eq!(host.ok("get stock plums"), "[60,8]");
}

/// STORE-96
#[test]
fn names_and_locks_do_not_keep_a_deleted_store_from_being_restored() {
    let host = Host::new();
    let (member, _) = serve(&host, "data");
    host.ok("create map stock");
    host.ok("put stock pears 1");
    host.ok("backup data data.backup");
    host.ok("delete data --group data --yes");
    eventually(|| host.mosaik("create map stock").code == 0);
    host.ok("create queue mails");
    host.ok("create lock leader");
    host.ok("lock leader -- true");
    stop(member);

    host.ok("restore data.backup data --group data --yes");
    let (member, _) = serve(&host, "data");
    assert_eq!(host.ok("get stock pears"), "1");
    stop(member);
}
