//! The rows of the tables and of the chart, and their labels.

/// mosaik, and mosaik with its bulk data on UDP, as the records name them.
pub(crate) const MOSAIK: &str = "mosaik";
const UDP_ONLY: &str = "mosaik-udp";

/// The other systems: their names in the records, and for readers.
pub(crate) const PEERS: [(&str, &str); 3] =
    [("zenoh", "zenoh"), ("nats", "NATS"), ("etcd", "etcd")];

/// One figure of a row, in which mosaik is compared with other systems.
#[derive(Clone, Copy)]
pub(crate) struct Line {
    pub(crate) label: &'static str,
    pub(crate) row: &'static str,
    /// The name within the row. Empty for its main figure.
    pub(crate) figure: &'static str,
    pub(crate) ours: &'static str,
    pub(crate) more_is_better: bool,
    /// True if the chart always shows this line.
    pub(crate) charted: bool,
}

impl Line {
    const fn rate(label: &'static str, row: &'static str, figure: &'static str) -> Self {
        Self { label, row, figure, ours: MOSAIK, more_is_better: true, charted: false }
    }

    const fn time(label: &'static str, row: &'static str, figure: &'static str) -> Self {
        Self { more_is_better: false, ..Self::rate(label, row, figure) }
    }

    const fn udp_only(self) -> Self {
        Self { ours: UDP_ONLY, ..self }
    }

    const fn charted(self) -> Self {
        Self { charted: true, ..self }
    }
}

pub(crate) const MESSAGING: [Line; 11] = [
    Line::rate("items of 32 B per second", "lan/pubsub/32B/1:1", ""),
    Line::rate("items of 1 KiB per second", "lan/pubsub/1KiB/1:1", "").charted(),
    Line::rate("items of 64 KiB per second", "lan/pubsub/64KiB/1:1", ""),
    Line::rate("items of 64 KiB per second, UDP only", "lan/pubsub/64KiB/1:1", "").udp_only(),
    Line::rate("items of 64 KiB per second, to each of four", "lan/pubsub/64KiB/1:4", ""),
    Line::time("round trip, µs", "lan/roundtrip", "p50").charted(),
    Line::time("round trip beside bulk, µs", "lan/roundtrip", "beside-bulk/p50"),
    Line::rate("calls of 256 KiB per second", "lan/echo/256KiB", "8"),
    Line::rate("calls of 256 KiB per second, UDP only", "lan/echo/256KiB", "8").udp_only(),
    Line::rate("items of 1 KiB per second at 80 ms", "80/0/1000/pubsub/1KiB/1:1", "").charted(),
    Line::rate("items of 1 KiB per second at 80 ms, 1 % loss", "80/1/1000/pubsub/1KiB/1:1", ""),
];

pub(crate) const DURABLE: [Line; 6] = [
    Line::rate("puts of 256 B per second, 1 caller", "lan/durable/put/256B/1", ""),
    Line::rate("puts of 256 B per second, 64 callers", "lan/durable/put/256B/64", "").charted(),
    Line::rate("puts of 64 KiB per second, 16 callers", "lan/durable/put/64KiB/16", ""),
    Line::rate("swaps of one key per second, 64 callers", "lan/durable/cas/64", ""),
    Line::rate("jobs per second, 1 caller", "lan/durable/jobs/1", ""),
    Line::rate("jobs per second, 64 callers", "lan/durable/jobs/64", "").charted(),
];

/// The figures of the open loops that the chart may show. Their table has all of them.
pub(crate) const TAIL: [Line; 8] = [
    Line::time("p99 of steady writes to 200 MB, ms", "lan/tail/8KiB/steady", "p99").charted(),
    Line::time("p99.9 of steady writes to 200 MB, ms", "lan/tail/8KiB/steady", "p99.9").charted(),
    Line::time("p99 of steady writes to 2 GB, ms", "lan/tail/8KiB/steady@2000", "p99"),
    Line::time("p99.9 of steady writes to 2 GB, ms", "lan/tail/8KiB/steady@2000", "p99.9"),
    Line::time("p99 of steady writes to a million keys, ms", "lan/tail/256B/steady", "p99"),
    Line::time("p99.9 of steady writes to a million keys, ms", "lan/tail/256B/steady", "p99.9"),
    Line::time("p99 of 1,000 jobs a second, ms", "lan/tail/jobs/steady", "p99"),
    Line::time("p99.9 of 1,000 jobs a second, ms", "lan/tail/jobs/steady", "p99.9"),
];

/// The open loops: their name, their values, and the size of their content by default.
pub(crate) const OPEN_LOOPS: [(&str, &str, &str); 3] = [
    ("lan/tail/8KiB", "8 KiB", " in 200 MB"),
    ("lan/tail/256B", "256 B", " in a million keys"),
    ("lan/tail/jobs", "jobs", ""),
];
pub(crate) const PHASES: [&str; 4] = ["steady", "backup", "compact", "join"];
