//! The requests and commands of both systems, and their measurement.

use std::{
    net::SocketAddr,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use tokio::time::sleep;

use crate::connection::{Connection, TOKEN};

/// The keys that the writes cycle through.
const KEYS: u64 = 10_000;
/// The key that is read and watched.
const KEY: &str = "settings";
/// The same in base64.
const ETCD_KEY: &str = "c2V0dGluZ3M=";
/// The size of a value. A multiple of three needs no padding in base64.
const VALUE_BYTES: usize = 99;

/// A system under test, with the address of its HTTP server.
#[derive(Clone, Copy)]
pub(crate) enum System {
    /// `mosaik http`, in front of the members.
    Mosaik(SocketAddr),
    /// A member that runs `mosaik serve --http`.
    Serve(SocketAddr),
    Etcd(SocketAddr),
}

impl System {
    /// Writes for `time` on each connection, one request after the other. Returns the writes per
    /// second and their latencies.
    pub(crate) async fn puts(
        self,
        connections: u64,
        time: Duration,
    ) -> Result<(f64, Vec<Duration>)> {
        let sockets = try_join_all((0..connections).map(|_| self.connect())).await?;
        let started = Instant::now();
        let writers = (0..).zip(sockets).map(|(first, mut socket): (u64, _)| async move {
            let mut latencies = Vec::new();
            while started.elapsed() < time {
                let number = first + connections * latencies.len() as u64;
                // Twelve digits are valid base64 too.
                let key = format!("{:012}", number % KEYS);
                let sent = Instant::now();
                self.put(&mut socket, &key, number).await?;
                latencies.push(sent.elapsed());
            }
            anyhow::Ok(latencies)
        });
        let latencies = try_join_all(writers).await?.concat();
        Ok((latencies.len() as f64 / started.elapsed().as_secs_f64(), latencies))
    }

    /// Times `count` writes from the request to the line of an otherwise idle watch.
    pub(crate) async fn watch_lines(self, count: u64) -> Result<Vec<Duration>> {
        let mut writer = self.connect().await?;
        let mut watch = self.connect().await?;
        match self {
            Self::Mosaik(_) | Self::Serve(_) => _ = watch.start("/v1/map/watch", "{}").await?,
            Self::Etcd(_) => {
                let request = format!(r#"{{"create_request":{{"key":"{ETCD_KEY}"}}}}"#);
                watch.start("/v3/watch", &request).await?;
                watch.wait_for("created").await?;
            }
        }
        let mut times = Vec::new();
        // Writing the value that `gets` has left would be no change.
        for number in 1..=count + 1 {
            sleep(Duration::from_millis(5)).await;
            let mark = mark(number);
            let sent = Instant::now();
            let line = async { watch.wait_for(&mark).await.map(|()| sent.elapsed()) };
            times.push(tokio::try_join!(self.put(&mut writer, self.key(), number), line)?.1);
        }
        // The first line may have waited behind the initial state.
        Ok(times.split_off(1))
    }

    /// Writes a key, and times `count` runs of the command that `get` returns for it.
    pub(crate) async fn gets(
        self,
        count: u64,
        get: impl Fn(&str) -> Command,
    ) -> Result<Vec<Duration>> {
        self.put(&mut self.connect().await?, self.key(), 0).await?;
        let run = |_| {
            let mut command = get(KEY);
            let started = Instant::now();
            let output = command.output().with_context(|| format!("{command:?}"))?;
            let time = started.elapsed();
            ensure!(output.status.success() && !output.stdout.is_empty(), "{output:?}");
            Ok(time)
        };
        (0..count).map(run).collect()
    }

    /// Returns the path and the body of a small read or write. That of `mosaik http` is on a counter, which
    /// shows a write that is applied twice. `mosaik serve` has no counters.
    pub(crate) const fn probe(self, writes: bool) -> (&'static str, &'static str) {
        match (self, writes) {
            (Self::Mosaik(_), false) => ("/v1/count/get", "{}"),
            (Self::Mosaik(_), true) => ("/v1/count/add", "{}"),
            (Self::Serve(_), false) => ("/v1/map/get", r#"{"key":"settings"}"#),
            (Self::Serve(_), true) => ("/v1/map/put", r#"{"key":"count","value":1}"#),
            (Self::Etcd(_), false) => ("/v3/kv/range", r#"{"key":"Y291bnQ="}"#),
            (Self::Etcd(_), true) => ("/v3/kv/put", r#"{"key":"Y291bnQ=","value":"MQ=="}"#),
        }
    }

    pub(crate) async fn connect(self) -> Result<Connection> {
        match self {
            Self::Mosaik(addr) | Self::Serve(addr) => Connection::open(addr, Some(TOKEN)).await,
            Self::Etcd(addr) => Connection::open(addr, None).await,
        }
    }

    async fn put(self, socket: &mut Connection, key: &str, number: u64) -> Result<()> {
        let (path, characters) = match self {
            Self::Mosaik(_) | Self::Serve(_) => ("/v1/map/put", VALUE_BYTES),
            Self::Etcd(_) => ("/v3/kv/put", VALUE_BYTES / 3 * 4),
        };
        let value = mark(number);
        socket
            .post(path, &format!(r#"{{"key":"{key}","value":"{value:x<characters$}"}}"#))
            .await
            .map(drop)
    }

    const fn key(self) -> &'static str {
        match self {
            Self::Mosaik(_) | Self::Serve(_) => KEY,
            Self::Etcd(_) => ETCD_KEY,
        }
    }
}

/// Returns the start of a value, by which its line in a watch is recognized.
fn mark(number: u64) -> String {
    format!("mark{number:08}")
}
