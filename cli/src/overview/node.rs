//! The status of one node, as `mosaik top` and `mosaik why` show it.

use std::sync::Arc;

use mosaik::{PeerId, discovery::PeerEntry, inspect::Report};
use serde::{Serialize, Serializer};

use super::network_index::{NamedNode, NetworkIndex};
use crate::{format, monitor::State};

/// The status of a node. Fields that the node does not report are `None`.
#[derive(Debug, Serialize)]
pub(crate) struct Node {
    pub(crate) network: String,
    pub(crate) name: String,
    pub(crate) id: PeerId,
    pub(crate) state: State,
    /// The round-trip time from this client to the node.
    pub(crate) rtt_ms: Option<f64>,
    /// How far the node's wall clock is ahead of this client's.
    pub(crate) clock_ms: Option<i64>,
    pub(crate) version: Option<String>,
    pub(crate) uptime_ms: Option<u64>,
    /// The number of peers in the node's catalog.
    pub(crate) peers: Option<u64>,
    /// The reachability in the node's peer record: `direct`, `nat` or `closed`.
    pub(crate) reach: &'static str,
    pub(crate) reachability: Option<String>,
    /// The fingerprints of the node's network secrets.
    pub(crate) secrets: Option<Vec<String>>,
    /// The tags as scripts match them: by name only if a node lists it among its labels.
    pub(crate) tags: Vec<String>,
    /// The same tags in the same order, by name wherever that is known.
    pub(crate) tag_names: Vec<String>,
    /// The host and the process of the node's last report.
    pub(crate) host: Option<String>,
    pub(crate) pid: Option<u32>,
    #[serde(rename = "addresses", serialize_with = "addresses")]
    pub(crate) entry: PeerEntry,
    #[serde(rename = "links", serialize_with = "links")]
    pub(crate) report: Option<Arc<Report>>,
}

impl Node {
    pub(super) fn of(
        index: &NetworkIndex<'_>,
        &NamedNode { peer, ref name, state, seen }: &NamedNode<'_>,
    ) -> Self {
        let current = seen.report.as_ref().filter(|_| state.is_reported());
        Self {
            network: index.network.clone(),
            name: name.clone(),
            id: peer,
            state,
            rtt_ms: seen.rtt.filter(|_| state.is_present()).map(|rtt| rtt.as_micros() as f64 / 1e3),
            clock_ms: seen.clock_ms.filter(|_| state.is_present()),
            version: seen.report.as_ref().map(|report| report.version.clone()),
            uptime_ms: current.map(|report| report.uptime_ms),
            peers: current.map(|report| report.known),
            reach: match seen.entry.access() {
                access if access.closed => "closed",
                access if access.nat => "nat",
                _ => "direct",
            },
            reachability: current.map(|report| report.reachability.clone()),
            secrets: current.and_then(|report| report.secrets.clone()),
            tags: seen.entry.tags().iter().map(|tag| index.label_or_id(tag)).collect(),
            tag_names: index.tag_names(&peer),
            host: seen.report.as_ref().and_then(|report| report.host.clone()),
            pid: seen.report.as_ref().and_then(|report| report.pid),
            entry: seen.entry.clone(),
            report: current.cloned(),
        }
    }

    pub(super) fn order(&self) -> impl Ord {
        (self.state, &self.network, &self.name)
    }

    /// Returns true if `text` is the node's name, its id, or a prefix of its id.
    pub(crate) fn matches_name(&self, text: &str) -> bool {
        is_named(&self.name, &self.id, text)
    }

    /// Describes the node in lines of text. `others` is used to look up the names of its peers.
    pub(crate) fn describe(&self, others: &[Self]) -> Vec<String> {
        let mut lines = vec![
            format!("node {} in the network {}: {}", self.name, self.network, self.state.word()),
            format!("  id {}", self.id),
        ];
        lines.extend(self.entry.address().addrs.iter().map(|addr| format!("  address {addr}")));
        lines.extend(self.host.iter().map(|host| format!("  host {host}")));
        lines.extend(self.pid.iter().map(|pid| format!("  process {pid}")));
        lines.extend(self.tag_names.iter().map(|tag| format!("  tag {tag}")));
        let Some(report) = &self.report else { return lines };
        let (up, known) =
            (format::millis(report.uptime_ms as f64), format::count(report.known as usize, "peer"));
        lines.push(format!("  mosaik {}, up for {up}, knows {known}", report.version));
        lines.push(format!("  reachability: {}", report.reachability));
        let secrets = self.secrets.iter().filter(|secrets| !secrets.is_empty());
        lines.extend(secrets.map(|it| format!("  fingerprints of its secrets: {}", it.join(", "))));
        if report.omitted > 0 {
            lines.push(format!(
                "  {} more streams, functions or groups are omitted from its report",
                report.omitted
            ));
        }
        let name = |peer: PeerId| {
            let node = others.iter().find(|other| other.id == peer);
            node.map_or_else(|| format::short(peer), |node| node.name.clone())
        };
        lines.extend(report.links.iter().map(|link| {
            let path = match link.relay {
                Some(relay) => format!(", relayed by {}", name(relay)),
                None if link.tcp => ", over TCP".into(),
                None if link.bulk_over_tcp => ", bulk data over TCP".into(),
                None => String::new(),
            };
            let (peer, rtt) = (name(link.peer), format::millis(link.rtt_us as f64 / 1e3));
            format!("  connected to {peer}, round trip {rtt}{path}")
        }));
        lines
    }
}

/// Returns true if `text` is `name`, `id`, or a prefix of `id`.
pub(super) fn is_named(name: &str, id: &PeerId, text: &str) -> bool {
    let names = [name, name.split('#').next().unwrap_or_default()];
    names.iter().any(|name| name.eq_ignore_ascii_case(&text.replace(' ', "_")))
        || text.split('@').next().is_some_and(|it| it.parse() == Ok(*id))
        || text.len() >= 4 && id.to_string().starts_with(&text.to_lowercase())
}

fn addresses<S: Serializer>(entry: &PeerEntry, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(&entry.address().addrs)
}

fn links<S: Serializer>(report: &Option<Arc<Report>>, serializer: S) -> Result<S::Ok, S::Error> {
    report.as_ref().map(|report| &report.links).serialize(serializer)
}
