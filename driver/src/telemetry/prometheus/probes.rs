//! The nodes for which `/health` and `/ready` answer.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, Weak},
};

use crate::sync::watch::lock;

/// A node, as the exporter's threads see it. No method needs its event loop.
pub(crate) trait Probed: Send + Sync {
    fn has_stopped(&self) -> bool;

    fn health(&self) -> Result<(), String>;

    fn readiness(&self) -> Result<(), String>;

    /// Updates the gauges that expire when the node is stalled.
    fn refresh_gauges(&self);
}

/// The nodes that have a metrics address.
static NODES: Mutex<Vec<(SocketAddr, Weak<dyn Probed>)>> = Mutex::new(Vec::new());

/// Adds a node that was configured with this address.
pub(crate) fn add(addr: SocketAddr, node: Weak<impl Probed + 'static>) {
    let mut nodes = lock(&NODES);
    nodes.retain(|(_, node)| node.strong_count() > 0);
    nodes.push((addr, node));
}

/// Checks that none of the nodes whose address is `selected` is stalled.
pub(super) fn health(selected: impl Fn(&SocketAddr) -> bool) -> Result<(), String> {
    combine(running(selected).iter().map(|node| node.health()))
}

/// Checks the nodes whose address is `selected`. The listener outlives its nodes, so at least one
/// has to run.
pub(super) fn readiness(selected: impl Fn(&SocketAddr) -> bool) -> Result<(), String> {
    let nodes = running(selected);
    if nodes.is_empty() {
        return Err("no node is running".into());
    }
    combine(nodes.iter().map(|node| node.readiness()))
}

/// Updates the gauges of all nodes for a scrape.
pub(super) fn refresh_gauges() {
    for node in running(|_| true) {
        node.refresh_gauges();
    }
}

fn running(selected: impl Fn(&SocketAddr) -> bool) -> Vec<Arc<dyn Probed>> {
    // The last reference to a node drops values of the application, so none is taken under the lock.
    let nodes = lock(&NODES).clone();
    let selected = nodes.iter().filter(|(addr, _)| selected(addr));
    selected.filter_map(|(_, node)| node.upgrade()).filter(|node| !node.has_stopped()).collect()
}

fn combine(results: impl Iterator<Item = Result<(), String>>) -> Result<(), String> {
    let reasons: Vec<_> = results.filter_map(Result::err).collect();
    if reasons.is_empty() { Ok(()) } else { Err(reasons.join("\n")) }
}
