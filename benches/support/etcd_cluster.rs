//! Members of etcd on loopback.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::{
    etcd::{member_args, post},
    usage::Process,
};

/// The running members, which are killed on drop.
pub(crate) struct Etcd {
    pub(crate) processes: Vec<Process>,
    clients: Vec<SocketAddr>,
}

impl Etcd {
    /// Starts the members with extra `args`. Returns `None` if there is no `etcd` on `PATH`.
    pub(crate) fn start(dir: &Path, members: usize, args: &[&str]) -> Result<Option<Self>> {
        let addrs = free_addrs(members)?;
        let clients = addrs.iter().map(|[_, client]| *client).collect();
        let mut etcd = Self { processes: Vec::new(), clients };
        for member in 0..members {
            let mut command = Command::new("etcd");
            command.arg("--data-dir").arg(dir.join(member.to_string()));
            command.args(member_args(member, &addrs)).args(args);
            match command.stdout(Stdio::null()).stderr(Stdio::null()).spawn() {
                Ok(child) => etcd.processes.push(Process(child)),
                Err(error) => {
                    println!("# SKIPPED etcd: cannot run it from PATH: {error}");
                    return Ok(None);
                }
            }
        }
        Ok(Some(etcd))
    }

    /// Waits for a leader, and returns its address for clients.
    pub(crate) async fn leader(&self) -> Result<SocketAddr> {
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

/// Returns two unused addresses for each member.
fn free_addrs(members: usize) -> io::Result<Vec<[SocketAddr; 2]>> {
    let bind = || TcpListener::bind("127.0.0.1:0");
    // All stay bound until the end, so that no port is chosen twice.
    let sockets = (0..members).map(|_| Ok([bind()?, bind()?])).collect::<io::Result<Vec<_>>>()?;
    sockets.iter().map(|[peer, client]| Ok([peer.local_addr()?, client.local_addr()?])).collect()
}
