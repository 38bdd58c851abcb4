//! The event loop's NAT traversal handler: detects interface changes and system sleep, and updates
//! the addresses in the node's entry.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use mosaik_proto::{
    limits,
    node::Event,
    reach::{Advert, Config, Reachability, Report, Request},
    time::{Instant, Now},
};

use super::{metrics::ReachMetrics, state::ReachState};
use crate::{shared::Shared, sync::loop_monitor::STALL, transport::Endpoint};

/// The interval at which the host's interfaces are checked for address changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(1_500);
// An idle loop may have no other deadline, and must not look stalled.
const _: () = assert!(2 * CHECK_INTERVAL.as_millis() <= STALL.as_millis());

/// Monitors the host's interfaces and clocks, and applies the reports of the NAT traversal core.
pub(crate) struct Handler {
    state: Arc<ReachState>,
    transport: Arc<Endpoint>,
    metrics: ReachMetrics,
    /// The configuration, until it has been passed to the core.
    config: Option<Config>,
    interfaces: BTreeSet<SocketAddr>,
    host_ips: Vec<IpAddr>,
    /// A change of `host_ips` that has not been passed to the core.
    new_host_ips: Option<Request>,
    /// The addresses that this handler has put into the node's entry.
    advertised: BTreeSet<SocketAddr>,
    last_check: Now,
}

impl Handler {
    /// Creates the handler. The node's entry must already contain [`Config::first_advert`].
    pub(crate) fn new(
        shared: &Arc<Shared>,
        transport: &Arc<Endpoint>,
        config: Config,
        interfaces: BTreeSet<SocketAddr>,
    ) -> Self {
        let status = config.first_status(&interfaces);
        Self {
            state: Arc::new(ReachState::new(shared, status)),
            transport: Arc::clone(transport),
            metrics: ReachMetrics::new(&shared.metrics.network),
            advertised: config.first_advert(&interfaces).addrs,
            host_ips: config.host_ips.clone(),
            new_host_ips: None,
            config: Some(config),
            interfaces,
            last_check: shared.clock.now(),
        }
    }

    pub(crate) const fn state(&self) -> &Arc<ReachState> {
        &self.state
    }

    /// Returns the next pending event: the start of the node, or a change of the host's IP addresses
    /// or of the port mapping.
    pub(crate) fn next(&mut self) -> Option<Event> {
        let start = self
            .config
            .take()
            .map(|config| Request::Start { config, interfaces: self.interfaces.clone() });
        let request = start.or_else(|| self.new_host_ips.take());
        request.or_else(|| self.state.take_mapped().map(Request::Mapped)).map(Event::Reach)
    }

    /// Returns the time at which [`on_time`](Self::on_time) must be called.
    pub(crate) fn deadline(&self) -> Instant {
        self.last_check.mono + CHECK_INTERVAL
    }

    /// Checks, if it is due, whether the host's addresses have changed or the host has slept.
    pub(crate) fn on_time(&mut self, now: Now) -> Option<Event> {
        if now.mono < self.deadline() || self.config.is_some() {
            return None;
        }
        let before = std::mem::replace(&mut self.last_check, now);
        let found = self.transport.local_addrs();
        let host_ips = self.transport.host_ips();
        if host_ips != self.host_ips {
            self.host_ips.clone_from(&host_ips);
            self.new_host_ips = Some(Request::HostIps(host_ips));
            self.state.shared.reschedule();
        }
        if found != self.interfaces {
            self.interfaces.clone_from(&found);
            return Some(Event::Reach(Request::Interfaces(found)));
        }
        // Use the wall clock, because the monotonic clock stops during sleep on some systems.
        let passed = Duration::from_millis(now.wall.0.saturating_sub(before.wall.0));
        (passed >= CHECK_INTERVAL + limits::SLEEP_MIN).then_some(Event::Reach(Request::Woke))
    }

    /// Applies a report from the core, or returns it if the transport must handle it.
    pub(crate) fn report(&mut self, report: Report) -> Option<Report> {
        match report {
            Report::Advertise(advert) => self.advertise(advert),
            Report::Status(status) => self.publish(*status),
            Report::Count(counter) => self.metrics.count(counter),
            Report::Moved => {
                self.state.moves.change(|moves| *moves += 1);
                return Some(report);
            }
            _ => return Some(report),
        }
        None
    }

    fn advertise(&mut self, advert: Advert) {
        if advert.addrs != self.advertised {
            tracing::info!(addrs = ?advert.addrs, before = ?self.advertised, "the node's advertised addresses changed");
        }
        let edited = self.state.shared.edit(|entry| {
            entry.addrs().retain(|addr| !self.advertised.contains(addr));
            entry.addrs().extend(&advert.addrs);
            entry.set_access(&advert.access);
        });
        match edited {
            Ok(()) => self.advertised = advert.addrs,
            Err(error) => {
                tracing::warn!(%error, "failed to advertise the node's new addresses; the old ones remain")
            }
        }
    }

    fn publish(&self, status: Reachability) {
        self.metrics.publish(&status);
        let summary = |status: &Reachability| (status.open, status.via.is_empty());
        if status.open.is_some() && self.state.status.read(summary) != summary(&status) {
            tracing::info!("reachability changed: {status}");
        }
        self.state.status.change(|shown| *shown = status);
    }
}
