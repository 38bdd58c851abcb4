//! `mosaik serve --members`, and peers that try to get around the audiences.

use mosaik::{CollectionConfig, Network, PeerId, SecretKey, collections::Store, json::Document};
use mosaik_testkit::{Process, soon};

use super::serving::{serve, stop};
use crate::host::Host;

/// Prepares a data directory, and returns the id of its member.
fn prepare(host: &Host, dir: &str) -> String {
    host.ok(&format!("key generate {dir}/key"))
}

/// Returns the id of the store in a data directory, once it is open.
fn store_id(host: &Host, dir: &str) -> String {
    host.ok(&format!("groups {dir} --wait online"));
    let listing = host.ok(&format!("groups {dir} --json"));
    let (_, rest) = listing.split_once(r#""id":"#).expect("a group");
    rest.split(',').next().expect("an id").into()
}

/// Starts `mosaik serve` in the directory `outsider`, and checks that it gets no data.
fn intrude(host: &Host, options: &str) -> Process {
    let (outsider, _) = serve(host, &format!("outsider {options}"));
    let waited = host.mosaik("groups outsider --wait online --timeout 4s");
    assert_ne!(waited.code, 0, "{waited:?}");
    let backup = host.mosaik("backup outsider outsider.backup --allow-stale --timeout 1s");
    assert!(backup.err.contains("contains no group data"), "{backup:?}");
    outsider
}

#[test]
fn narrow_audiences_need_members_that_include_this_one() {
    let host = Host::new();
    let other = prepare(&host, "other");
    for option in ["readers", "writers", "creators"] {
        for members in ["", "--members anybody"] {
            let refused = host.mosaik(&format!("serve data --{option} {other} {members}"));
            refused.fails(2, &["need --members"]);
        }
    }
    let own = prepare(&host, "data");
    host.mosaik(&format!("serve data --members {other}")).fails(2, &["does not list", &own]);
    host.mosaik("serve data --members nobody").fails(2, &["expected anybody, peer ids"]);
    host.mosaik("serve data --members claim:role=member").fails(2, &["--require-ticket"]);
}

#[test]
fn a_cluster_keeps_its_data_when_it_is_narrowed_and_admits_only_the_listed_members() {
    let host = Host::new();
    let [a, b] = ["a", "b"].map(|dir| prepare(&host, dir));
    let user = host.ok("key generate user.key");
    let (member, _) = serve(&host, "a");
    host.ok("create map stock");
    host.ok(r#"put stock pears '"confidential"'"#);
    let id = store_id(&host, "a");
    stop(member);

    let audiences = format!("--readers {user} --writers {user} --admins {user}");
    let (member, _) = serve(&host, &format!("a --members {a} {audiences}"));
    let outsider = intrude(&host, &format!("--admins {user}"));
    let client = format!("--key user.key --members {a}");
    assert_eq!(host.ok(&format!("get stock pears {client}")), r#""confidential""#);
    host.ok(&format!("groups --remote --wait online {client}"));
    let impostor = host.ok("key id outsider");
    let pinned = format!("groups --node {impostor} {client} --timeout 2s");
    assert_eq!(host.mosaik(&pinned).code, 3);
    stop(outsider);
    for command in ["get stock pears", "put stock pears 1", "create map m", "ls", "groups --remote"]
    {
        host.mosaik(&format!("{command} --key user.key")).fails(2, &["MOSAIK_MEMBERS"]);
    }
    stop(member);

    let _members =
        ["a", "b"].map(|dir| serve(&host, &format!("{dir} --members {a},{b} {audiences}")));
    assert_eq!([store_id(&host, "a"), store_id(&host, "b")], [id.as_str(); 2]);
    let through_b = format!("get stock pears --key user.key --members {a},{b} --node {b}");
    assert_eq!(host.ok(&through_b), r#""confidential""#);
}

#[test]
fn a_readers_ticket_makes_no_member_and_the_issuer_can_be_replaced() {
    let host = Host::new();
    let issue = |issuer: &str| {
        host.ok(&format!("ticket keygen {issuer}"));
        for (dir, role) in [("a", "member"), ("outsider", "reader"), ("user", "reader")] {
            let id = host.ok(&format!("key id {dir}"));
            let options = format!("--key {issuer} --peer {id} --claim role={role} --expires-in 1h");
            host.0.write(&format!("{dir}.jwt"), host.ok(&format!("ticket issue {options}")));
        }
        format!("--require-ticket {issuer} --members claim:role=member")
    };
    for dir in ["a", "outsider", "user"] {
        prepare(&host, dir);
    }
    let start = |members: &str| {
        let audiences = "--readers claim:role=reader --writers claim:role=reader";
        serve(&host, &format!("a --ticket a.jwt {members} {audiences}")).0
    };
    let user = "--key user/key --ticket user.jwt";
    let members = issue("first.key");
    let member = start(&members);
    host.ok(&format!("create map stock {user} {members}"));
    host.ok(&format!(r#"put stock pears '"confidential"' {user} {members}"#));
    // Without open access, the outsider would not even connect.
    stop(intrude(&host, "--ticket outsider.jwt --open-access"));
    stop(member);

    let members = issue("second.key");
    let _member = start(&members);
    assert_eq!(host.ok(&format!("get stock pears {user} {members}")), r#""confidential""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listed_rust_service_opens_the_data_as_the_guide_shows() {
    let host = Host::new();
    let member = prepare(&host, "data");
    let key = SecretKey::generate();
    let members: [PeerId; 2] = [member.parse().unwrap(), key.public()];
    let option = format!("--members {member},{}", members[1]);
    let (_member, addresses) =
        serve(&host, &format!("data {option} --writers nobody --creators anybody"));
    host.ok(&format!("create map stock {option}"));

    let builder = host.builder("service").with_network_id("mosaik").with_secret_key(key);
    let network: Network = builder.with_bootstrap(addresses[0].as_str()).build().await.unwrap();
    let config = CollectionConfig::default().non_voting();
    let config = config.require(move |peer| members.contains(&peer.id()));
    let store = <Store>::writer_with_config(&network, "data", config);
    let stock = store.map::<String, Document>("stock");
    soon(stock.insert("plums".into(), Document::new(&[60, 8]).unwrap())).await.unwrap();
    assert_eq!(host.ok(&format!("get stock plums {option}")), "[60,8]");
}
