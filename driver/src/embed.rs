//! A complete node in the program's own event loop, without an async runtime.
//!
//! The program owns a UDP socket and the waiting. It gives a [`Driver`] the datagrams that arrive,
//! lets it [`run`](Driver::run), and sends the datagrams that come out. The node has all typed
//! handles and speaks QUIC, so it shares a network with nodes on tokio and smol.
//!
//! ```text
//!  socket ── receive ──► Driver ── poll_transmit ──► socket
//!  clock ◄── timeout ──── run ◄──► handles
//! ```

#[cfg(test)]
#[cfg(feature = "conformance")]
mod conformance;
mod current_thread;
mod driver;
mod executor;
mod launch;
mod offloaded;
mod pauses;
mod runtime;
mod sockets;
mod task;
mod timer;
mod wait;

pub use self::{
    driver::Driver,
    launch::{Embedded, Network, NetworkBuilder},
    runtime::Threads,
    sockets::Packet,
    task::Task,
    wait::Wait,
};
