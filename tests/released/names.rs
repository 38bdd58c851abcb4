//! A data directory of `mosaik serve` and its backup, with created names of each kind.
//! Since 0.1.6, they have the record of a request id, and the lease on a deleted lock.
//!
//! ```text
//! names write          built at the released commit: writes it into this directory
//! names check FILE     built now: unpacks it here, and uses it through `mosaik serve`
//! ```
//!
//! The writer opens the store as `mosaik serve` does, which saves a build of the released CLI.

mod timeout;

use std::{
    error::Error,
    net::SocketAddr,
    process::{Child, Command, Stdio},
};

use futures::TryStreamExt;
use mosaik::{
    Network, NetworkBuilder,
    backup::{self, RestoreOptions},
    collections::Store,
    discovery::Config,
    json::{Api, Audience, Client, ErrorKind, Kind},
};
use serde_json::{Value, json};
use timeout::TIMEOUT;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const BACKUP: &str = "data.backup";
/// The prefixes of the names that are in the snapshot, and of those in the write-ahead log.
const PREFIXES: [&str; 2] = ["snapshot", "commands"];
const KINDS: [(&str, Kind); 5] = [
    ("map", Kind::Map),
    ("queue", Kind::Queue),
    ("log", Kind::Log),
    ("lock", Kind::Lock),
    ("topic", Kind::Stream),
];
/// A field whose value survives only as text (JSON-33).
const VALUE: &str = r#""value":{"b":1.50,"a":123456789012345678901234567890}"#;

/// The names with one prefix.
struct Names<'a> {
    client: &'a Client,
    prefix: &'a str,
}

impl Names<'_> {
    async fn write(&self) -> Result {
        for (name, kind) in KINDS {
            assert!(self.client.create(kind, &self.name(name)).await?);
        }
        let put = self.ask("map", "put", &format!(r#"{{"key":"key",{VALUE}}}"#)).await?;
        self.ask("queue", "push", &format!("{{{VALUE}}}")).await?;
        self.import_entry().await?;
        // The TTL does not run while no member does.
        let claim = self.ask("lock", "lock", r#"{"ttl_ms":86400000}"#).await?;
        let results = json!({ "version": put["version"], "token": claim["token"] });
        self.remember("results", results).await?;
        self.remember("response", self.put_once(1).await?.into()).await?;
        self.delete_held_lock().await?;
        Ok(())
    }

    /// JSON-37: appends an entry in one transaction with the number of its batch.
    async fn import_entry(&self) -> Result {
        let batch = format!(r#"{{"values":[{}]}}"#, VALUE.trim_start_matches(r#""value":"#));
        self.client.import(&self.name("log"), "append").write(&batch).await?;
        Ok(())
    }

    async fn delete_held_lock(&self) -> Result {
        self.client.create(Kind::Lock, &self.name("deleted")).await?;
        let claim = self.ask("deleted", "lock", r#"{"ttl_ms":86400000}"#).await?;
        self.client.drop_name(&self.name("deleted")).await?;
        self.remember("revoked", claim["token"].clone()).await
    }

    async fn check(&self) -> Result {
        for (name, kind) in KINDS {
            assert!(!self.client.create(kind, &self.name(name)).await?, "{name} exists");
        }
        for (name, read, arguments) in
            [("map", "get", r#"{"key":"key"}"#), ("queue", "take", "{}"), ("log", "read", "{}")]
        {
            let lines = self.client.request(&self.name(name), read, arguments).await?;
            let lines: Vec<_> = lines.try_collect().await?;
            assert!(matches!(&lines[..], [line] if line.contains(VALUE)), "{name}: {lines:?}");
        }
        let results = &self.ask("map", "get", r#"{"key":"results"}"#).await?["value"];
        let transaction = json!({
            "if": [
                { "key": "key", "version": results["version"] },
                { "name": self.name("lock"), "token": results["token"] },
            ],
            "then": [{ "name": self.name("log"), "op": "append", "value": 1 }],
        });
        self.ask("map", "txn", &transaction.to_string()).await?;
        self.ask("lock", "unlock", &json!({ "token": results["token"] }).to_string()).await?;
        self.ask("queue", "pause", "{}").await?;
        self.ask("topic", "pub", r#"{"value":1}"#).await?;
        // Archives before 0.1.6 have neither.
        if let Some(response) = self.recall("response").await? {
            self.check_request_id(&response).await?;
        }
        if let Some(token) = self.recall("revoked").await? {
            self.check_deleted_lock(&token).await?;
        }
        Ok(())
    }

    /// COL-43: without the record of its id, the repetition would be a conflict.
    async fn check_request_id(&self, response: &Value) -> Result {
        assert_eq!(self.put_once(1).await?, *response);
        assert_eq!(self.put_once(2).await.map_err(|error| error.kind()), Err(ErrorKind::Invalid));
        Ok(())
    }

    /// LOCK-08: the holder of the deleted lock has the first claim on the next one.
    async fn check_deleted_lock(&self, token: &Value) -> Result {
        let name = self.name("deleted");
        assert!(self.client.create(Kind::Lock, &name).await?);
        let refused = self.client.request_one(&name, "lock", "{}").await;
        assert_eq!(refused.map_err(|error| error.kind()), Err(ErrorKind::Conflict));
        self.ask("deleted", "unlock", &json!({ "token": token }).to_string()).await?;
        self.ask("deleted", "lock", "{}").await?;
        Ok(())
    }

    /// Writes an entry if it is absent, always with the same idempotency key.
    async fn put_once(&self, value: u8) -> std::result::Result<String, mosaik::json::Error> {
        let arguments = json!({ "key": "once", "value": value, "if_absent": true }).to_string();
        let client = self.client.with_idempotency_key(self.prefix);
        client.request_one(&self.name("map"), "put", &arguments).await
    }

    async fn remember(&self, key: &str, value: Value) -> Result {
        self.ask("map", "put", &json!({ "key": key, "value": value }).to_string()).await.map(drop)
    }

    async fn recall(&self, key: &str) -> Result<Option<Value>> {
        let arguments = json!({ "key": key }).to_string();
        match self.client.request_one(&self.name("map"), "get", &arguments).await {
            Ok(line) => Ok(Some(serde_json::from_str::<Value>(&line)?["value"].take())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn name(&self, name: &str) -> String {
        format!("{}.{name}", self.prefix)
    }

    async fn ask(&self, name: &str, operation: &str, arguments: &str) -> Result<Value> {
        let line = self.client.request_one(&self.name(name), operation, arguments).await?;
        Ok(serde_json::from_str(&line)?)
    }
}

fn builder() -> NetworkBuilder {
    Network::builder("mosaik")
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().with_local_discovery(true))
}

async fn write() -> Result {
    // GRP-146: the log begins with a gap, from which the versions and tokens continue.
    let network = builder().with_data_dir("data").with_founders(1).with_autopilot().build().await?;
    let store = <Store>::new(&network, "data");
    let api = Api::new(&network).readers(Audience::anybody()).writers(Audience::anybody());
    tokio::spawn(api.creators(Audience::anybody()).with_store(&store).serve()?);
    let client = &Client::new(&network).with_timeout(*TIMEOUT);
    client.create(Kind::Map, "dropped").await?;
    client.request_one("dropped", "put", r#"{"key":"key","value":1}"#).await?;
    client.drop_name("dropped").await?;
    Names { client, prefix: PREFIXES[0] }.write().await?;
    store.compact().await?;
    Names { client, prefix: PREFIXES[1] }.write().await?;
    let saved = network.backup(BACKUP).await?;
    assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());
    // Without a shutdown, so that the log stays as it is.
    std::process::exit(0)
}

async fn check(dir: &str) -> Result {
    let cli = option_env!("MOSAIK_BIN").ok_or("built without MOSAIK_BIN")?;
    let _server = Server(Command::new(cli).args(["serve", dir]).stdout(Stdio::null()).spawn()?);
    let network = builder().build().await?;
    let client = &Client::new(&network).with_timeout(*TIMEOUT);
    for prefix in PREFIXES {
        Names { client, prefix }.check().await?;
    }
    assert!(client.create(Kind::Map, "dropped").await?);
    let entry = client.request_one("dropped", "get", r#"{"key":"key"}"#).await;
    assert_eq!(entry.map_err(|error| error.kind()), Err(ErrorKind::NotFound));
    network.shutdown().await;
    println!("{dir}: ok");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        // The checker builds much faster without the writer's `Api`.
        #[cfg(feature = "writer")]
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            check("data").await?;
            backup::restore(BACKUP, "restored", &RestoreOptions::default(), |_| {})?;
            check("restored").await?;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: names write | names check FILE".into()),
    }
}

/// A process that is killed when this is dropped.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
