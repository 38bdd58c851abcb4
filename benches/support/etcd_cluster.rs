//! Members of etcd on loopback.

use std::{
    net::SocketAddr,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use mosaik_testkit::{ChildGuard, reserved_addr};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::etcd::{member_args, post};

/// The running members, which are killed on drop.
pub struct Etcd {
    /// One process per member.
    pub processes: Vec<ChildGuard>,
    /// The address for clients of each of the processes.
    pub clients: Vec<SocketAddr>,
}

impl Etcd {
    /// Starts the members with extra `args`. Returns `None` if there is no `etcd` on `PATH`.
    pub fn start(dir: &Path, members: usize, args: &[&str]) -> Result<Option<Self>> {
        let addrs: Vec<_> = (0..members).map(|_| [reserved_addr(), reserved_addr()]).collect();
        let clients = addrs.iter().map(|[_, client]| *client).collect();
        let mut etcd = Self { processes: Vec::new(), clients };
        for member in 0..members {
            let mut command = Command::new("etcd");
            command.arg("--data-dir").arg(dir.join(member.to_string()));
            command.args(member_args(member, &addrs)).args(args);
            match ChildGuard::spawn(command.stdout(Stdio::null()).stderr(Stdio::null())) {
                Ok(child) => etcd.processes.push(child),
                Err(error) => {
                    println!("# SKIPPED etcd: cannot run it from PATH: {error}");
                    return Ok(None);
                }
            }
        }
        Ok(Some(etcd))
    }

    /// Waits for a leader, and returns its address for clients.
    pub async fn leader(&self) -> Result<SocketAddr> {
        let search = async {
            loop {
                for &client in &self.clients {
                    if let Ok(status) = post(client, "maintenance/status", json!({})).await
                        && status["leader"] == status["header"]["member_id"]
                    {
                        return client;
                    }
                }
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(Duration::from_secs(30), search).await.context("etcd did not start")
    }
}
