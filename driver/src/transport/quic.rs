//! The QUIC transport, which [`crate::quic`] describes. `direct` holds the part that the event loop polls.

mod addrs;
mod bind_retry;
pub(crate) mod catch_up;
mod close_reason;
pub(crate) mod config;
mod congestion;
mod connection_ids;
mod crypto;
pub(crate) mod direct;
mod handshake_limit;
pub(crate) mod interfaces;
mod loopback;
pub(crate) mod mtu;
pub(crate) mod packet_queue;
pub(crate) mod queue_socket;
mod relay_socket;
mod route_check;
mod socket;
mod stream_limit;
mod tcp_socket;
mod tls;
#[doc(hidden)]
pub mod udp;

pub(crate) use self::{
    bind_retry::wait_until_free,
    direct::{BulkTurn, LocalEndpoint, PolledDriver, SimulatedHost, Sockets, System},
    mtu::QUEUED_MTU_MAX,
};
pub use self::{congestion::CongestionControl, tls::ALPN};
