//! The metrics of a node, recorded through the `metrics` crate. Handles are registered once, never
//! on a hot path.
//!
//! Install a recorder before building the first network. Handles registered earlier record nothing.

pub(crate) mod help;

use std::sync::OnceLock;

use metrics::{Counter, Gauge, SharedString, counter, gauge};
use mosaik_proto::{
    Digest, NetworkId, Short, discovery::Refused, ids::StreamId, tickets::Refusal, wire::CloseCode,
};
use mosaik_storage::internal::RefusedWrites;

use super::{
    expiry::ExpiringInputs,
    id_names::{self, HeldName, HeldTitle},
};

/// The labels of a stream, function, group or collection: its id, its name and its network.
pub(crate) type Labels = [(&'static str, SharedString); 3];

/// A set of counters with the same name and different `reason` labels.
#[derive(Debug)]
pub(crate) struct ByReason<K> {
    known: Vec<(K, Counter)>,
    other: Counter,
}

impl<K: PartialEq> ByReason<K> {
    pub(crate) fn new(
        reasons: impl IntoIterator<Item = (K, &'static str)>,
        make: impl Fn(&'static str) -> Counter,
    ) -> Self {
        let known = reasons.into_iter().map(|(key, reason)| (key, make(reason))).collect();
        Self { known, other: make("other") }
    }

    pub(crate) fn of(&self, reason: &K) -> &Counter {
        self.known.iter().find(|(key, _)| key == reason).map_or(&self.other, |(_, counter)| counter)
    }
}

/// A gauge of a rare condition, which has no series until the condition has been true.
#[derive(Debug)]
pub(crate) struct RareFlag {
    name: &'static str,
    labels: Vec<(&'static str, SharedString)>,
    series: OnceLock<Gauge>,
}

impl RareFlag {
    pub(crate) fn new(name: &'static str, labels: &[(&'static str, SharedString)]) -> Self {
        Self { name, labels: labels.to_vec(), series: OnceLock::new() }
    }

    pub(crate) fn set(&self, is_true: bool) {
        if is_true {
            self.series.get_or_init(|| gauge!(self.name, &self.labels)).set(1);
        } else if let Some(series) = self.series.get() {
            series.set(0);
        }
    }
}

impl Drop for RareFlag {
    fn drop(&mut self) {
        // An application's recorder may keep a series that has no handle.
        self.set(false);
    }
}

/// The counters of one node.
#[derive(Debug)]
pub(crate) struct NodeMetrics {
    pub(crate) network: SharedString,
    _name: HeldName,
    pub(crate) links: LinkMetrics,
    pub(crate) discovery: DiscoveryMetrics,
    pub(crate) streams: StreamsMetrics,
    pub(crate) tickets: TicketMetrics,
    pub(crate) expiring_inputs: ExpiringInputs,
    /// The number of groups that the node is a member of.
    pub(crate) groups: Gauge,
    /// The configured memory budget in bytes.
    pub(crate) memory_budget: Gauge,
    /// The bytes of that budget that windows and replay buffers have reserved.
    pub(crate) memory_reserved: Gauge,
    /// The memory limit that is closest to being reached, and what is left of it for more data.
    pub(crate) memory_limit: Gauge,
    pub(crate) memory_room: Gauge,
    /// The writes that were refused for lack of room.
    pub(crate) refused_writes: RefusedWrites,
    /// The number of panics in application predicates and sinks.
    pub(crate) panics: Counter,
    /// The number of times that the event loop did not run for seconds.
    pub(crate) stalls: Counter,
    /// The number of corrupt stores and files that were rewritten from memory.
    pub(crate) repairs: Counter,
}

/// Counters of links and channels.
#[derive(Debug)]
pub(crate) struct LinkMetrics {
    pub(crate) opened: Counter,
    pub(crate) dials: Counter,
    pub(crate) refused: ByReason<CloseCode>,
    pub(crate) channels_refused: Counter,
    pub(crate) violations: Counter,
    pub(crate) egress: Counter,
    pub(crate) ingress: Counter,
    pub(crate) bulk_bytes: Counter,
    pub(crate) bulk_failures: Counter,
    pub(crate) neighbors: Gauge,
}

/// The metrics of peer discovery.
#[derive(Debug)]
pub(crate) struct DiscoveryMetrics {
    pub(crate) refused: ByReason<&'static str>,
    pub(crate) size: Gauge,
    pub(crate) discovered: Counter,
    pub(crate) updated: Counter,
    pub(crate) departed: Counter,
    pub(crate) syncs: Counter,
}

impl DiscoveryMetrics {
    /// Logs a rejected peer record and increments the counter for its reason.
    pub(crate) fn refuse(&self, refused: Refused) {
        tracing::debug!(%refused, "rejected a peer record");
        let reason = match refused {
            Refused::Network => "network",
            Refused::Protocol => "protocol",
            Refused::Own { .. } => "own",
            Refused::Known => "known",
            Refused::Limits(_) => "limits",
            Refused::Drift => "drift",
            Refused::Expired => "expired",
            Refused::Signature => "signature",
            Refused::Full => "full",
            Refused::Flood => "flood",
        };
        self.refused.of(&reason).increment(1);
    }
}

/// Counters of all streams together.
#[derive(Debug)]
pub(crate) struct StreamsMetrics {
    pub(crate) producers: Gauge,
    pub(crate) accepted: Counter,
    pub(crate) rejected: Counter,
    pub(crate) violations: Counter,
}

/// The metrics of ticket validation on this node.
#[derive(Debug)]
pub(crate) struct TicketMetrics {
    valid: Counter,
    refused: ByReason<Refusal>,
    cut: ByReason<Refusal>,
    /// Incremented by `mosaik-tickets`. It is registered here so that it is exported from the start.
    _known: Counter,
}

impl TicketMetrics {
    fn new(network: &SharedString) -> Self {
        let reasons = || Refusal::ALL.iter().map(|refusal| (*refusal, refusal.label()));
        Self {
            valid: counter!("mosaik.tickets.valid", &[("network", network.clone())]),
            refused: by_reason("mosaik.tickets.refused", network, reasons()),
            cut: by_reason("mosaik.tickets.cut", network, reasons()),
            _known: counter!("mosaik.tickets.known"),
        }
    }

    /// Counts a validated ticket. `refusal` is `None` if it was accepted.
    pub(crate) fn record_verdict(&self, refusal: Option<Refusal>) {
        match refusal {
            None => self.valid.increment(1),
            Some(refusal) => self.refused.of(&refusal).increment(1),
        }
    }

    /// Counts a link or a channel that this node closed, if that was because of a ticket.
    pub(crate) fn closed(&self, code: CloseCode) {
        if let Some(refusal) = Refusal::of(code) {
            self.cut.of(&refusal).increment(1);
        }
    }
}

impl NodeMetrics {
    pub(crate) fn new(network: &NetworkId) -> Self {
        help::describe();
        let name = HeldName::new(network);
        let network = SharedString::from(Short(network).to_string());
        let label = || [("network", network.clone())];
        let refused = |reason: &'static str| {
            let labels = [("network", network.clone()), ("reason", SharedString::from(reason))];
            counter!("mosaik.storage.writes.refused", &labels)
        };
        Self {
            _name: name,
            links: LinkMetrics {
                opened: counter!("mosaik.network.connections.opened", &label()),
                dials: counter!("mosaik.links.dials", &label()),
                refused: links_refused(&network),
                channels_refused: counter!("mosaik.links.channels.refused", &label()),
                violations: counter!("mosaik.links.violations", &label()),
                egress: counter!("mosaik.network.egress.bytes", &label()),
                ingress: counter!("mosaik.network.ingress.bytes", &label()),
                bulk_bytes: counter!("mosaik.links.bulk.bytes", &label()),
                bulk_failures: counter!("mosaik.links.bulk.failures", &label()),
                neighbors: gauge!("mosaik.discovery.gossip.neighbors", &label()),
            },
            discovery: DiscoveryMetrics {
                refused: entries_refused(&network),
                size: gauge!("mosaik.discovery.catalog.size", &label()),
                discovered: counter!("mosaik.discovery.peers.discovered", &label()),
                updated: counter!("mosaik.discovery.peers.updated", &label()),
                departed: counter!("mosaik.discovery.peers.departed", &label()),
                syncs: counter!("mosaik.discovery.catalog.syncs", &label()),
            },
            streams: StreamsMetrics {
                producers: gauge!("mosaik.streams.producers.active", &label()),
                accepted: counter!("mosaik.streams.connections.accepted", &label()),
                rejected: counter!("mosaik.streams.connections.rejected", &label()),
                violations: counter!("mosaik.streams.violations", &label()),
            },
            tickets: TicketMetrics::new(&network),
            expiring_inputs: ExpiringInputs::default(),
            groups: gauge!("mosaik.groups.active", &label()),
            memory_budget: gauge!("mosaik.memory.budget.bytes", &label()),
            memory_reserved: gauge!("mosaik.memory.reserved.bytes", &label()),
            memory_limit: gauge!("mosaik.memory.limit.bytes", &label()),
            memory_room: gauge!("mosaik.memory.room.bytes", &label()),
            refused_writes: RefusedWrites { disk: refused("disk"), memory: refused("memory") },
            panics: counter!("mosaik.predicates.panicked", &label()),
            stalls: counter!("mosaik.loop.stalls", &label()),
            repairs: counter!("mosaik.storage.repairs", &label()),
            network,
        }
    }

    /// Returns the labels of a stream or function. `kind` is the label that has its id.
    pub(crate) fn topic_labels(&self, kind: &'static str, id: &Digest) -> Labels {
        let name = id_names::label(id).into();
        [(kind, Short(id).to_string().into()), ("name", name), ("network", self.network.clone())]
    }

    /// Registers the metrics of one stream for a local producer or consumer. `item_type` names a stream
    /// that has no name, also in logs. It is `None` in a zone, whose streams keep their ids.
    pub(crate) fn stream(
        &self,
        stream: &StreamId,
        item_type: Option<&str>,
        produces: bool,
    ) -> StreamMetrics {
        let title = item_type.map(|path| HeldTitle::of_type(*stream, path));
        let labels = self.topic_labels("stream", stream);
        let label = || labels.clone();
        StreamMetrics {
            _name: HeldName::new(stream),
            _title: title,
            labels: label(),
            connected: if produces {
                gauge!("mosaik.streams.producer.consumers", &label())
            } else {
                gauge!("mosaik.streams.consumer.producers", &label())
            },
            consumers_active: gauge!("mosaik.streams.consumers.active", &label()),
            accepted: counter!("mosaik.streams.producer.consumers.accepted", &label()),
            rejected: counter!("mosaik.streams.producer.consumers.rejected", &label()),
            items_sent: counter!("mosaik.streams.producer.items.sent", &label()),
            bytes_sent: counter!("mosaik.streams.producer.bytes.sent", &label()),
            items_dropped: counter!("mosaik.streams.producer.items.dropped", &label()),
            items_unconfirmed: gauge!("mosaik.streams.producer.items.unconfirmed", &label()),
            items_repeated: counter!("mosaik.streams.producer.items.repeated", &label()),
            items_dead_lettered: counter!("mosaik.streams.producer.items.dead_lettered", &label()),
            items_recalled: counter!("mosaik.streams.consumer.items.recalled", &label()),
            items_timed_out: counter!("mosaik.streams.consumer.items.timed_out", &label()),
            items_received: counter!("mosaik.streams.consumer.items.received", &label()),
            bytes_received: counter!("mosaik.streams.consumer.bytes.received", &label()),
            datums: counter!("mosaik.streams.datums.total", &label()),
            bytes: counter!("mosaik.streams.bytes.total", &label()),
        }
    }
}

fn links_refused(network: &SharedString) -> ByReason<CloseCode> {
    let reasons = [
        (CloseCode::BUSY, "busy"),
        (CloseCode::DIFFERENT_NETWORK, "different_network"),
        (CloseCode::DUPLICATE, "duplicate"),
        (CloseCode::NOT_ADMITTED, "not_admitted"),
        (CloseCode::PROTOCOL_VIOLATION, "protocol_violation"),
        (CloseCode::SECRET_MISMATCH, "secret_mismatch"),
        (CloseCode::SECRET_REQUIRED, "secret_required"),
        (CloseCode::SECRET_UNEXPECTED, "secret_unexpected"),
        (CloseCode::TIMEOUT, "timeout"),
        (CloseCode::UNKNOWN_PEER, "unproved_key"),
        (CloseCode::VERSION_MISMATCH, "version_mismatch"),
    ];
    by_reason("mosaik.links.refused", network, reasons)
}

/// Registers a counter of the node for each reason.
fn by_reason<K: PartialEq>(
    name: &'static str,
    network: &SharedString,
    reasons: impl IntoIterator<Item = (K, &'static str)>,
) -> ByReason<K> {
    ByReason::new(
        reasons,
        |reason| counter!(name, "network" => network.clone(), "reason" => reason),
    )
}

fn entries_refused(network: &SharedString) -> ByReason<&'static str> {
    let reasons =
        ["drift", "expired", "flood", "full", "limits", "network", "own", "protocol", "signature"];
    by_reason("mosaik.discovery.entries.refused", network, reasons.map(|reason| (reason, reason)))
}

/// The counters of one stream.
#[derive(Debug)]
pub(crate) struct StreamMetrics {
    _name: HeldName,
    _title: Option<HeldTitle>,
    labels: Labels,
    connected: Gauge,
    pub(crate) consumers_active: Gauge,
    pub(crate) accepted: Counter,
    pub(crate) rejected: Counter,
    items_sent: Counter,
    bytes_sent: Counter,
    pub(crate) items_dropped: Counter,
    pub(crate) items_unconfirmed: Gauge,
    pub(crate) items_repeated: Counter,
    pub(crate) items_dead_lettered: Counter,
    pub(crate) items_recalled: Counter,
    pub(crate) items_timed_out: Counter,
    items_received: Counter,
    bytes_received: Counter,
    datums: Counter,
    bytes: Counter,
}

impl StreamMetrics {
    pub(crate) fn connected(&self, before: usize, now: usize) {
        self.connected.increment(now as f64 - before as f64);
    }

    /// The series appears with the first loss, so a healthy node does not export it.
    pub(crate) fn missed(&self, items: u64) {
        counter!("mosaik.streams.producer.items.missed", &self.labels).increment(items);
    }

    pub(crate) fn sent(&self, items: u64, bytes: u64) {
        self.items_sent.increment(items);
        self.bytes_sent.increment(bytes);
        self.datums.increment(items);
        self.bytes.increment(bytes);
    }

    /// Counts items when the application receives them, rather than when they arrive at the node.
    pub(crate) fn taken(&self, items: u64, bytes: u64) {
        self.items_received.increment(items);
        self.bytes_received.increment(bytes);
        self.datums.increment(items);
        self.bytes.increment(bytes);
    }
}
