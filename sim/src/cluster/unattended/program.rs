//! The program of every host: it opens the map, and waits to be stopped.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_collections::{CollectionConfig, Map, MapReader, MapWriter};
use mosaik_driver::{Error, book::Books};

use super::setup::{Setup, secs};
use crate::{
    cluster::{
        shared::lock,
        zone::{issue_ticket, zone},
    },
    executor::{Host, NetworkBuilder},
};

const MAP: &str = "items";
const UNUSED_MAP: &str = "unused";
const SECRET: &str = "f3a1c09b7e6d4258a0b1c2d3e4f59687";
/// Tickets outlast every run.
const TICKET_LIFETIME_MS: u64 = 86_400_000;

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
    /// True if the next process is told that its network exists.
    pub(super) network_exists: bool,
    /// The time after which the next process gets its ticket, if it starts without one.
    pub(super) ticket_delay: Option<Duration>,
}

pub(super) struct Handles {
    pub(super) reader: MapReader<u64, String>,
    pub(super) writer: Option<MapWriter<u64, String>>,
}

#[derive(Clone)]
pub(super) struct Program {
    pub(super) setup: Setup,
    pub(super) spec: Spec,
    /// False for a dedicated seed.
    pub(super) opens_map: bool,
    /// The DNS names of the seeds. Without any, the node uses the address book of the world.
    pub(super) seeds: Vec<String>,
    pub(super) mailbox: Arc<Mutex<Mailbox>>,
}

impl Program {
    pub(super) async fn run(self, host: Host, builder: NetworkBuilder) -> Result<(), Error> {
        let network = self.configure(&host, builder).build().await?;
        if !self.opens_map {
            host.stopping().await;
            return Ok(());
        }
        let _unused = (self.setup.has_unused_map && self.spec.is_writer)
            .then(|| Map::<u64, String>::writer(&network, UNUSED_MAP));
        let config = CollectionConfig::default();
        let config = if self.setup.is_cache { config.lossy_cache() } else { config };
        let open = || Map::<u64, String>::writer_with_config(&network, MAP, config.clone());
        let writer = self.spec.is_writer.then(open);
        let reader = Map::<u64, String>::reader_with_config(&network, MAP, config);
        lock(&self.mailbox).handles = Some(Handles { reader, writer });
        let ticket_delay = lock(&self.mailbox).ticket_delay.take();
        if let Some(delay) = ticket_delay {
            host.sleep(delay).await;
            let ticket = issue_ticket(&host, TICKET_LIFETIME_MS);
            network.discovery().add_ticket(ticket).expect("one ticket fits in a record");
        }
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
        if self.setup.has_secret {
            builder = builder.with_secret(SECRET);
        }
        if let Some(founders) = self.setup.founders {
            builder = builder.with_founders(founders);
        }
        if !self.setup.has_autopilot {
            builder = builder.without_autopilot();
        }
        if self.setup.has_domains && self.spec.is_writer {
            builder = builder.with_failure_domain(["a", "b", "c"][self.spec.zone]);
        }
        if lock(&self.mailbox).network_exists {
            builder = builder.with_existing_network();
        }
        if self.setup.has_tickets {
            builder = builder.in_zone(&zone());
            if lock(&self.mailbox).ticket_delay.is_none() {
                builder = builder.with_ticket(issue_ticket(host, TICKET_LIFETIME_MS));
            }
        }
        if seeds.is_empty() {
            return builder;
        }
        builder.with_books(Books::isolated()).with_bootstrap(seeds)
    }
}

impl Exit {
    pub(super) const ALL: &[Self] = &[Self::Shutdown, Self::Return, Self::Kill, Self::PowerLoss];
    pub(super) const ABRUPT: &[Self] = &[Self::Return, Self::Kill, Self::PowerLoss];
}
