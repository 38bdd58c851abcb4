//! The meaning of every metric. Exporters show it as help, and `docs/metrics.md` is made from that.

use metrics::{describe_counter, describe_gauge, describe_histogram};

/// Tells the process's recorder what the metrics mean.
pub(super) fn describe() {
    COUNTERS.iter().for_each(|(name, help)| describe_counter!(*name, *help));
    GAUGES.iter().for_each(|(name, help)| describe_gauge!(*name, *help));
    HISTOGRAMS.iter().for_each(|(name, help)| describe_histogram!(*name, *help));
}

/// The meaning of one metric.
#[cfg(feature = "prometheus")]
pub(crate) fn of(metric: &str) -> Option<&'static str> {
    let mut all = [COUNTERS, GAUGES, HISTOGRAMS].into_iter().flatten();
    all.find(|(name, _)| *name == metric).map(|(_, help)| *help)
}

const COUNTERS: &[(&str, &str)] = &[
    ("mosaik.discovery.catalog.syncs", "Exchanges of catalogs with a peer."),
    ("mosaik.discovery.entries.refused", "Entries of peers that were not taken into the catalog."),
    ("mosaik.discovery.peers.departed", "Peers that left the catalog."),
    ("mosaik.discovery.peers.discovered", "Peers that entered the catalog."),
    ("mosaik.discovery.peers.updated", "Entries that were replaced by a later version."),
    ("mosaik.functions.calls", "Calls that were made."),
    ("mosaik.functions.calls.failed", "Calls that ended with an error."),
    ("mosaik.functions.handler.failed", "Calls that ended here without an answer."),
    ("mosaik.functions.handler.served", "Calls answered here, be it with an error."),
    ("mosaik.groups.bonds.bytes.received", "Bytes from other members."),
    ("mosaik.groups.bonds.bytes.sent", "Bytes to other members."),
    ("mosaik.groups.bonds.messages.received", "Frames from other members."),
    ("mosaik.groups.bonds.messages.sent", "Frames to other members."),
    ("mosaik.groups.bonds.refused", "Bonds that were refused."),
    ("mosaik.groups.commands.rejected", "Commands of this node that are not in force."),
    ("mosaik.groups.commands.unknown", "Commands of this node with an unknown outcome."),
    ("mosaik.groups.raft.elections", "Elections that this member began."),
    ("mosaik.groups.raft.leader.changes", "Changes of the leader that this member saw."),
    ("mosaik.groups.snapshots.fetched", "Snapshots fetched from other members."),
    ("mosaik.groups.violations", "Breaches of the protocol of groups by peers."),
    ("mosaik.links.channels.refused", "Channels of peers that were refused."),
    ("mosaik.links.dials", "Dials that were begun."),
    ("mosaik.links.refused", "Links that were refused."),
    ("mosaik.links.violations", "Breaches of the protocol of links by peers."),
    ("mosaik.network.connections.opened", "Links that were opened."),
    ("mosaik.network.egress.bytes", "Bytes written to channels, without those of QUIC."),
    ("mosaik.network.ingress.bytes", "Bytes read from channels, without those of QUIC."),
    ("mosaik.predicates.panicked", "Panics of predicates, validators, sinks and functions."),
    ("mosaik.relay.bytes", "Bytes relayed for other members."),
    ("mosaik.relay.dropped", "Packets of other members that the relay dropped."),
    ("mosaik.rounds.lost", "Rounds of hole punching without a link."),
    ("mosaik.rounds.won", "Rounds of hole punching that made a link."),
    ("mosaik.streams.bytes.total", "Bytes of items, sent and received."),
    ("mosaik.streams.connections.accepted", "Subscriptions accepted, over all streams."),
    ("mosaik.streams.connections.rejected", "Subscriptions refused, over all streams."),
    ("mosaik.streams.consumer.bytes.received", "Bytes of items that the application took."),
    ("mosaik.streams.consumer.items.recalled", "Prefetched jobs that a worker returned unstarted."),
    ("mosaik.streams.consumer.items.received", "Items that the application took."),
    ("mosaik.streams.consumer.items.timed_out", "Jobs that missed their ack deadline."),
    ("mosaik.streams.datums.total", "Items, sent and received."),
    ("mosaik.streams.producer.bytes.sent", "Bytes of items sent, once for each consumer."),
    ("mosaik.streams.producer.consumers.accepted", "Subscriptions that were accepted."),
    ("mosaik.streams.producer.consumers.rejected", "Subscriptions that were refused."),
    ("mosaik.streams.producer.items.dead_lettered", "Jobs given up as dead letters."),
    ("mosaik.streams.producer.items.dropped", "Items that a slow consumer did not get."),
    ("mosaik.streams.producer.items.repeated", "Items handed to a worker again."),
    ("mosaik.streams.producer.items.sent", "Items sent, once for each consumer."),
    ("mosaik.streams.violations", "Breaches of the protocol of streams by peers."),
    ("mosaik.tickets.cut", "Links and channels closed because of a ticket."),
    ("mosaik.tickets.refused", "Tickets that a validator refused."),
    ("mosaik.tickets.valid", "Tickets that a validator accepted."),
];

const GAUGES: &[(&str, &str)] = &[
    ("mosaik.discovery.catalog.size", "Peers in the catalog."),
    ("mosaik.discovery.gossip.neighbors", "Peers with an admitted link."),
    ("mosaik.functions.calls.active", "Calls that wait for their answer."),
    ("mosaik.functions.handler.active", "Calls that run here."),
    ("mosaik.groups.active", "Groups that the node is in."),
    ("mosaik.groups.bonds.active", "Other members in reach."),
    ("mosaik.groups.raft.committed", "Place of the last command applied here."),
    ("mosaik.groups.raft.committee.non_voters", "Learners, when this node last led."),
    ("mosaik.groups.raft.committee.size", "Members, when this node last led."),
    ("mosaik.groups.raft.committee.voters", "Voters, when this node last led."),
    ("mosaik.links.direct", "Links made by a plain dial."),
    ("mosaik.links.punched", "Links made by hole punching."),
    ("mosaik.links.relayed", "Links that run through a relay."),
    ("mosaik.streams.consumer.producers", "Producers that consumers here receive from."),
    ("mosaik.streams.consumers.active", "Consumers that are open here."),
    ("mosaik.streams.producer.consumers", "Consumers that the producer here serves."),
    ("mosaik.streams.producer.items.unconfirmed", "Items that workers have not confirmed."),
    ("mosaik.streams.producers.active", "Producers that are open here."),
];

const HISTOGRAMS: &[(&str, &str)] = &[
    ("mosaik.functions.call.seconds", "Time from a call to its end, at the caller."),
    ("mosaik.groups.batch.commands", "Commands of this node that travelled together."),
    ("mosaik.groups.commit.seconds", "Time from a batch of commands to its outcome here."),
];
