//! What load balancers, pipes and generic HTTP clients do.

use std::{thread, time::Duration};

use mosaik_testkit::{blocking::eventually, scaled};

use super::client::{Connection, Next, Server};
use crate::{
    data::service::Service,
    host::{Host, duration_arg},
};

#[test]
fn health_needs_no_token_and_follows_the_service() {
    let host = Host::new();
    let server = Server::start(&host, "");
    let health = || Connection::open(server.addr, "wrong").request("GET /health");
    health().fails(503, "unavailable");
    let service = Service::start(&host, "a");
    eventually(|| health().status == 200);
    service.stop();
    eventually(|| health().status == 503);
}

#[test]
fn a_half_closed_client_gets_its_response_unless_it_waits() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let send = |path: &str, body: &str| {
        let mut connection = server.connect();
        connection.send_request(&format!("POST /v1/{path}"), body);
        connection.half_close();
        connection
    };
    for key in 0..5 {
        send("notes/put", &format!(r#"{{"key":"{key}","value":""}}"#)).response().ok();
    }
    let mut list = send("notes/list", r#"{"limit":1}"#);
    assert_eq!(list.response().status, 200);
    assert_eq!(list.value()["key"], "0");
    assert_eq!(list.next(), Next::Complete);
    assert_eq!(send("mails/take", r#"{"wait_ms":300000}"#).rest(), "");
}

#[test]
fn a_precondition_in_a_header_is_refused() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    for header in ["If-Match: \"9\"", "if-none-match: *", "If-Unmodified-Since: never"] {
        let mut connection = server.connect();
        connection.send_head("POST /v1/visits/add", &format!("{header}\r\nContent-Length: 0"));
        connection.response().fails(400, "invalid");
    }
    assert_eq!(server.post("visits/get", "").ok()["value"], 0);
}

#[test]
fn a_slow_reader_keeps_its_connection() {
    const REQUESTS: usize = 50;
    const VALUE_BYTES: usize = 200_000;
    const STEPS: usize = 20;
    const STEP_BYTES: usize = 64 * 1_024;
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let limit = scaled(Duration::from_secs(2));
    let server = Server::start(&host, &format!("--client-timeout {}", duration_arg(limit)));
    let mut slow = server.connect();
    slow.post("motto/put", format!(r#"{{"value":"{}"}}"#, "x".repeat(VALUE_BYTES))).ok();
    for _ in 0..REQUESTS {
        slow.send_request("POST /v1/motto/get", "");
    }
    // In one timeout, this frees far less of the kernel's buffer than makes it report room.
    for _ in 0..STEPS {
        slow.skip(STEP_BYTES);
        thread::sleep(limit / 8);
    }
    slow.skip(REQUESTS * VALUE_BYTES - STEPS * STEP_BYTES);
}
