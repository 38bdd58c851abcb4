//! Whose idempotency keys are shared, and keys that cannot be honoured.

use serde_json::Value;

use super::{
    client::{Response, Server},
    tokens::{member, reloaded},
};
use crate::{data::service::Service, host::Host};

const UNNAMED: &str = "unnamed-0123456789abcdef";
const RED: &str = "red-0123456789abcdef";
const BLUE: &str = "blue-0123456789abcdef";
const JOB: &str = r#"{"value":1}"#;
const IGNORED: &str = "mosaik-idempotency-key: ignored";

fn tokens(red: &str) -> String {
    let rights = "read=* write=*";
    format!("{UNNAMED}\nname=red token={red} {rights}\nname=blue token={BLUE} {rights}\n")
}

fn host() -> Host {
    let host = Host::new();
    host.0.write("http.token", tokens(RED));
    host
}

fn post(server: &Server, token: &str, key: &str, path: &str, body: &str) -> Response {
    let mut http = server.connect_as(token);
    let headers = format!("Idempotency-Key: {key}\r\nContent-Length: {}", body.len());
    http.send_head(&format!("POST /v1/{path}"), &headers);
    http.send(body);
    http.response()
}

#[test]
fn json_44_the_key_of_a_named_token_neither_answers_nor_refuses_another() {
    let host = host();
    let server = member(&host, "", &["queue mails", "queue bills", "lock till"]);
    let txn = r#"{"then":[{"op":"push","value":2}]}"#;
    let requests = [("mails/push", JOB), ("mails/txn", txn), ("mails/take", "{}")];
    for (path, body) in requests {
        let [red, blue] = [RED, BLUE].map(|token| post(&server, token, path, path, body));
        assert!(red.ok() != blue.ok() && !red.head.contains(IGNORED), "{red:?}");
        assert_eq!(post(&server, RED, path, path, body).ok(), red.ok());
    }
    post(&server, RED, "order", "mails/push", JOB).ok();
    post(&server, BLUE, "order", "bills/push", JOB).ok();
    post(&server, RED, "order", "bills/push", JOB).fails(400, "invalid");

    let lock = |token| post(&server, token, "night", "till/lock", r#"{"ttl_ms":3600000}"#);
    let held = lock(RED).ok();
    lock(BLUE).fails(409, "conflict");
    lock(UNNAMED).fails(409, "conflict");
    assert_eq!(lock(RED).ok()["token"], held["token"]);
}

#[test]
fn json_44_a_key_follows_the_name_and_a_shared_record_answers_only_the_same_request() {
    const ROTATED: &str = "rotated-0123456789abcdef";
    let host = host();
    let server = member(&host, "", &["queue mails", "lock till"]);
    let push = |token, key, body| post(&server, token, key, "mails/push", body).ok();
    let shared = push(UNNAMED, "old", JOB);
    assert_eq!(push(RED, "old", JOB), shared);
    assert_ne!(push(RED, "old", r#"{"value":2}"#), shared);
    let lock = |token| post(&server, token, "night", "till/lock", r#"{"ttl_ms":3600000}"#).ok();
    assert_eq!(lock(UNNAMED)["token"], lock(RED)["token"]);

    let first = push(RED, "k", JOB);
    for key in ["redk", "red k", "red:k", "red/k", r"\nred\nk", "k"] {
        assert_ne!(push(UNNAMED, key, JOB), first);
    }
    reloaded(&server, || host.replace("http.token", &tokens(ROTATED)));
    let other = Server::of(&host, host.spawn("http -l 0 --token-file http.token"));
    assert_eq!(post(&other, ROTATED, "k", "mails/push", JOB).ok(), first);
}

#[test]
fn json_44_the_key_of_a_call_belongs_to_its_token() {
    let host = host();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let price = |token, cents: u32| {
        let body = format!(r#"{{"value":[{cents}],"once":"k"}}"#);
        server.connect_as(token).post("price/call", body).ok()["value"].take()
    };
    assert_eq!([price(RED, 1), price(BLUE, 2), price(UNNAMED, 3)], [1, 2, 3].map(Value::from));
}

#[test]
fn json_45_a_key_that_cannot_be_honoured_is_refused_unless_a_retry_is_safe() {
    let host = host();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let long = "k".repeat(256);
    for (key, path, body) in [
        ("k", "likes/add", ""),
        ("k", "readings/pub", JOB),
        ("k", "price/call", r#"{"value":[1]}"#),
        ("", "visits/add", ""),
        ("é", "visits/add", ""),
        (&long, "visits/add", ""),
    ] {
        let response = post(&server, RED, key, path, body);
        assert!(
            response.status == 400 && response.body.contains("Idempotency-Key"),
            "{path}: {response:?}"
        );
    }
    let count = |path| server.connect_as(RED).post(path, "").ok()["value"].take();
    assert_eq!([count("likes/get"), count("visits/get")], [0, 0].map(Value::from));
    host.mosaik("request likes add --idempotency-key k").fails(2, &["collection of a store"]);

    let response = post(&server, RED, "k", "price/call", r#"{"value":[1],"once":"o"}"#);
    assert!(response.status == 200 && response.head.contains(IGNORED), "{response:?}");
}
