//! Command-line options, and the links and workloads that run by default.

use std::time::Duration;

use clap::{Parser, ValueEnum as _};
use mosaik::{network::CongestionControl, proto::limits::MEMORY_BUDGET};

use crate::{
    link::Link,
    system::System,
    workloads::{
        Workload,
        cluster::{Load, Phase},
    },
};

/// The default links, each with filters that select its workloads.
const PLAN: [(&str, &[&str]); 8] = [
    ("lan", &["pubsub", "roundtrip", "calls", "echo", "catch-up", "durable", "tail", "pipeline"]),
    ("20/0/1000", &["1KiB/1:1", "commits"]),
    ("80/0/1000", &["1KiB/1:1", "32B/1:1", "catch-up", "stalled"]),
    ("80/0.1/1000", &["1KiB/1:1"]),
    ("40/1/100", &["1KiB/1:1"]),
    ("20/0/100", &["roundtrip", "calls", "cubic"]),
    ("20/0/20", &["fairness", "leader"]),
    ("same-host", &["1:1", "roundtrip", "groups"]),
];

/// The links and workloads of `--headline`, whose rows are laid out in `benches/results`.
const HEADLINE: [(&str, &[&str]); 3] = [
    ("lan", &["32B/1:1", "/1KiB/1:1", "/64KiB/1:", "roundtrip", "echo", "durable", "tail", "pipeline"]),
    ("80/0/1000", &["1KiB/1:1"]),
    ("80/1/1000", &["1KiB/1:1"]),
];
const HEADLINE_SYSTEMS: [&str; 4] = ["mosaik", "zenoh", "nats", "etcd"];
/// The systems that `--headline` adds on the LAN, where encryption and transport limit the rate.
const HEADLINE_LAN_SYSTEMS: [&str; 5] =
    ["mosaik-udp", "mosaik-one-port", "zenoh-tls", "zenoh-quic", "quinn"];

/// Benchmarks of mosaik and other systems between hosts.
#[derive(Clone, Parser)]
pub(crate) struct Options {
    /// Run only workloads whose name contains one of these words: pubsub/{32B,1KiB,64KiB}/1:{1,4},
    /// pubsub/{4KiB,16KiB,256KiB,1024KiB}/1:1,
    /// roundtrip, calls, echo, commits, catch-up, fairness, leader, cubic, stalled/{streams,nodes},
    /// groups/{memory,fsync}, durable/put/{256B/1,256B/64,64KiB/16}, durable/cas/64,
    /// durable/jobs/{1,64}, tail/{8KiB,256B,jobs}/{steady,backup,compact,join}, pipeline
    pub(crate) workloads: Vec<String>,
    /// Measure the headline rows, store them, and rewrite their tables and chart in `docs`. With
    /// filters, the other rows keep their figures
    #[arg(long, conflicts_with_all = ["congestion", "udp_only", "memory_budget", "warm_up"])]
    pub(crate) headline: bool,
    /// Links to use: `lan`, `same-host`, or RTT_MS/LOSS_PERCENT/MBIT such as 80/0.1/1000
    #[arg(long, value_delimiter = ',')]
    pub(crate) link: Vec<Link>,
    /// Systems to measure [default: all]
    #[arg(long, value_delimiter = ',')]
    system: Vec<System>,
    /// Runs of each workload; the median is reported [default: 3; 1 for tail and on links with
    /// delay; 5 with --headline]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    /// Length of each measurement [default: 0.5, or 1 with --headline; 2 on links with delay; 10
    /// for fairness, cubic and stalled; 30 for leader; 3 for durable; 5 for each phase of
    /// pipeline; 40 for tail, and 80 for tail/8KiB]. The steady phase of tail continues until it
    /// spans a snapshot
    #[arg(long, value_parser = seconds)]
    seconds: Option<Duration>,
    /// Seconds of load before each measurement [default: 0.2, or 25 round trips and at least 1 on
    /// links with delay; 1 for durable, tail and pipeline]
    #[arg(long, value_parser = seconds)]
    warm_up: Option<Duration>,
    /// Size of the map in tail/8KiB and tail/256B, in MB [default: 200; 256, a million keys]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) megabytes: Option<u32>,
    /// In tail, print each pause of 50 ms or more, beside those of a thread that sleeps
    /// and one that flushes a block to the same disk
    #[arg(long)]
    pub(crate) probe: bool,
    /// Congestion controller of mosaik: adaptive, cubic or bbr [default: the library's default]
    #[arg(long, value_parser = congestion_control)]
    congestion: Option<CongestionControl>,
    /// Keep the bulk data of mosaik on UDP in all workloads. The system `mosaik-udp` does so in
    /// those of messaging
    #[arg(long)]
    pub(crate) udp_only: bool,
    /// Memory budget of each mosaik node, in MiB
    #[arg(long, default_value_t = (MEMORY_BUDGET >> 20) as u32)]
    pub(crate) memory_budget: u32,
    /// Passed by cargo
    #[arg(long, hide = true)]
    bench: bool,
    /// Runs one end of a measurement: ROLE LINK WORKLOAD SYSTEM ADDRESS
    #[arg(long, hide = true, num_args = 5)]
    pub(crate) agent: Vec<String>,
}

impl Options {
    /// Returns the links to run, each with its cases.
    pub(crate) fn plan(&self) -> Vec<(Link, Vec<Case>)> {
        let table = if self.headline { &HEADLINE[..] } else { &PLAN };
        let defaults = table.iter().map(|(link, names)| (link.parse().expect("valid"), *names));
        let links = match &self.link[..] {
            [] => defaults.clone().map(|(link, _)| link).collect(),
            links => links.to_vec(),
        };
        let select = |link: Link| {
            let planned = defaults.clone().find(|(other, _)| *other == link);
            let fallback: &[&str] = if self.headline { &[] } else { &["1KiB/1:1"] };
            (link, self.cases(link, planned.map_or(fallback, |(_, names)| names)))
        };
        links.into_iter().map(select).filter(|(_, cases)| !cases.is_empty()).collect()
    }

    /// Returns the selected cases of a link, on which the workloads `planned` run by default.
    fn cases(&self, link: Link, planned: &[&str]) -> Vec<Case> {
        // A named workload runs on a named link, even if it does not by default.
        let is_explicit = !self.headline && !self.workloads.is_empty() && !self.link.is_empty();
        let mut cases = Vec::new();
        for workload in Workload::all().filter(|workload| workload.runs_on(link)) {
            let name = workload.to_string();
            let is_planned = is_explicit || planned.iter().any(|word| name.contains(word));
            if is_planned && workload.rows().iter().any(|row| self.selects(row)) {
                cases.push(Case { link, workload });
            }
        }
        cases
    }

    /// Returns the selected phases of a workload.
    pub(crate) fn phases(&self, load: Load) -> Vec<Phase> {
        let selected = |phase: &Phase| self.selects(&format!("{load}/{phase}"));
        load.phases().iter().copied().filter(selected).collect()
    }

    /// True if the name filters select a row, or there are none.
    pub(crate) fn selects(&self, row: &str) -> bool {
        let name = format!("peers/{row}");
        self.workloads.is_empty() || self.workloads.iter().any(|word| name.contains(word))
    }

    /// Returns the selected systems, with mosaik first.
    pub(crate) fn systems(&self) -> Vec<System> {
        let selected = |system: &System| self.system.is_empty() || self.system.contains(system);
        System::value_variants().iter().copied().filter(selected).collect()
    }

    /// True if a case runs on a selected system.
    pub(crate) fn measures(&self, case: Case, system: System) -> bool {
        if system == System::MosaikOnePort && case.link != Link::Lan {
            return false;
        }
        let name = system.to_string();
        let is_shown = HEADLINE_SYSTEMS.contains(&&*name)
            || case.link == Link::Lan && HEADLINE_LAN_SYSTEMS.contains(&&*name);
        case.workload.supports(system) && (is_shown || !self.headline)
    }

    /// Returns the congestion controller that mosaik uses.
    pub(crate) fn congestion_control(&self) -> CongestionControl {
        self.congestion.unwrap_or_default()
    }

    pub(crate) fn rounds(&self, link: Link, workload: Workload) -> usize {
        match self.rounds {
            Some(rounds) => rounds.into(),
            None if self.headline => 5,
            None if workload.is_open_loop() || link.shape().is_some() => 1,
            None => 3,
        }
    }

    pub(crate) fn time(&self, link: Link, workload: Workload) -> Duration {
        self.seconds.unwrap_or(Duration::from_millis(match workload {
            // With the default content, this spans two snapshots.
            Workload::Cluster(load)
                if load.has_content() && !load.needs_fast_forward(self.megabytes) =>
            {
                80_000
            }
            Workload::Cluster(load) if load.phases().is_empty() => 3_000,
            Workload::Cluster(_) => 40_000,
            Workload::Pipeline => 5_000,
            Workload::Leader => 30_000,
            Workload::Fairness | Workload::Cubic | Workload::Stalled { .. } => 10_000,
            _ if link.shape().is_some() => 2_000,
            _ if self.headline => 1_000,
            _ => 500,
        }))
    }

    pub(crate) fn warm_up(&self, link: Link, workload: Workload) -> Duration {
        self.warm_up.unwrap_or(match link.shape() {
            Some(shape) => (shape.rtt * 25).max(Duration::from_secs(1)),
            None if matches!(workload, Workload::Cluster(_) | Workload::Pipeline) => {
                Duration::from_secs(1)
            }
            None => Duration::from_millis(200),
        })
    }

    /// Returns the time after which a measurement counts as hung.
    pub(crate) fn timeout(&self, link: Link, workload: Workload) -> Duration {
        // Content is loaded and copied at more than 1 MB/s.
        let megabytes = match workload {
            Workload::Cluster(load) => load.megabytes(self.megabytes),
            _ => 0,
        };
        let measuring = self.time(link, workload) + self.warm_up(link, workload);
        measuring * 3 + Duration::from_secs(60 + u64::from(megabytes))
    }
}

/// A workload on a link.
#[derive(Clone, Copy)]
pub(crate) struct Case {
    pub(crate) link: Link,
    pub(crate) workload: Workload,
}

fn congestion_control(name: &str) -> anyhow::Result<CongestionControl> {
    match name {
        "adaptive" => Ok(CongestionControl::Adaptive),
        "cubic" => Ok(CongestionControl::Cubic),
        "bbr" => Ok(CongestionControl::Bbr),
        _ => anyhow::bail!("expected adaptive, cubic or bbr"),
    }
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}
