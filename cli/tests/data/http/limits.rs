//! Clients that are too large, too slow or too many.

use std::{collections::BTreeSet, time::Duration};

use mosaik::json::internal::MAX_REQUEST_BYTES;
use mosaik_testkit::{blocking::eventually, scaled};
use serde_json::json;

use super::client::{Connection, Server, address, with_file_limit};
use crate::{
    data::service::Service,
    host::{Host, duration_arg},
};

/// A request that needs no service. Its status is 404.
const PROBE: &str = "GET /";

#[test]
fn a_refusal_reaches_a_client_that_sends_its_whole_body_first() {
    let host = Host::new();
    let server = Server::start(&host, "");
    let body = vec![b' '; 3 * MAX_REQUEST_BYTES];
    server.post("notes/put", &body).fails(413, "too_large");
    let response = Connection::open(server.addr, "wrong").post("notes/put", &body);
    response.fails(401, "not_permitted");
    assert!(response.head.contains("connection: close"));

    let mut chunked = server.connect();
    chunked.send_head("POST /v1/notes/put", "Transfer-Encoding: chunked");
    chunked.send(format!("{:x}\r\n", body.len()));
    chunked.send(&body);
    chunked.response().fails(413, "too_large");

    let mut announced = server.connect();
    announced.send_head("POST /v1/notes/put", "Content-Length: 1000000000000");
    announced.response().fails(413, "too_large");
}

#[test]
fn slow_requests_get_408_and_idle_connections_are_closed() {
    let host = Host::new();
    let limit = duration_arg(scaled(Duration::from_secs(2)));
    let server = Server::start(&host, &format!("--client-timeout {limit}"));
    let mut head = server.connect();
    head.send("POST /v1/notes/put HTTP/1.1\r\nHo");
    let mut body = server.connect();
    body.send_head("POST /v1/notes/put", "Content-Length: 2");
    let idle = server.connect();
    head.response().fails(408, "invalid");
    body.response().fails(408, "invalid");
    assert_eq!(idle.rest(), "");
}

#[test]
fn a_connection_over_the_limit_is_told_so() {
    let host = Host::new();
    let server = Server::start(&host, "--max-connections 2 --client-timeout 1h");
    let open = [server.connect(), server.connect()];
    let error = server.connect().request(PROBE).fails(503, "unavailable");
    assert!(error["message"].as_str().unwrap().contains("--max-connections"));
    drop(open);
    eventually(|| server.connect().request(PROBE).status == 404);
}

#[test]
fn a_client_that_stops_reading_loses_its_connection() {
    const REQUESTS: usize = 200;
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let limit = duration_arg(scaled(Duration::from_secs(2)));
    let server = Server::start(&host, &format!("--max-connections 1 --client-timeout {limit}"));
    let mut stalled = server.connect();
    stalled.post("motto/put", format!(r#"{{"value":"{}"}}"#, "x".repeat(200_000))).ok();
    for _ in 0..REQUESTS {
        stalled.send_request("POST /v1/motto/get", "");
    }
    eventually(|| server.connect().request(PROBE).status == 404);
    assert!(stalled.rest().matches("200 OK").count() < REQUESTS);
}

#[test]
fn waiting_takes_do_not_block_other_writes() {
    const WORKERS: usize = 200;
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    // With a connection to the service, the takes reach it before the push.
    server.post("mails/take", "").ok();
    let wait = |_| {
        let mut worker = server.connect();
        worker.send_request("POST /v1/mails/take", r#"{"timeout_ms":300000,"wait_ms":300000}"#);
        worker
    };
    let workers = Vec::from_iter((0..WORKERS).map(wait));
    server.post("mails/stats", "").ok();
    let mails = vec![json!({ "to": "ada" }); WORKERS];
    server.post("mails/push", json!({ "values": mails }).to_string()).ok();
    let jobs = workers.into_iter().map(|mut worker| worker.response().ok()["job"]["id"].as_u64());
    assert_eq!(jobs.flatten().collect::<BTreeSet<_>>().len(), WORKERS);
}

#[test]
fn a_request_for_a_lock_ends_with_its_client_or_its_server() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let [server, observer] = [(); 2].map(|()| Server::start(&host, ""));
    let waiters = || observer.post("till/get", "").ok()["value"]["waiters"].clone();
    server.post("till/lock", r#"{"ttl_ms":3600000}"#).ok();
    let wait = || {
        let mut waiter = server.connect();
        waiter.send_request("POST /v1/till/lock", r#"{"ttl_ms":3600000,"wait_ms":300000}"#);
        eventually(|| waiters() == 1);
        waiter
    };
    drop(wait());
    eventually(|| waiters() == 0);
    let mut waiter = wait();
    server.running.signal("TERM");
    waiter.response().fails(503, "unavailable");
    assert_eq!(waiters(), 0);
}

#[test]
fn the_server_survives_running_out_of_file_descriptors() {
    let host = Host::new();
    host.0.write("http.token", "0123456789abcdef");
    let mosaik = host.command("http -n shop -l 0 --token-file http.token");
    let server = with_file_limit("-n 64", &mosaik);
    let addr = address(&server.next_line());
    let mut open = Vec::from_iter((0..100).map(|_| Connection::open(addr, "0123456789abcdef")));
    server.wait_for_log("ulimit");
    let mut waiting = open.pop().unwrap();
    drop(open);
    assert_eq!(waiting.request(PROBE).status, 404);
}
