//! The nodes for which `/ready` answers.

use std::{net::SocketAddr, sync::Mutex};

use crate::sync::watch::lock;

/// Returns a node's readiness, or `None` once it has stopped.
type Probe = Box<dyn Fn() -> Option<Result<(), String>> + Send>;

/// One probe for each running node that has a metrics address.
static PROBES: Mutex<Vec<(SocketAddr, Probe)>> = Mutex::new(Vec::new());

/// Adds the probe of a node that was configured with this address.
pub(crate) fn add(
    addr: SocketAddr,
    probe: impl Fn() -> Option<Result<(), String>> + Send + 'static,
) {
    let mut probes = lock(&PROBES);
    probes.retain(|(_, probe)| probe().is_some());
    probes.push((addr, Box::new(probe)));
}

/// Checks the nodes whose address is `selected`. The listener outlives its nodes, so at least one
/// has to run.
pub(super) fn check(selected: impl Fn(&SocketAddr) -> bool) -> Result<(), String> {
    let probes = lock(&PROBES);
    let nodes = probes.iter().filter(|(addr, _)| selected(addr));
    let results: Vec<_> = nodes.filter_map(|(_, probe)| probe()).collect();
    if results.is_empty() {
        return Err("no node is running".into());
    }
    let reasons: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    if reasons.is_empty() { Ok(()) } else { Err(reasons.join("\n")) }
}
