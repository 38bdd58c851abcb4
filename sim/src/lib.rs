//! A deterministic simulator that tests your service, and mosaik itself, under network, process, disk
//! and clock faults. Time is virtual, and a run depends only on its seed.
//!
//! # Testing a service
//!
//! A [`Cluster`] runs your program on simulated hosts, with real nodes, QUIC and data directories.
//!
//! ```
//! use mosaik_collections::Map;
//! use mosaik_sim::{Cluster, Role};
//!
//! let mut cluster = Cluster::empty(7);
//! let host = cluster.add_node(Role::Server, |builder| builder);
//! let stock = Map::<u32, u32>::new(&cluster.start(host), "stock");
//! cluster.wait(stock.insert(1, 5)).expect("committed");
//!
//! cluster.crash(host); // a power loss
//! let stock = Map::<u32, u32>::new(&cluster.start(host), "stock");
//! cluster.wait(stock.when().loaded());
//! assert_eq!(stock.get(&1), Some(5));
//! ```
//!
//! | to | use |
//! |---|---|
//! | decide yourself what happens when | [`Cluster::empty`], and a [`Fault`] |
//! | run your `main` under random faults | [`Cluster::builder`], with an [`Environment`]; it gets a [`Host`] and a [`NetworkBuilder`] |
//! | deploy, replace or restore meanwhile | an [`Action`] |
//! | add load, and check its results | a [`Workload`], whose [`Node`] enters writes in a ledger |
//! | try many seeds, and shrink one that fails | [`sweep`] |
//!
//! `docs/guides/testing.md` has a complete test.
//!
//! # How mosaik tests itself
//!
//! [`Product`], [`Unattended`] and the presets of [`level2`] run on a [`Cluster`] too. That is
//! level 2, which has the real event loop, I/O tasks and handles.
//!
//! Level 1 is the [`World`] of this module. It steps [`NodeCore`](mosaik_proto::node::NodeCore)s
//! directly, without tasks, sockets or the system clock, so a simulated second takes milliseconds.
//! Both levels have the same network and faults.
//!
//! ```text
//!            ┌─────────────────────────── World ────────────────────────────┐
//!            │  queue ──► packet ──► Net ──► Event ─┐                       │
//!  seed ───► │    ▲       timer ────────────────────┼─► Node ─► Action ──┐  │ ──► trace hash
//!            │    │       application ──────────────┘     │              │  │ ──► Failure
//!            │    │       fault ──► Net, clocks, processes│              │  │
//!            │    └───────────────────────────────────────┼── execute ◄──┘  │
//!            │                        checkers ◄──────────┘ every event,    │
//!            │                                              every action    │
//!            └──────────────────────────────────────────────────────────────┘
//! ```
//!
//! | part | purpose |
//! |---|---|
//! | [`net`] | a model of QUIC: handshakes, ordered channels, loss, partitions, idle timeouts, bandwidth |
//! | [`Clock`] | each host's clocks, with drift and wall-clock jumps |
//! | hosts | key and signed entry, address source, synthetic producers and consumers ([`ProducerSpec`], [`ConsumerSpec`]) |
//! | [`HostileSpec`] | a host with a valid key that violates the protocol |
//! | [`Fault`] | the faults that can be injected into hosts and network paths |
//! | [`Swarm`] | selects the kinds of faults for a seed and schedules them |
//! | [`checkers`] | invariants, checked against events and actions at every step or after faults end |
//! | [`mosaik_group_host`] | the driver of a host's groups: storage, state machines and the node's record |
//! | [`disk`] | a simulated log store that can be slow, fail, be corrupted or be rolled back |
//! | [`linearize`] | a linearizability checker |
//! | [`soak`] | soak tests that kill and partition real processes |
//! | [`Trace`] | a hashed log with one line per event and action |
//! | [`Timeline`] | renders a run as a single HTML file |
//! | [`scenario`] | predefined runs |
//!
//! **Two phases.** While faults are injected, safety is checked at every step
//! ([`Failure::Safety`]). Then all faults end ([`Fault::Calm`]) and liveness is checked
//! ([`Failure::Liveness`]): catalogs converge, each pair of hosts has one connection, consumers
//! reconnect, and new items arrive.
//!
//! **Randomness** comes from labelled forks of [`mosaik_proto::rng::Rng`], so an extra draw in one
//! component does not affect the others. No unordered maps are used.
//!
//! **The limits of the model** are listed in `docs/internals/simulator.md`.
//!
//! ## A run at level 1
//!
//! ```
//! use std::time::Duration;
//! use mosaik_sim::{Fault, HostId, NodeSpec, Options, World, scenario};
//!
//! # fn main() -> Result<(), mosaik_sim::Failure> {
//! let mut world = World::new(7, Options::default());
//! let first = world.add_node(NodeSpec::new(scenario::network()));
//! for _ in 0..4 {
//!     let mut spec = NodeSpec::new(scenario::network());
//!     spec.bootstrap.push(first);
//!     world.add_node(spec);
//! }
//! world.run_for(Duration::from_millis(1))?;
//! world.run_until_converged(Duration::from_secs(3))?;
//! world.inject(Fault::Crash(HostId(2)));
//! world.run_for(Duration::from_secs(15))?;
//! assert!(!world.sees(first, HostId(2)));
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]

pub mod checkers;
mod clock;
mod cluster;
pub mod collections;
mod executor;
mod failure;
mod fault_triggers;
mod host;
mod hostile;
pub mod level2;
pub mod linearize;
pub mod nat;
pub mod net;
pub mod netns;
mod presets;
mod product;
mod queue;
pub mod scenario;
mod slowdown;
mod slowdown_plan;
pub mod soak;
mod swarm;
mod timeline;
mod trace;
mod world;

pub use mosaik_group_host::disk;

pub use self::{
    clock::{Clock, EPOCH},
    cluster::{
        Action, CheckError, Cluster, ClusterBuilder, ClusterReport, Collection, Environment,
        Excuse, Factor, Node, Outcome, Plan, Read, Restore, Role, Rule, Unattended,
        UnattendedReport, Workload, Write, sweep,
    },
    executor::{Host, NetworkBuilder},
    failure::{Failure, catch},
    host::{ConsumerSpec, GroupSpec, NodeSpec, Op, ProducerSpec},
    hostile::HostileSpec,
    net::HostId,
    product::Product,
    slowdown::Slowdown,
    swarm::Swarm,
    timeline::Timeline,
    trace::Trace,
    world::{Answer, DiskFault, Fault, Image, Options, World},
};
