//! The process on each host: a mosaik node, or a client of the local etcd. It reads one request per
//! line from stdin, and responds with a number.

use std::{io, net::SocketAddr, ops::Range, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, stream::FuturesUnordered};
use mosaik::{Network, collections::Map};
use mosaik_bench_support::etcd::post;
use serde_json::json;
use tokio::time::{interval, timeout};

/// Interval between attempts to write. Earlier attempts stay in flight.
const RETRY: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(600);

enum Agent {
    Mosaik(Network, Box<Map<u64, String>>),
    Etcd(SocketAddr),
}

#[tokio::main]
pub(crate) async fn run(role: &[&str]) -> Result<()> {
    let agent = match role {
        ["mosaik", dir, addr, seeds @ ..] => {
            let builder = Network::builder("availability").with_data_dir(dir);
            let builder = builder.with_addresses([addr.parse::<SocketAddr>()?]);
            let network = builder.with_bootstrap(seeds).build().await?;
            let map = Box::new(Map::new(&network, "map"));
            Agent::Mosaik(network, map)
        }
        ["etcd", addr] => Agent::Etcd(addr.parse()?),
        [snippet] => return timeout(TIMEOUT, first_result(snippet)).await?,
        _ => bail!("unknown role {role:?}"),
    };
    for request in io::stdin().lines() {
        println!("{}", timeout(TIMEOUT, agent.execute(&request?)).await??);
    }
    Ok(())
}

impl Agent {
    async fn execute(&self, request: &str) -> Result<u64> {
        match request.split_once(' ').unwrap_or((request, "")) {
            ("leads", _) => return Ok(self.status().await?.0.into()),
            ("term", _) => return Ok(self.status().await?.1),
            ("write", _) => {
                let (mut retry, mut attempts) = (interval(RETRY), FuturesUnordered::new());
                loop {
                    tokio::select! {
                        _ = retry.tick() => attempts.push(self.put(0..1)),
                        Some(result) = attempts.next() => if result.is_ok() { break },
                    }
                }
            }
            ("load", megabyte) => {
                let first = megabyte.parse::<u64>()? * 1000;
                // A transaction of etcd has at most 128 operations.
                for key in (first..first + 1000).step_by(100) {
                    self.put(key..key + 100).await?;
                }
            }
            ("voters", count) => {
                while let Self::Mosaik(_, map) = self
                    && map.admin().status().voters.len() < count.parse()?
                {
                    tokio::time::sleep(RETRY).await;
                }
            }
            _ => bail!("unknown request {request:?}"),
        }
        Ok(0)
    }

    /// Writes a value of 1,000 bytes to each key, atomically.
    async fn put(&self, keys: Range<u64>) -> Result<()> {
        match self {
            Self::Mosaik(_, map) => {
                map.extend(keys.map(|key| (key, "x".repeat(1000)))).await?;
            }
            Self::Etcd(addr) => {
                // The same value in base64. Twelve digits are valid base64 too.
                let value = "eHh4".repeat(333) + "eA==";
                let put =
                    |key| json!({"requestPut": {"key": format!("{key:012}"), "value": value}});
                post(*addr, "kv/txn", json!({"success": Vec::from_iter(keys.map(put))})).await?;
            }
        }
        Ok(())
    }

    /// Returns whether this node is the leader, and its term.
    async fn status(&self) -> Result<(bool, u64)> {
        match self {
            Self::Mosaik(network, map) => {
                let status = map.admin().status();
                Ok((status.leader == Some(network.local().id()), status.term.0))
            }
            Self::Etcd(addr) => {
                let status = post(*addr, "maintenance/status", json!({})).await?;
                let term = status["raftTerm"].as_str().context("no term")?.parse()?;
                Ok((status["leader"] == status["header"]["member_id"], term))
            }
        }
    }
}

/// Runs a first program, and exits as soon as it has its result.
async fn first_result(snippet: &str) -> Result<()> {
    let (network, other) = (Network::new("my-app").await?, Network::new("my-app").await?);
    if snippet == "map" {
        let map = Map::<String, u64>::new(&network, "scores");
        map.when().online().await;
        map.insert("alice".into(), 100).await?;
        let reader = Map::<String, u64>::reader(&other, "scores");
        reader.when().online().await;
        ensure!(reader.get("alice") == Some(100));
    } else {
        let handler = network.functions().handler().with_function_id("double");
        let _handler = handler.serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) })?;
        let double = other.functions().caller::<u64, u64, ()>().with_function_id("double");
        let double = double.with_idempotent(true).build();
        ensure!(matches!(double.call(21).await, Ok(42)));
    }
    std::process::exit(0)
}
