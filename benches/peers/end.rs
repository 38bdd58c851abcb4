//! This process's end of a measurement: its settings, and its output to the parent process.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Error, Result};
use mosaik::network::CongestionControl;
use tokio::io::AsyncReadExt as _;

use crate::{figure::Figure, link::Link, process::ERROR, role::Role, system::System};

/// The settings of this process's end of a measurement.
pub(crate) struct End {
    pub(crate) role: Role,
    pub(crate) link: Link,
    pub(crate) system: System,
    /// The address that the server printed. Empty in the server.
    pub(crate) server: String,
    pub(crate) warm_up: Duration,
    pub(crate) time: Duration,
    /// The memory budget of each mosaik node, in bytes.
    pub(crate) memory_budget: u64,
    pub(crate) congestion_control: CongestionControl,
    pub(crate) bulk_over_tcp: bool,
}

impl End {
    pub(crate) fn is_server(&self) -> bool {
        self.role == Role::Server
    }

    /// Returns this host's IP address with port 0, for binding.
    pub(crate) fn any_port(&self) -> SocketAddr {
        (self.link.ip(self.role), 0).into()
    }

    /// Reports the server's address, and waits until the client has finished.
    pub(crate) async fn serve(&self, address: &str) -> Result<()> {
        println!("{address}");
        tokio::io::stdin().read_u8().await?;
        Ok(())
    }

    /// Prints this end's figures and never returns, so that the other end sees no disconnect.
    pub(crate) async fn report(&self, figures: impl IntoIterator<Item = Figure>) -> Result<()> {
        println!("{}", Vec::from_iter(figures.into_iter().map(|it| it.to_string())).join(" "));
        std::future::pending().await
    }
}

/// Spawns a task whose failure fails the measurement.
///
/// Load always runs in tasks. The main thread is not a worker, so waking it would cross threads.
pub(crate) fn spawn(
    task: impl Future<Output = Result<()>> + Send + 'static,
) -> tokio::task::AbortHandle {
    tokio::spawn(async { task.await.map_err(fail) }).abort_handle()
}

/// Reports an error to the parent process, and exits.
pub(crate) fn fail(error: Error) -> Error {
    println!("{ERROR}{}", format!("{error:#}").replace('\n', " "));
    std::process::exit(1)
}
