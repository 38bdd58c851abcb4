//! Level 2 of the simulator: runs the real event loop, I/O tasks and handles in virtual time.
//!
//! # How it works
//!
//! A [`World`] is a single-threaded executor that uses the seed to choose which ready task to poll.
//! When no task is ready, time advances to the next packet, timer or fault. [`SimRuntime`] and
//! [`SimTransport`] replace the async runtime and QUIC, so `mosaik-driver` and everything built on
//! it run unmodified. The network, clocks, faults and checkers are those of level 1 ([`net`],
//! [`Clock`], [`Fault`], [`checkers`](crate::checkers)), except that each direction of a channel
//! closes separately and flow-control credit is returned when bytes are read.
//!
//! [`World::spawn_node`] adds a host and its program, an `async` function of a [`Host`] that runs
//! again after every restart. When the program returns or the host crashes, all of its tasks are
//! dropped.
//!
//! Nodes get their clocks, entropy and address sources from the simulation. A run depends only on
//! the commit, the seed and the program, provided that the program avoids `std::time`, threads and
//! unordered maps.
//!
//! Every step checks that peer entries are authentic and their versions never decrease, that queues
//! are bounded, and that no driver task outlives its network by more than two seconds. With
//! [`Options::stamped`], item order and flow control are checked too.
//!
//! # Example
//!
//! ```
//! use std::time::Duration;
//! use mosaik_sim::{Fault, HostId, level2::World};
//!
//! # fn main() -> Result<(), mosaik_sim::Failure> {
//! let mut world = World::new(7);
//! let a = world.spawn_node("a", |host| async move {
//!     let network = host.network("greetings").build().await.expect("a node");
//!     let producer = network.streams().produce::<String>();
//!     for number in 0.. {
//!         let _ = producer.send(format!("hello {number}")).await;
//!         host.sleep(Duration::from_millis(100)).await;
//!     }
//! });
//! let b = world.spawn_node("b", move |host| async move {
//!     let network = host.network("greetings").build().await.expect("a node");
//!     let mut consumer = network.streams().consume::<String>();
//!     network.discovery().dial(host.endpoint_of(a)).await;
//!     assert!(consumer.recv().await.is_some_and(|text| text.starts_with("hello")));
//! });
//! world.inject(Fault::Loss(50_000));
//! world.run_for(Duration::from_secs(5))?;
//! assert!(!world.is_running(b), "b has its greeting");
//! # Ok(())
//! # }
//! ```

mod binding;
mod carrier;
mod carrier_setup;
mod channel;
mod checked_streams;
mod collections;
mod disk;
mod dns;
mod endings;
mod faults;
mod file_contents;
mod file_system;
mod functions;
mod groups;
mod harness;
mod host;
mod item;
mod launch_hook;
mod lifecycle;
mod nat;
mod observer;
mod orders;
mod packets;
mod panics;
mod process;
mod proxy;
mod quic_host;
mod quic_links;
mod resources;
mod runtime;
mod scenario;
mod setup;
mod shared_state;
mod signals;
mod socket;
mod stream_program;
mod system;
mod tcp;
mod tcp_sockets;
mod timer;
mod tokio_runtime;
mod tokio_runtimes;
mod transport;
mod transport_state;
mod udp_limit;
mod volume;
mod workers;
mod world;

#[doc(hidden)]
pub use self::carrier::Carrier;
pub use self::{
    channel::{SimRead, SimWrite},
    collections::{Collections, CollectionsReport},
    disk::SimDisk,
    endings::{Ending, Endings, EndingsReport},
    functions::{CallCounts, CallCut, Functions, FunctionsReport},
    groups::{Groups, GroupsReport},
    harness::SimHarness,
    host::{Host, Network, NetworkBuilder, Sim},
    item::Item,
    lifecycle::{Lifecycle, LifecycleReport, Step},
    orders::{Orders, OrdersReport},
    packets::{Bottleneck, Paths},
    runtime::SimRuntime,
    scenario::{Report, Scenario},
    tcp::TcpFault,
    timer::SimTimer,
    transport::{SimLink, SimTransport},
    udp_limit::UdpLimit,
    volume::{Volume, VolumeSnapshot},
    workers::{Workers, WorkersReport},
    world::World,
};
use crate::{clock::Clock, net};
pub use crate::{failure::Failure, net::HostId, world::Fault};

/// The options of a world.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The options of the network.
    pub net: net::Options,
    /// The clocks of the first hosts. Any further hosts have accurate clocks.
    pub clocks: Vec<Clock>,
    /// Every item carries a [`Stamp`](crate::checkers::order::Stamp), so order and credit are checked.
    pub stamped: bool,
    /// Print every line of the trace to stderr.
    pub trace: bool,
}
