//! The program of every host: it opens the map, and waits to be stopped.

use std::sync::{Arc, Mutex};

use mosaik_collections::{Map, MapReader, MapWriter};
use mosaik_driver::{Error, book::Books};

use super::setup::{Setup, secs};
use crate::{
    cluster::shared::lock,
    executor::{Host, NetworkBuilder},
};

const MAP: &str = "items";

/// What distinguishes one host from the others.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spec {
    pub(super) is_writer: bool,
    pub(super) is_durable: bool,
    pub(super) zone: usize,
}

/// A way in which a process ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Exit {
    #[default]
    Shutdown,
    /// A shutdown that may take 30 s.
    Drain,
    /// `main` returns, which drops the `Network` and ends the process at once.
    Return,
    Kill,
    PowerLoss,
}

/// What a program and the scenario pass to each other.
#[derive(Default)]
pub(super) struct Mailbox {
    pub(super) handles: Option<Handles>,
    pub(super) exit: Exit,
}

pub(super) struct Handles {
    pub(super) reader: MapReader<u64, String>,
    pub(super) writer: Option<MapWriter<u64, String>>,
}

#[derive(Clone)]
pub(super) struct Program {
    pub(super) setup: Setup,
    pub(super) spec: Spec,
    /// The DNS names of the seeds.
    pub(super) seeds: Vec<String>,
    pub(super) mailbox: Arc<Mutex<Mailbox>>,
}

impl Program {
    pub(super) async fn run(self, host: Host, builder: NetworkBuilder) -> Result<(), Error> {
        let network = self.configure(&host, builder).build().await?;
        let writer = self.spec.is_writer.then(|| Map::<u64, String>::writer(&network, MAP));
        let reader = Map::<u64, String>::reader(&network, MAP);
        lock(&self.mailbox).handles = Some(Handles { reader, writer });
        host.stopping().await;
        let exit = lock(&self.mailbox).exit;
        match exit {
            Exit::Shutdown => network.shutdown().await,
            Exit::Drain => network.shutdown_within(secs(30)).await,
            Exit::Return | Exit::Kill | Exit::PowerLoss => {}
        }
        Ok(())
    }

    fn configure(&self, host: &Host, mut builder: NetworkBuilder) -> NetworkBuilder {
        let port = host.addr().port();
        let seeds: Vec<_> = self.seeds.iter().map(|name| format!("{name}:{port}")).collect();
        if self.setup.has_fixed_keys && !self.spec.is_durable {
            builder = builder.with_secret_key(host.key());
        }
        if let Some(founders) = self.setup.founders {
            builder = builder.with_founders(founders);
        }
        if self.setup.has_autopilot {
            builder = builder.with_autopilot();
        }
        if self.setup.has_domains && self.spec.is_writer {
            builder = builder.with_failure_domain(["a", "b", "c"][self.spec.zone]);
        }
        builder.with_books(Books::isolated()).with_bootstrap(seeds)
    }
}

impl Exit {
    pub(super) const ALL: &[Self] = &[Self::Shutdown, Self::Return, Self::Kill, Self::PowerLoss];
    pub(super) const ABRUPT: &[Self] = &[Self::Return, Self::Kill, Self::PowerLoss];
}
