//! A JSON client of one version uses a service of the other.

use std::{io::BufRead, path::Path};

use futures::{StreamExt, TryStreamExt};
use mosaik::{
    discovery::{Config, EndpointAddr},
    json::{Client, ErrorKind},
};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{Failure, TIMEOUT, json_service, member::Member, setup::loopback};

/// Each kind of collection: its name, a write, and the arguments of a `get` that then returns 7.
const WRITES: [(&str, &str, &str, &str); 10] = [
    ("map", "put", r#"{"key":1,"value":7}"#, r#"{"key":1}"#),
    ("eventual_map", "put", r#"{"key":1,"value":7}"#, r#"{"key":1}"#),
    ("priority_queue", "put", r#"{"key":1,"priority":2,"value":7}"#, r#"{"key":1}"#),
    ("vec", "push", r#"{"value":7}"#, r#"{"key":0}"#),
    ("eventual_vec", "push", r#"{"value":7}"#, r#"{"key":0}"#),
    ("cell", "put", r#"{"value":7}"#, "{}"),
    ("eventual_cell", "put", r#"{"value":7}"#, "{}"),
    ("once", "put", r#"{"value":7}"#, "{}"),
    ("counter", "add", r#"{"value":7}"#, "{}"),
    ("eventual_counter", "add", r#"{"value":7}"#, "{}"),
];

/// Requests that fail after those writes.
const ERRORS: [(&str, &str, &str, ErrorKind); 4] = [
    ("map", "get", r#"{"key":9}"#, ErrorKind::NotFound),
    ("map", "put", r#"{"key":1,"value":"text"}"#, ErrorKind::Invalid),
    ("map", "put", r#"{"key":1,"value":8,"if_absent":true}"#, ErrorKind::Conflict),
    ("function", "call", r#"{"value":200}"#, ErrorKind::Application),
];

pub fn run(old: &Path, new: &Path) -> Result<(), Failure> {
    for [service, client] in [[old, new], [new, old]] {
        let mut service = Member::spawn(service, &["json-service"])?;
        Member::spawn(client, &["json-client", &service.ask("address")?])?.stop()?;
        service.stop()?;
    }
    println!("each version serves JSON to the other");
    Ok(())
}

/// Answers each line of the input with the service's address.
#[tokio::main]
pub async fn service() -> Result<(), Failure> {
    let network = json_service::start().await?;
    for _ in std::io::stdin().lock().lines() {
        println!("{}", network.local().addr());
    }
    network.shutdown().await;
    Ok(())
}

#[tokio::main]
pub async fn client(service: EndpointAddr) -> Result<(), Failure> {
    let network = loopback(json_service::NETWORK)
        .with_discovery(Config::builder().no_auto_bootstrap().with_bootstrap(service))
        .build()
        .await?;
    let client = Client::new(&network).with_timeout(*TIMEOUT);
    timeout(*TIMEOUT, requests(&client)).await??;
    timeout(*TIMEOUT, streams(&client)).await??;
    timeout(*TIMEOUT, jobs(&client)).await??;
    timeout(*TIMEOUT, import(&client)).await??;
    network.shutdown().await;
    Ok(())
}

async fn requests(client: &Client) -> Result<(), Failure> {
    let names = client.list().await?;
    assert_eq!(names.len(), 18);
    for described in names {
        assert_eq!(json!(described.kind), described.name.trim_start_matches('_'));
    }
    for (name, write, arguments, key) in WRITES {
        ask(client, name, write, arguments).await?;
        assert_eq!(ask(client, name, "get", key).await?["value"], 7, "{name}");
    }
    for (name, operation, arguments, kind) in ERRORS {
        let error = client.request_one(name, operation, arguments).await.expect_err(arguments);
        assert_eq!(error.kind(), kind);
    }
    assert_eq!(ask(client, "function", "call", r#"{"value":21}"#).await?["value"], 42);
    assert_eq!(ask(client, "lock", "get", "{}").await?["value"]["waiters"], 0);
    Ok(())
}

async fn streams(client: &Client) -> Result<(), Failure> {
    for name in ["set", "eventual_set"] {
        ask(client, name, "put", r#"{"entries":[{"key":1},{"key":2}]}"#).await?;
        let lines: Vec<_> = client.request(name, "list", "{}").await?.try_collect().await?;
        assert_eq!(lines, [r#"{"key":1}"#, r#"{"key":2}"#]);
    }
    for (name, read, arguments, write) in [
        ("cell", "watch", "{}", "put"),
        ("log", "read", r#"{"follow":true}"#, "append"),
        ("stream", "tail", "{}", "pub"),
    ] {
        let mut lines = client.request(name, read, arguments).await?;
        ask(client, name, write, r#"{"value":8}"#).await?;
        let line = lines.next().await.ok_or("the stream ended")??;
        assert!(line.contains(r#""value":8"#), "{name}: {line}");
    }
    Ok(())
}

async fn jobs(client: &Client) -> Result<(), Failure> {
    let (taken, pushed) = futures::try_join!(
        ask(client, "queue", "take", r#"{"wait_ms":300000,"timeout_ms":3600000}"#),
        // The delay makes the worker wait, which uses a function of its own.
        ask(client, "queue", "push", r#"{"value":7,"delay_ms":300}"#),
    )?;
    assert_eq!(taken["job"]["id"], pushed["id"]);
    assert_eq!(taken["job"]["value"], 7);
    let receipt = json!({ "receipt": taken["job"]["receipt"] });
    ask(client, "queue", "confirm", &receipt.to_string()).await?;
    assert_eq!(ask(client, "queue", "stats", "{}").await?["running"], 0);
    Ok(())
}

/// JSON-37: the log takes numbered batches. The eventual list refuses them, and gets plain ones.
async fn import(client: &Client) -> Result<(), Failure> {
    for (name, write, read) in [("log", "append", "read"), ("eventual_vec", "push", "list")] {
        let mut import = client.import(name, write);
        import.write(r#"{"values":[1,2]}"#).await?;
        import.write(r#"{"values":[3]}"#).await?;
        let lines: Vec<_> = client.request(name, read, "{}").await?.try_collect().await?;
        assert_eq!(lines.len(), 4, "{name} had one value before: {lines:?}");
    }
    Ok(())
}

pub async fn ask(
    client: &Client,
    name: &str,
    operation: &str,
    arguments: &str,
) -> Result<Value, Failure> {
    Ok(serde_json::from_str(&client.request_one(name, operation, arguments).await?)?)
}
