//! Limits of links and bulk data over TCP.

use core::time::Duration;

use super::PING_INTERVAL;

/// The maximum size in bytes of a QUIC packet in a TCP connection. A packet cannot be interrupted,
/// so this is also how much a heartbeat may have to wait for.
pub const TCP_PACKET: u16 = 16_000;
/// The head start of UDP in a dial. It covers two lost handshake packets.
pub(crate) const TCP_AFTER: Duration = Duration::from_millis(750);
/// The time without received bytes after which a TCP connection is closed. It is shorter than the
/// timeout of a link, so that the link continues on a new connection.
pub const TCP_SILENCE: Duration = PING_INTERVAL.saturating_mul(2);
/// The maximum TCP addresses in a peer record.
pub(crate) const TCP_ADDRS: usize = 8;
