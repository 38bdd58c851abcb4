//! Level 2 of the simulator: runs the real event loop, I/O tasks and handles in virtual time.
//!
//! Start with [`Cluster`](crate::Cluster), which adds a supervisor, an operator and a ledger to the
//! [`World`] of this module. [`Scenario`], [`Endings`], [`Workers`], [`Functions`], [`Groups`],
//! [`Collections`], [`Orders`] and [`Lifecycle`] are presets of it, each for one feature.
//!
//! # How it works
//!
//! A [`World`] is a single-threaded executor that uses the seed to choose which ready task to poll.
//! When no task is ready, time advances to the next packet, timer or fault. [`SimRuntime`] and
//! [`SimTransport`] replace the async runtime and QUIC, so `mosaik-driver` and everything built on
//! it run unmodified. The network, clocks, faults and checkers are those of level 1 ([`net`](crate::net),
//! [`Clock`](crate::Clock), [`Fault`], [`checkers`](crate::checkers)), except that each direction of a channel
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
//!     assert!(consumer.next().await.is_some_and(|text| text.starts_with("hello")));
//! });
//! world.inject(Fault::Loss(50_000));
//! world.run_for(Duration::from_secs(5))?;
//! assert!(!world.is_running(b), "b has its greeting");
//! # Ok(())
//! # }
//! ```

#[doc(hidden)]
pub use crate::executor::Carrier;
#[doc(no_inline)]
pub use crate::{Host, NetworkBuilder};
pub use crate::{
    executor::{
        Bottleneck, Item, Network, Options, Paths, Sim, SimDisk, SimHarness, SimLink, SimRead,
        SimRuntime, SimTimer, SimTransport, SimWrite, TcpFault, UdpLimit, Volume, VolumeSnapshot,
        World,
    },
    failure::Failure,
    net::HostId,
    presets::{
        CallCounts, CallCut, Collections, CollectionsReport, Ending, Endings, EndingsReport,
        Functions, FunctionsReport, Groups, GroupsReport, Lifecycle, LifecycleReport, Orders,
        OrdersReport, Report, Scenario, Step, Workers, WorkersReport,
    },
    world::Fault,
};
