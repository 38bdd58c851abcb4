//! The executor of level 2: simulated hosts with their clocks, sockets and volumes, on which real
//! nodes run. [`level2`](crate::level2) exports it, and says how it works.

mod binding;
mod carrier;
mod carrier_setup;
mod channel;
mod device;
mod disk;
mod dns;
mod faults;
mod file_contents;
mod file_system;
mod harness;
mod host;
mod item;
mod launch_hook;
mod nat;
mod observer;
mod packets;
mod panics;
mod process;
mod proxy;
mod queries;
mod quic_host;
mod quic_links;
mod resources;
mod runtime;
mod shared_state;
pub(crate) mod signals;
mod slowdowns;
mod socket;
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
mod world;

#[doc(hidden)]
pub use self::carrier::Carrier;
pub use self::{
    channel::{SimRead, SimWrite},
    disk::SimDisk,
    harness::SimHarness,
    host::{Host, Network, NetworkBuilder, Sim},
    item::Item,
    packets::{Bottleneck, Paths},
    runtime::SimRuntime,
    tcp::TcpFault,
    timer::SimTimer,
    transport::{SimLink, SimTransport},
    udp_limit::UdpLimit,
    volume::{Volume, VolumeSnapshot},
    world::World,
};
use crate::{clock::Clock, net};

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
