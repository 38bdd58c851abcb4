//! The server or client process of one measurement.
//!
//! The server prints its address, and the parent passes that to the client. The client measures and
//! prints its figures. The parent then sends the server a line, and the server prints its own.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context as _, Error, Result};
use clap::ValueEnum as _;
use mosaik::network::CongestionControl;
use tokio::io::AsyncReadExt as _;

use crate::{
    link::Link, options::Options, process::ERROR, report::Figure, systems::System,
    workloads::Workload,
};

/// One of the two ends of a measurement. The server publishes items and answers calls.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    Server,
    Client,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        if self == Self::Server { "server" } else { "client" }
    }
}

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

/// Runs one end with the arguments of `--agent`.
#[tokio::main]
pub(crate) async fn run(options: &Options, role: &str, args: &[String]) -> Result<()> {
    let [link, workload, system, server] = args else { unreachable!("clap counts the arguments") };
    let link = link.parse()?;
    let workload =
        Workload::all().find(|it| it.to_string() == *workload).context("bad workload")?;
    let end = End {
        role: if role == Role::Server.name() { Role::Server } else { Role::Client },
        link,
        system: System::from_str(system, false).map_err(Error::msg)?,
        server: server.clone(),
        memory_budget: u64::from(options.memory_budget) << 20,
        congestion_control: options.congestion_control(),
        warm_up: options.warm_up(link),
        time: options.time(link, workload),
    };
    workload.run(&end).await.map_err(fail)
}

/// Spawns a task whose failure fails the measurement.
///
/// Load always runs in tasks. The main thread is not a worker, so waking it would cross threads.
pub(crate) fn spawn(
    task: impl Future<Output = Result<()>> + Send + 'static,
) -> tokio::task::AbortHandle {
    tokio::spawn(async { task.await.map_err(fail) }).abort_handle()
}

fn fail(error: Error) -> Error {
    println!("{ERROR}{}", format!("{error:#}").replace('\n', " "));
    std::process::exit(1)
}
