//! The rows of the tables and of the chart, and their labels.

/// mosaik with all ports open, as the records name it.
pub(crate) const MOSAIK: &str = "mosaik";

/// Another system: its name in the records, and for readers. The first word names the product.
pub(crate) type Peer = (&'static str, &'static str);

/// The systems that use TCP.
pub(crate) const PEERS: [Peer; 4] =
    [("zenoh", "zenoh"), ("zenoh-tls", "zenoh TLS"), ("nats", "NATS"), ("etcd", "etcd")];
const QUIC_PEERS: [Peer; 2] = [("zenoh-quic", "zenoh QUIC"), ("quinn", "quinn")];

/// Returns all other systems. Whatever its setup, mosaik is behind if any of them is better.
pub(crate) fn all_peers() -> impl Iterator<Item = Peer> {
    PEERS.into_iter().chain(QUIC_PEERS)
}

/// The tables with a column for each system. The chart shows all their lines.
pub(crate) const SECTIONS: [Section; 5] = [MESSAGING, ONE_PORT, MESSAGING_UDP, DURABLE, PIPELINE];

/// A table in which each line compares mosaik with the same systems.
#[derive(Clone, Copy)]
pub(crate) struct Section {
    /// The heading in the page and in the chart.
    pub(crate) title: &'static str,
    /// The anchor of that heading, and the name of the table's markers.
    pub(crate) anchor: &'static str,
    /// The conditions, which the chart states below the heading.
    pub(crate) setup: &'static str,
    pub(crate) ours: &'static str,
    /// The columns of the table.
    pub(crate) peers: &'static [Peer],
    pub(crate) lines: &'static [Line],
}

pub(crate) const MESSAGING: Section = Section {
    title: "Messaging",
    anchor: "messaging",
    setup: "All UDP and TCP ports are open. Of the others, only those with TLS or QUIC, and quinn, encrypt.",
    ours: MOSAIK,
    peers: &PEERS,
    lines: &MESSAGES,
};
pub(crate) const MESSAGING_UDP: Section = Section {
    title: "UDP only",
    anchor: "udp-only",
    setup: "mosaik's TCP is off, so its bulk data uses QUIC. The others keep their transports.",
    ours: "mosaik-udp",
    peers: &QUIC_PEERS,
    lines: &MESSAGES,
};
pub(crate) const ONE_PORT: Section = Section {
    title: "One open port",
    anchor: "one-open-port",
    setup: "mosaik's firewalls admit one port, for UDP and TCP, as the checklist recommends.",
    ours: "mosaik-one-port",
    peers: &[(MOSAIK, "with all ports open")],
    lines: &MESSAGES,
};
pub(crate) const DURABLE: Section = Section {
    title: "Durable writes",
    anchor: "durable-writes",
    setup: "Three members on one disk. Callers run inside a mosaik member, but are clients of the others. NATS does not sync.",
    ours: MOSAIK,
    peers: &PEERS,
    lines: &WRITES,
};
const PIPELINE: Section = Section {
    title: "Pipeline",
    anchor: "pipeline",
    setup: "Orders pass three replicated matchers. Only mosaik syncs, encrypts and commits in batches.",
    ours: MOSAIK,
    peers: &PEERS,
    lines: &ORDERS,
};

/// One figure of a row, in which mosaik is compared with other systems.
#[derive(Clone, Copy)]
pub(crate) struct Line {
    pub(crate) label: &'static str,
    pub(crate) row: &'static str,
    /// The name within the row. Empty for its main figure.
    pub(crate) figure: &'static str,
    pub(crate) more_is_better: bool,
}

impl Line {
    const fn rate(label: &'static str, row: &'static str, figure: &'static str) -> Self {
        Self { label, row, figure, more_is_better: true }
    }

    const fn time(label: &'static str, row: &'static str, figure: &'static str) -> Self {
        Self { label, row, figure, more_is_better: false }
    }
}

const MESSAGES: [Line; 9] = [
    Line::rate("items/s of 32 B", "lan/pubsub/32B/1:1", ""),
    Line::rate("items/s of 1 KiB", "lan/pubsub/1KiB/1:1", ""),
    Line::rate("items/s of 64 KiB", "lan/pubsub/64KiB/1:1", ""),
    Line::rate("items/s of 64 KiB, to each of four", "lan/pubsub/64KiB/1:4", ""),
    Line::time("round trip, µs", "lan/roundtrip", "p50"),
    Line::time("round trip beside bulk, µs", "lan/roundtrip", "beside-bulk/p50"),
    Line::rate("calls/s of 256 KiB", "lan/echo/256KiB", "8"),
    Line::rate("items/s of 1 KiB at 80 ms", "80/0/1000/pubsub/1KiB/1:1", ""),
    Line::rate("items/s of 1 KiB at 80 ms, 1 % loss", "80/1/1000/pubsub/1KiB/1:1", ""),
];

const WRITES: [Line; 6] = [
    Line::rate("puts/s of 256 B, 1 caller", "lan/durable/put/256B/1", ""),
    Line::rate("puts/s of 256 B, 64 callers", "lan/durable/put/256B/64", ""),
    Line::rate("puts/s of 64 KiB, 16 callers", "lan/durable/put/64KiB/16", ""),
    Line::rate("swaps/s of one key, 64 callers", "lan/durable/cas/64", ""),
    Line::rate("jobs/s, 1 caller", "lan/durable/jobs/1", ""),
    Line::rate("jobs/s, 64 callers", "lan/durable/jobs/64", ""),
];

const ORDERS: [Line; 5] = [
    Line::rate("orders/s", "lan/pipeline", ""),
    Line::time("p50 at 2,000 orders/s, ms", "lan/pipeline", "p50"),
    Line::time("p99 at 2,000 orders/s, ms", "lan/pipeline", "p99"),
    Line::time("p99.9 at 2,000 orders/s, ms", "lan/pipeline", "p99.9"),
    Line::time("max at 2,000 orders/s, ms", "lan/pipeline", "max"),
];

/// The open loops: their name, their values, and the size of their content by default.
pub(crate) const OPEN_LOOPS: [(&str, &str, &str); 3] = [
    ("lan/tail/8KiB", "8 KiB", " in 200 MB"),
    ("lan/tail/256B", "256 B", " in a million keys"),
    ("lan/tail/jobs", "jobs", ""),
];
pub(crate) const PHASES: [&str; 4] = ["steady", "backup", "compact", "join"];
