//! `mosaik serve --http`.

use std::{net::TcpStream, time::Duration};

use mosaik_testkit::{blocking::eventually, reserved_addr, scaled};
use serde_json::Value;

use super::client::{Connection, Server, with_file_limit};
use crate::{
    data::rights::{identity, with_issuer},
    host::{Host, duration_arg},
};

#[test]
fn a_member_creates_and_drops_names_over_http_and_stops_gracefully() {
    let host = Host::new();
    let mut server = Server::of(&host, host.spawn("serve data --http 0 --token-file http.token"));
    let create =
        |kind: &str| server.post("_names/create", format!(r#"{{"name":"stock","kind":"{kind}"}}"#));
    assert_eq!(create("map").ok()["created"], true);
    assert_eq!([create("queue").status, create("tree").status], [409, 400]);
    server.post("stock/put", r#"{"key":"k","value":{"b":1e400,"a":0.10}}"#).ok();
    server.post("stock/put", r#"{"key":"k","value":"a\ud83d"}"#).fails(400, "invalid");
    let read = server.post("stock/get", r#"{"key":"k"}"#);
    assert!(read.body.starts_with(r#"{"value":{"b":1e400,"a":0.10},"#), "{read:?}");
    let description = server.connect().request("GET /openapi.json").ok();
    assert!(description["paths"]["/v1/_names/drop"].is_object());
    server.post("_names/drop", r#"{"name":"stock"}"#).ok();
    assert_eq!(server.post("stock/get", r#"{"key":"k"}"#).status, 404);
    server.running.signal("TERM");
    assert!(server.running.exited().success());
}

#[test]
fn a_refusal_over_http_says_if_the_ticket_of_the_server_lacks_the_right() {
    let host = with_issuer();
    let member = identity(&host, "a", "--claim role=member --write *");
    let member =
        host.spawn(&format!("serve data --rights {member} --http 0 --token-file http.token"));
    let server = Server::of(&host, member);
    server.post("_names/create", r#"{"name":"stock","kind":"map"}"#).ok();
    let refused = server.post("stock/get", r#"{"key":"k"}"#);
    assert!(refused.status == 403 && refused.body.contains("server's --ticket"), "{refused:?}");
}

#[test]
fn json_66_a_server_whose_ticket_has_expired_is_unavailable_until_it_is_renewed() {
    let host = with_issuer();
    let member = identity(&host, "a", "--claim role=member --read * --write *");
    let _member = host.spawn(&format!("serve data --rights {member}"));
    let gateway = identity(&host, "b", "--read * --write *");
    let issue = |options: &str| {
        let id = host.ok("key id b.key");
        let rights = "--read * --write *";
        let ticket =
            host.ok(&format!("ticket issue --key issuer.key --peer {id} {rights} {options}"));
        host.replace("b.jwt", &ticket);
    };
    for name in ["queue mails", "map stock"] {
        eventually(|| host.mosaik(&format!("create {name} {gateway}")).code == 0);
    }
    issue(&format!("--expires-in {}", duration_arg(scaled(Duration::from_secs(4)))));
    let server =
        Server::of(&host, host.spawn(&format!("http -l 0 --token-file http.token {gateway}")));
    let mut watch = server.follow("stock/watch", "");
    let mut worker = server.connect();
    worker.send_request("POST /v1/mails/take", r#"{"wait_ms":300000}"#);

    assert_eq!(watch.value()["error"]["kind"], "unavailable");
    worker.response().fails(503, "unavailable");
    for line in ["POST /v1/mails/take", "POST /v1/stock/watch", "GET /v1", "GET /openapi.json"] {
        let response = server.connect().request(line);
        response.fails(503, "unavailable");
        assert!(response.body.contains("has expired"), "{line}: {response:?}");
        assert!(response.head.contains("retry-after: 1"), "{response:?}");
    }
    server.connect().request("GET /health").fails(503, "unavailable");
    server.running.wait_for_log("the service refuses the HTTP server itself");
    assert!(!server.running.log().contains("outcome=refused"));

    issue("");
    eventually(|| server.post("mails/take", "").status == 200);
}

#[test]
fn json_66_a_server_names_the_member_whose_ticket_has_expired() {
    let host = with_issuer();
    let rights = "--read * --write *";
    let gateway = identity(&host, "b", rights);
    let lifetime = duration_arg(scaled(Duration::from_secs(6)));
    let member =
        identity(&host, "a", &format!("--claim role=member {rights} --expires-in {lifetime}"));
    let _member = host.spawn(&format!("serve data --rights {member}"));
    host.ok(&format!("create map stock {gateway}"));
    let server =
        Server::of(&host, host.spawn(&format!("http -l 0 --token-file http.token {gateway}")));
    let refused = || Some(server.post("stock/get", r#"{"key":"a"}"#)).filter(|it| it.status != 200);
    let response = eventually(|| refused().filter(|it| it.body.contains("has expired")));
    response.fails(503, "unavailable");
    assert!(response.body.contains("the ticket of a member"), "{response:?}");
}

#[test]
fn json_66_a_server_without_the_ticket_that_the_network_requires_is_unavailable() {
    let host = with_issuer();
    let member = identity(&host, "a", "--claim role=member --read * --write *");
    let _member = host.spawn(&format!("serve data --rights {member}"));
    // A client without credentials follows the nodes that run when it starts.
    host.ok(&format!("create queue mails {}", identity(&host, "b", "--read * --write *")));
    let server = Server::of(&host, host.spawn("http -n mosaik -l 0 --token-file http.token"));
    let refused = || Some(server.post("mails/take", "")).filter(|it| it.body.contains("no ticket"));
    eventually(refused).fails(503, "unavailable");
}

#[test]
fn the_description_has_the_limits_of_arguments_and_the_headers() {
    let host = Host::new();
    let server = Server::of(&host, host.spawn("serve data --http 0 --token-file http.token"));
    host.ok("create map map");
    host.ok("create queue queue");
    let description = server.connect().request("GET /openapi.json").ok();
    let post = |path| &description["paths"][format!("/v1/{path}")]["post"];
    let body = |path| &post(path)["requestBody"]["content"]["application/json"]["schema"];
    assert_eq!(body("map/put")["dependentRequired"]["key"][0], "value");
    assert_eq!(body("queue/take")["properties"]["timeout_ms"]["exclusiveMinimum"], 0);
    for state in body("queue/jobs")["properties"]["state"]["enum"].as_array().unwrap() {
        assert_eq!(server.post("queue/jobs", format!(r#"{{"state":{state}}}"#)).status, 200);
    }
    assert_eq!(body("_names/create")["properties"]["kind"]["enum"][0], "map");
    assert!(post("map/touch")["parameters"].is_null() && post("map/put")["parameters"].is_array());
    assert!(post("map/watch")["responses"]["200"]["headers"]["Mosaik-Since"].is_object());
    assert!(description["components"]["schemas"]["WatchLine"]["properties"]["error"].is_object());
}

#[test]
fn health_fails_while_the_member_cannot_serve() {
    let host = Host::new();
    let first = host.spawn("serve a --founders 2 --http 0 --token-file http.token");
    let server = Server::of(&host, first);
    let health = || server.connect().request("GET /health");
    health().fails(503, "unavailable");
    let _second = host.spawn("serve b --founders 2");
    eventually(|| health().status == 200);
}

#[test]
fn a_take_that_waits_is_refused_when_the_member_stops() {
    let host = Host::new();
    let server = Server::of(&host, host.spawn("serve data --http 0 --token-file http.token"));
    host.ok("create queue mails");
    assert_eq!(server.post("mails/take", r#"{"wait_ms":1}"#).ok()["job"], Value::Null);
    let mut worker = server.connect();
    // The interim response shows that the server has begun the request.
    let body = r#"{"wait_ms":300000}"#;
    let headers = format!("Content-Length: {}\r\nExpect: 100-continue", body.len());
    worker.send_head("POST /v1/mails/take", &headers);
    assert_eq!(worker.response().status, 100);
    worker.send(body);
    server.running.signal("TERM");
    worker.response().fails(503, "unavailable");
}

#[test]
fn connections_leave_file_descriptors_for_storage() {
    const FILES: usize = 128;
    let host = Host::new();
    let [peers, metrics] = [(); 2].map(|()| reserved_addr());
    let serve = host.cli(&format!(
        "serve data --http 0 --token-file http.token --client-timeout 1h --listen-tcp {peers} \
         --metrics {metrics}"
    ));
    let server = Server::of(&host, with_file_limit(&format!("-n {FILES}"), &serve));
    host.ok("create map stock");
    let mut writer = server.connect();
    writer.request("GET /v1").ok();

    let fill = |addr| Vec::from_iter((0..FILES).map(|_| TcpStream::connect(addr).unwrap()));
    let _clients = fill(server.addr);
    server.running.wait_for_log("reserved for storage and peers");
    let _peers = fill(peers);
    server.running.wait_for_log("refusing TCP connections");
    let _scrapers = fill(metrics);
    assert_eq!(Connection::open(metrics, "").request("GET /health").status, 200);

    writer.post("stock/put", r#"{"key":"k","value":1}"#).ok();
    host.ok("compact data");
    writer.post("stock/put", r#"{"key":"k","value":2}"#).ok();
}

#[test]
fn a_member_raises_its_soft_limit_on_open_files() {
    let host = Host::new();
    let serve = host.cli("serve data --http 0 --token-file http.token --client-timeout 1h");
    let server = Server::of(&host, with_file_limit("-Sn 64", &serve));
    let _open = Vec::from_iter((0..64).map(|_| server.connect()));
    assert_eq!(server.connect().request("GET /").status, 404);
}

#[test]
fn generated_clients_get_wide_integers_and_the_fields_of_entries() {
    fn check(schema: &Value) {
        assert!(schema["type"] != "integer" || schema["format"] == "int64", "{schema}");
        assert!(schema["maximum"].is_null(), "{schema}");
        let is_opaque =
            schema["items"]["type"] == "object" && schema["items"]["properties"].is_null();
        assert!(!is_opaque, "{schema}");
        let is_union = schema["oneOf"].is_array() || schema["anyOf"].is_array();
        assert!(!is_union || schema["properties"].is_null(), "{schema}");
        match schema {
            Value::Object(fields) => fields.values().for_each(check),
            Value::Array(items) => items.iter().for_each(check),
            _ => {}
        }
    }
    let host = Host::new();
    let server = Server::of(&host, host.spawn("serve data --http 0 --token-file http.token"));
    for kind in ["map", "queue", "log", "lock"] {
        host.ok(&format!("create {kind} {kind}"));
    }
    let description = server.connect().request("GET /openapi.json").ok();
    assert!(description["paths"]["/v1/lock/renew"].is_object());
    check(&description);
}
