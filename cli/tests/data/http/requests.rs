//! Routes, statuses and bad input.

use std::time::Duration;

use mosaik_testkit::{blocking::eventually, scaled};
use serde_json::json;

use super::client::{Connection, Server};
use crate::{
    data::service::Service,
    host::{Host, duration_arg},
};

const APPLES: &str = r#"{"key":"apples","value":{"cents":120,"count":3}}"#;

#[test]
fn each_outcome_has_its_status() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    // One connection, because none of these errors may close it.
    let mut http = server.connect();
    http.post("st%6Fck/put", APPLES).ok();
    assert_eq!(http.post("visits/add", "").ok()["value"], 1);
    let exact = format!("[{},0.30000000000000004]", u128::MAX);
    http.post("numbers/put", format!(r#"{{"key":-1,"value":{exact}}}"#)).ok();
    assert!(http.post("numbers/get", r#"{"key":-1}"#).body.contains(&exact));

    let taken = r#"{"key":"apples","value":{"cents":1,"count":1},"if_absent":true}"#;
    for (path, body, status, kind) in [
        ("stock/get", r#"{"key":"pears"}"#, 404, "not_found"),
        ("stock/put", taken, 409, "conflict"),
        ("stock/put?if_absent=true", APPLES, 400, "invalid"),
        ("stock/take", "", 400, "invalid"),
        ("stock/fly", "", 400, "invalid"),
        ("stock/watch", r#"{"since":"x"}"#, 400, "invalid"),
        ("%ff%2f%1b/get", "", 400, "invalid"),
        ("guarded/put", r#"{"value":1}"#, 403, "not_permitted"),
        ("stocks/get", "", 404, "unknown_name"),
        ("stock/get/apples", "", 404, "invalid"),
        ("fail/call", r#"{"value":"no"}"#, 422, "application"),
        ("ratios/get", r#"{"key":"b"}"#, 500, "unconvertible"),
    ] {
        http.post(path, body).fails(status, kind);
    }
    let wrong_method = http.request("GET /v1/stock/get");
    wrong_method.fails(405, "invalid");
    assert!(wrong_method.head.contains("allow: post"));
    assert_eq!(http.post("stock/get", r#"{"key":"apples"}"#).ok()["value"]["cents"], 120);

    let names = http.request("GET /v1").ok();
    let description = http.request("GET /openapi.json").ok();
    for name in names["names"].as_array().unwrap() {
        for op in name["operations"].as_array().unwrap() {
            let path = format!("/v1/{}/{}", name["name"].as_str().unwrap(), op.as_str().unwrap());
            assert!(description["paths"][&path]["post"]["summary"].is_string(), "{path}");
        }
    }
    let paths = &description["paths"];
    assert_eq!(paths["/health"]["get"]["security"], serde_json::json!([]));
    assert!(paths["/v1/guarded/get"].is_object() && paths["/v1/guarded/put"].is_null());
    let watch = &paths["/v1/stock/watch"]["post"]["responses"];
    assert!(watch["200"]["content"]["application/x-ndjson"].is_object() && watch["504"].is_null());
}

#[test]
fn json_is_read_as_editors_write_it_and_bad_input_changes_nothing() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let pretty = "\u{feff}{\r\n\t\"key\": \"é\",\r\n\r\n\t\"value\": \"ü\"\r\n}\r\n\r\n";
    let wide = |bytes: fn(u16) -> [u8; 2]| pretty.encode_utf16().flat_map(bytes).collect();
    for body in [pretty.into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
        let body: Vec<u8> = body;
        server.post("notes/put", body).ok();
        assert_eq!(server.post("notes/get", r#"{"key":"é"}"#).ok()["value"], "ü");
        server.post("notes/del", r#"{"key":"é"}"#).ok();
    }

    server.post("stock/put", APPLES).ok();
    let mistyped = r#"{"key":"apples","value":{"cents":-1,"count":3}}"#;
    assert_eq!(server.post("stock/put", mistyped).fails(400, "invalid")["field"], "value.cents");
    let other = APPLES.replace("120", "1");
    let deep = format!(r#"{{"key":"apples","value":{}}}"#, "[".repeat(100_000));
    let twice = other.repeat(2);
    let cut = &other.as_bytes()[..other.len() - 1];
    for body in
        [cut, twice.as_bytes(), deep.as_bytes(), b"key=apples", b"[]", b"\xe9", b"\xff\xfe{"]
    {
        server.post("stock/put", body).fails(400, "invalid");
    }
    // A form feed is not whitespace in JSON, so this is not an empty body.
    server.post("stock/clear", "\x0c").fails(400, "invalid");

    let head = format!("POST /v1/stock/put HTTP/1.1\r\n{}", server.connect().authorization);
    let length = other.len();
    for (request, status) in [
        ("\x16\x03\x01\x02\x00\x01\r\n\r\n".to_owned(), 400),
        (format!("{head}Content-Length: -1\r\n\r\n{other}"), 400),
        (format!("{head}Content-Length: {length}\r\nContent-Length: 1\r\n\r\n{other}"), 400),
        (format!("{head}Transfer-Encoding: chunked\r\n\r\n{length:x}\r\n{other}\r\nzz\r\n"), 400),
        (format!("{head}Cookie: {}\r\n\r\n", "a".repeat(1 << 20)), 431),
    ] {
        let mut http = server.connect();
        http.send(&request);
        assert_eq!(http.response().status, status, "{request:.200}");
    }
    // The JSON is complete, but the request is not.
    server.connect().send(format!("{head}Content-Length: {}\r\n\r\n{other}", length + 1));
    let mut stranger = Connection::open(server.addr, "");
    stranger.post("stock/put", &other).fails(401, "not_permitted");

    let apples = server.post("stock/get", r#"{"key":"apples"}"#).ok();
    assert_eq!(apples["value"], json!({ "cents": 120, "count": 3 }));
}

#[test]
fn a_write_without_an_answer_is_unavailable_or_unknown() {
    let host = Host::new();
    let limit = duration_arg(scaled(Duration::from_secs(1)));
    let server = Server::start(&host, &format!("--timeout {limit}"));
    server.post("visits/add", "").fails(503, "unavailable");
    server.post("stock/watch", "").fails(503, "unavailable");
    let _service = Service::start(&host, "a");
    let answer = || Some(server.post("stuck/call", "")).filter(|it| it.status == 504);
    eventually(answer).fails(504, "unknown_outcome");
}

#[test]
fn json_40_http_and_the_cli_share_idempotency_keys() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let post = |key: &str, body: &str| {
        let mut http = server.connect();
        let headers = format!("Idempotency-Key: {key}\r\nContent-Length: {}", body.len());
        http.send_head("POST /v1/visits/add", &headers);
        http.send(body);
        http.response()
    };
    let first = post("monday", "{}").ok();
    assert_eq!(post("\"monday\"", "{}").ok(), first);
    host.ok("request visits add --idempotency-key monday");
    post("monday", r#"{"value":2}"#).fails(400, "invalid");
    post("a\r\nIdempotency-Key: b", "{}").fails(400, "invalid");
    assert_eq!(post("tuesday", "{}").ok()["value"], 2);
}
