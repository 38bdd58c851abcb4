//! Streamed responses, and how they end.

use std::time::Duration;

use mosaik_testkit::{blocking::eventually, scaled};
use serde_json::json;

use super::client::{Next, Server};
use crate::{
    data::service::Service,
    host::{Host, duration_arg},
};

#[test]
fn an_idle_watch_has_empty_lines_and_outlives_the_client_timeout() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "--client-timeout 10s");
    let mut watch = server.follow("notes/watch", "");
    assert_eq!(watch.next(), Next::Line(String::new()));
    let version = server.post("notes/put", r#"{"key":"a","value":"b"}"#).ok()["version"].take();
    let change = json!({ "type": "inserted", "key": "a", "value": "b" });
    assert_eq!(watch.value(), json!({ "version": version, "changes": [change] }));
}

#[test]
fn a_stream_with_an_error_does_not_look_complete() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let mut good = server.follow("ratios/list", r#"{"limit":1}"#);
    assert_eq!(good.value()["key"], "a");
    assert_eq!(good.next(), Next::Complete);
    let mut bad = server.follow("ratios/list", "");
    assert_eq!(bad.value()["key"], "a");
    assert_eq!(bad.value()["error"]["kind"], "unconvertible");
    assert_eq!(bad.value()["key"], "c");
    assert_eq!(bad.next(), Next::Truncated);
}

#[test]
fn a_client_that_disconnects_ends_its_read() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let mut tail = server.follow("readings/tail", "");
    server.post("readings/pub", r#"{"value":1.5}"#).ok();
    assert_eq!(tail.value(), json!({ "value": 1.5 }));
    drop(tail);
    // The tail was the only consumer.
    let limit = duration_arg(scaled(Duration::from_secs(2)));
    let impatient = Server::start(&host, &format!("--timeout {limit}"));
    eventually(|| {
        let response = impatient.post("readings/pub", r#"{"value":2}"#);
        response.status == 503 && response.body.contains("consumer")
    });
}

#[test]
fn requests_and_watches_continue_after_the_service_restarts() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let mut watch = server.follow("notes/watch", "");
    server.post("notes/put", r#"{"key":"before","value":""}"#).ok();
    assert_eq!(watch.value()["changes"][0]["key"], "before");
    drop(service);
    let _service = Service::start(&host, "a");
    eventually(|| server.post("notes/put", r#"{"key":"after","value":""}"#).status == 200);
    // The key arrives as a change, or in a reset.
    while !watch.value().to_string().contains("after") {}
}

#[test]
fn json_26_a_watch_without_a_change_has_versions_to_resume_from() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let version = server.post("notes/put", r#"{"key":"other","value":""}"#).ok()["version"].take();
    let mut watch = server.connect();
    let head = watch.post("notes/watch", r#"{"key":"quiet"}"#).head;
    let since = head.lines().find_map(|line| line.strip_prefix("mosaik-since: ")).expect(&head);
    let since: u64 = since.parse().unwrap();
    assert!(Some(since) >= version.as_u64(), "{head}");
    server.running.signal("TERM");
    let reached = watch.value()["version"].as_u64().expect("the error has a version");

    let server = Server::start(&host, "");
    server.post("notes/put", r#"{"key":"quiet","value":""}"#).ok();
    for version in [since, reached] {
        let arguments = json!({ "key": "quiet", "since": version }).to_string();
        assert_eq!(server.follow("notes/watch", &arguments).value()["changes"][0]["key"], "quiet");
    }
}

#[test]
fn sigterm_ends_streams_and_answers_waiting_requests() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let mut server = Server::start(&host, "");
    let mut stuck = server.connect();
    stuck.send_head("POST /v1/stuck/call", "Expect: 100-continue\r\nContent-Length: 2");
    assert_eq!(stuck.response().status, 100);
    stuck.send("{}");
    let idle = server.connect();
    let mut watch = server.follow("notes/watch", "");
    server.running.signal("TERM");
    assert_eq!(watch.value()["error"]["kind"], "unavailable");
    assert_eq!(watch.next(), Next::Truncated);
    assert_eq!(idle.rest(), "");
    stuck.response().fails(504, "unknown_outcome");
    assert_eq!(server.running.exited().code(), Some(0));
}
