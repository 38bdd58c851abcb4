//! One round of a workload on one system.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

use crate::{
    figure::Figure,
    link::{Hosts, Link},
    options::Options,
    process::Agent,
    role::Role,
    system::System,
    workloads::Workload,
};

/// Runs a workload once, with new hosts and processes, and returns the figures of both ends.
pub(crate) fn measure(
    options: &Options,
    link: Link,
    workload: Workload,
    system: System,
) -> Result<Vec<Figure>> {
    let (hosts, scratch) = (Hosts::new(link)?, Scratch::new()?);
    let start = |role: Role, address: &str| {
        let mut command = hosts.command(role, std::env::current_exe()?);
        command.args(std::env::args().skip(1)).arg("--agent").arg(role.name());
        command.args([&link.to_string(), &workload.to_string(), &system.to_string(), address]);
        command.current_dir(&scratch.0).env("MOSAIK_RUNTIME_DIR", scratch.0.join(role.name()));
        Agent::start(command, options.timeout(link, workload))
    };
    let mut server = start(Role::Server, "")?;
    let mut client = start(Role::Client, &server.read_line().context("server")?)?;
    let mut figures = client.read_line().with_context(|| match server.error() {
        Some(error) => format!("server: {error}; client"),
        None => "client".to_owned(),
    })?;
    figures += " ";
    figures += &server.finish().context("server")?;
    figures.split_whitespace().map(str::parse).collect()
}

/// The working directory of one measurement, which is removed on drop.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Result<Self> {
        // The system's temporary directory may be in memory, where fsync costs nothing.
        let name = format!("peers-{}", mosaik::UniqueId::random());
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        fs::create_dir_all(&path)?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
