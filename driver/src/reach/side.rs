//! The loop's side of reach: it watches the host's interfaces and clocks, and keeps the entry in step.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use mosaik_proto::{
    limits,
    node::Event,
    reach::{Advert, Config, Reachability, Report, Request},
    time::{Instant, Now},
};

use super::{cell::ReachCell, metrics::ReachMetrics};
use crate::{shared::Shared, transport::Transport};

/// How often interfaces are checked: a lease, another network or a cable changes them.
const LOOK_EVERY: Duration = Duration::from_millis(1_500);

/// The surroundings of a node, as it last saw them.
pub(crate) struct Side<T> {
    cell: Arc<ReachCell>,
    transport: Arc<T>,
    metrics: ReachMetrics,
    /// The settings, until the core has them.
    config: Option<Config>,
    interfaces: BTreeSet<SocketAddr>,
    /// The addresses that are in the entry because of reach.
    told: BTreeSet<SocketAddr>,
    looked: Now,
}

impl<T: Transport> Side<T> {
    /// The side of a node whose entry has the first advert for these settings and interfaces.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        transport: &Arc<T>,
        config: Config,
        interfaces: BTreeSet<SocketAddr>,
    ) -> Self {
        let mut status = Reachability::default();
        (status.mode, status.stated, status.interfaces) =
            (config.mode, config.stated.clone(), interfaces.clone());
        Self {
            cell: Arc::new(ReachCell::new(shared, status)),
            transport: Arc::clone(transport),
            metrics: ReachMetrics::new(&shared.metrics.network),
            told: config.first_advert(&interfaces).addrs,
            config: Some(config),
            interfaces,
            looked: shared.clock.now(),
        }
    }

    pub(crate) const fn cell(&self) -> &Arc<ReachCell> {
        &self.cell
    }

    /// The next event that does not come by the clock.
    pub(crate) fn next(&mut self) -> Option<Event> {
        let start = self
            .config
            .take()
            .map(|config| Request::Start { config, interfaces: self.interfaces.clone() });
        start.or_else(|| self.cell.take_mapped().map(Request::Mapped)).map(Event::Reach)
    }

    /// The moment at which [`on_time`](Self::on_time) has work.
    pub(crate) fn deadline(&self) -> Instant {
        self.looked.mono + LOOK_EVERY
    }

    /// Looks whether the host has other addresses or has slept, if that is due.
    pub(crate) fn on_time(&mut self, now: Now) -> Option<Event> {
        if now.mono < self.deadline() || self.config.is_some() {
            return None;
        }
        let before = std::mem::replace(&mut self.looked, now);
        let found = self.transport.local_addrs();
        if found != self.interfaces {
            self.interfaces.clone_from(&found);
            return Some(Event::Reach(Request::Interfaces(found)));
        }
        // The monotonic clock of some systems stands still in sleep, and that of others does not.
        let passed = Duration::from_millis(now.wall.0.saturating_sub(before.wall.0));
        (passed >= LOOK_EVERY + limits::SLEEP_MIN).then_some(Event::Reach(Request::Woke))
    }

    /// Carries out a report, and returns it if it is for the transport.
    pub(crate) fn report(&mut self, report: Report) -> Option<Report> {
        match report {
            Report::Advertise(advert) => self.advertise(advert),
            Report::Status(status) => self.show(*status),
            Report::Count(counter) => self.metrics.count(counter),
            Report::Moved => {
                self.cell.moves.change(|moves| *moves += 1);
                return Some(report);
            }
            _ => return Some(report),
        }
        None
    }

    fn advertise(&mut self, advert: Advert) {
        if advert.addrs != self.told {
            tracing::info!(addrs = ?advert.addrs, before = ?self.told, "this node is reached at other addresses now");
        }
        let edited = self.cell.shared.edit(|entry| {
            entry.addrs().retain(|addr| !self.told.contains(addr));
            entry.addrs().extend(&advert.addrs);
            entry.set_access(&advert.access);
        });
        match edited {
            Ok(()) => self.told = advert.addrs,
            Err(error) => {
                tracing::warn!(%error, "the node's entry cannot name its new addresses, and keeps the old ones")
            }
        }
    }

    fn show(&self, status: Reachability) {
        self.metrics.show(&status);
        let gist = |status: &Reachability| (status.open, status.via.is_empty());
        if status.open.is_some() && self.cell.status.read(gist) != gist(&status) {
            tracing::info!("this node is {status}");
        }
        self.cell.status.change(|shown| *shown = status);
    }
}
