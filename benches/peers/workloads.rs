//! The workloads, and the systems and links that each can run on.

pub(crate) mod cluster;
mod contention;
mod groups;
mod messaging;
mod pipeline;
mod storage;

use std::fmt;

use anyhow::Result;

use self::cluster::{Load, member};
#[cfg(feature = "nats")]
use crate::systems::nats::{
    Nats,
    jetstream::{
        JetStream,
        pipeline::{JetStreamMatcher, JetStreamTraders},
    },
};
#[cfg(feature = "peers")]
use crate::systems::{
    etcd::{Etcd, member::EtcdMember},
    iroh::Iroh,
    quinn::Quinn,
    tonic::Tonic,
    zenoh::Zenoh,
};
use crate::{
    end::End,
    link::Link,
    system::System,
    systems::{
        Messaging, Store,
        mosaik::{
            Mosaik, MosaikMap,
            member::MosaikMember,
            pipeline::{MosaikMatcher, MosaikTraders},
        },
    },
};

/// The load that one measurement applies. Each process has tokio's default number of workers.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Workload {
    /// One publisher sends items of `size` bytes as fast as it can. Measures the items per second
    /// at each subscriber. The subscribers share a process, but not a node or connection.
    PubSub { size: usize, subscribers: usize },
    /// Latency of an item that the server publishes back, idle and beside a bulk stream.
    RoundTrip,
    /// Latency of a call, idle and beside a bulk stream, and the rate of 64 concurrent callers.
    Calls,
    /// The rate of eight concurrent callers whose requests and responses have 256 KiB.
    LargeCalls,
    /// Durable writes per second across a link with delay. The leader is on the client's host and
    /// both followers are on the server's, so every commit crosses the link.
    Commits,
    /// The time that a new reader needs to fetch 20,000 values of 1 KiB.
    CatchUp,
    /// Eight streams saturate one connection. Measures each one's share and counts disconnects.
    Fairness,
    /// Counts the elections in a group whose leader also saturates the link with eight streams.
    Leader,
    /// A stream and a TCP CUBIC flow compete for the link. Measures the share of each.
    Cubic,
    /// Peak memory when the consumers of 100 streams stop reading. They run on `nodes` nodes.
    Stalled { nodes: usize },
    /// Commits per second of a three-member Raft group in one process, with commands of 16 bytes.
    Groups { fsync: bool },
    /// Rates and latencies of durable work on three hosts.
    Cluster(Load),
    /// The rate and latency of orders through three durable matchers.
    Pipeline,
}

impl Workload {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let to_one = [32, 1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20];
        let to_four = [32, 1 << 10, 64 << 10];
        to_one
            .map(|size| Self::PubSub { size, subscribers: 1 })
            .into_iter()
            .chain(to_four.map(|size| Self::PubSub { size, subscribers: 4 }))
            .chain([
                Self::RoundTrip,
                Self::Calls,
                Self::LargeCalls,
                Self::Commits,
                Self::CatchUp,
                Self::Fairness,
                Self::Leader,
                Self::Cubic,
                Self::Stalled { nodes: 1 },
                Self::Stalled { nodes: contention::STALLED },
                Self::Groups { fsync: false },
                Self::Groups { fsync: true },
            ])
            .chain(Load::ALL.map(Self::Cluster))
            .chain([Self::Pipeline])
    }

    /// Returns the names of this workload's rows: one for each phase, or else its own.
    pub(crate) fn rows(self) -> Vec<String> {
        match self {
            Self::Cluster(load) if !load.phases().is_empty() => {
                load.phases().iter().map(|phase| format!("{load}/{phase}")).collect()
            }
            _ => vec![self.to_string()],
        }
    }

    pub(crate) fn is_open_loop(self) -> bool {
        matches!(self, Self::Cluster(load) if !load.phases().is_empty())
    }

    pub(crate) fn runs_on(self, link: Link) -> bool {
        match self {
            Self::Groups { .. } => link == Link::SameHost,
            Self::Cluster(_) | Self::Pipeline => link == Link::Lan,
            Self::Cubic => link.shape().is_some(),
            _ => true,
        }
    }

    pub(crate) fn supports(self, system: System) -> bool {
        if let Self::Cluster(load) = self {
            return match system {
                System::Mosaik => true,
                #[cfg(feature = "nats")]
                System::Nats => load.uses_queue(),
                #[cfg(feature = "peers")]
                System::Etcd => !load.uses_queue(),
                _ => false,
            };
        }
        let messages =
            matches!(self, Self::PubSub { .. } | Self::RoundTrip | Self::Calls | Self::LargeCalls);
        match system {
            System::Mosaik => true,
            System::MosaikUdp | System::MosaikOnePort => messages,
            // In `cubic`, zenoh shows how the kernel's default TCP shares the link.
            #[cfg(feature = "peers")]
            System::Zenoh => messages || self == Self::Cubic,
            // With TLS, the round trips of zenoh 1.10 never finish, and its calls often fail.
            #[cfg(feature = "peers")]
            System::ZenohTls => matches!(self, Self::PubSub { .. }),
            #[cfg(feature = "peers")]
            System::ZenohQuic | System::Quinn | System::Iroh => messages,
            #[cfg(feature = "nats")]
            System::Nats => messages || self == Self::Pipeline,
            #[cfg(feature = "nats")]
            System::NatsTls => messages,
            #[cfg(feature = "peers")]
            System::Tonic => matches!(self, Self::Calls | Self::LargeCalls),
            #[cfg(feature = "peers")]
            System::Etcd | System::EtcdTls => matches!(self, Self::Commits | Self::CatchUp),
            #[cfg(feature = "peers")]
            System::Openraft => matches!(self, Self::Groups { .. }),
        }
    }

    /// Runs one end of the workload. Returns only if it fails.
    pub(crate) async fn run(self, end: &End) -> Result<()> {
        match (self, end.system) {
            (Self::Fairness, _) => contention::fairness(end).await,
            (Self::Leader, _) => contention::leader(end).await,
            (Self::Stalled { nodes }, _) => contention::stalled(end, nodes).await,
            (Self::Groups { fsync }, _) => groups::run(end, fsync).await,
            (Self::Cluster(load), System::Mosaik) => member::run::<MosaikMember>(end, load).await,
            #[cfg(feature = "nats")]
            (Self::Cluster(load), System::Nats) => member::run::<JetStream>(end, load).await,
            #[cfg(feature = "peers")]
            (Self::Cluster(load), _) => member::run::<EtcdMember>(end, load).await,
            (Self::Pipeline, System::Mosaik) => {
                pipeline::run::<MosaikMatcher, MosaikTraders>(end).await
            }
            #[cfg(feature = "nats")]
            (Self::Pipeline, System::Nats) => {
                pipeline::run::<JetStreamMatcher, JetStreamTraders>(end).await
            }
            (Self::Commits | Self::CatchUp, System::Mosaik) => self.store::<MosaikMap>(end).await,
            (_, System::Mosaik | System::MosaikUdp | System::MosaikOnePort) => {
                self.message::<Mosaik>(end).await
            }
            #[cfg(feature = "nats")]
            (_, System::Nats | System::NatsTls) => self.message::<Nats>(end).await,
            #[cfg(feature = "peers")]
            (_, system) => match system {
                System::Zenoh | System::ZenohTls | System::ZenohQuic => {
                    self.message::<Zenoh>(end).await
                }
                System::Quinn => self.message::<Quinn>(end).await,
                System::Iroh => self.message::<Iroh>(end).await,
                System::Tonic => self.message::<Tonic>(end).await,
                _ => self.store::<Etcd>(end).await,
            },
        }
    }

    async fn message<S: Messaging>(self, end: &End) -> Result<()> {
        match self {
            Self::PubSub { size, subscribers } => {
                messaging::pubsub::<S>(end, size, subscribers).await
            }
            Self::RoundTrip => messaging::round_trip::<S>(end).await,
            Self::Calls => messaging::calls::<S>(end).await,
            Self::LargeCalls => messaging::large_calls::<S>(end).await,
            _ => messaging::beside_cubic::<S>(end).await,
        }
    }

    async fn store<S: Store>(self, end: &End) -> Result<()> {
        match self {
            Self::Commits => storage::commits::<S>(end).await,
            _ => storage::catch_up::<S>(end).await,
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cluster(load) => return load.fmt(f),
            Self::PubSub { size, subscribers } => {
                return write!(f, "pubsub/{}/1:{subscribers}", size_name(*size));
            }
            Self::RoundTrip => "roundtrip",
            Self::Calls => "calls",
            Self::LargeCalls => "echo/256KiB",
            Self::Pipeline => "pipeline",
            Self::Commits => "commits",
            Self::CatchUp => "catch-up",
            Self::Fairness => "fairness",
            Self::Leader => "leader",
            Self::Cubic => "cubic",
            Self::Stalled { nodes: 1 } => "stalled/streams",
            Self::Stalled { .. } => "stalled/nodes",
            Self::Groups { fsync: false } => "groups/memory",
            Self::Groups { fsync: true } => "groups/fsync",
        })
    }
}

/// Returns a size in bytes as it appears in the name of a workload.
fn size_name(size: usize) -> String {
    if size < 1024 { format!("{size}B") } else { format!("{}KiB", size >> 10) }
}
