//! A read-only client of the Mainline DHT (BEP 5, 43 and 44), which sends one packet to each DHT
//! node that a lookup or a write involves (REACH-35).
//!
//! A [`Lookup`] finds the DHT nodes that are closest to a target, and reads what they store. Its
//! [`Write`] stores a value on those nodes. The driver gives both one socket, and reads it at each
//! deadline. A core without a deadline has finished.

mod bencode;
mod lookup;
#[cfg(test)]
mod tests;
mod write;

use alloc::vec::Vec;
use core::{cell::RefCell, net::SocketAddrV4, time::Duration};

pub use self::{
    lookup::{Lookup, Subject},
    write::Write,
};
use crate::{limits, support::token_bucket::Bucket, time::Instant};

/// The id of a DHT node, or the key under which DHT nodes store a value.
pub type DhtId = [u8; 20];

/// The interval at which the socket is read while a response is awaited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time without a response after which another DHT node is asked too.
const SLOW_AFTER: Duration = Duration::from_millis(500);
/// The time without a response after which a request has failed.
const TIMEOUT: Duration = Duration::from_secs(2);

/// What a [`Lookup`] or a [`Write`] uses while it handles an event.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The current time, on a clock that all users of the pacer share.
    pub now: Instant,
    /// The rate limits of the process.
    pub pacer: &'a Pacer,
}

/// An event for a [`Lookup`] or a [`Write`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// A packet has arrived.
    Received(Packet),
    /// The socket has been read. Only this event ends a request, so a stalled process sees the
    /// responses that have arrived meanwhile.
    Polled,
}

/// A UDP packet to or from a DHT node.
#[derive(Debug)]
pub struct Packet {
    /// The DHT node.
    pub node: SocketAddrV4,
    /// The payload.
    pub bytes: Vec<u8>,
}

/// Limits the rate of packets to each DHT node. Nodes whose addresses have the same hash share a
/// limit, which bounds the table.
#[derive(Debug)]
pub struct Pacer(RefCell<[Bucket; 256]>);

impl Pacer {
    /// Creates a pacer that has counted no packet.
    #[must_use]
    pub const fn idle() -> Self {
        Self(RefCell::new([Bucket::FULL; 256]))
    }

    /// Counts a packet to `node`, or returns false if it has to wait.
    fn admit(&self, node: SocketAddrV4, now: Instant) -> bool {
        let bytes = node.ip().octets().into_iter().chain(node.port().to_be_bytes());
        let hash = bytes.fold(0_u8, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte));
        let each = limits::DHT_PACKET_SPACING;
        self.0.borrow_mut()[usize::from(hash)].take(each, each * limits::DHT_PACKETS_AT_ONCE, now)
    }
}

/// Returns the id with which the nodes of a network send requests.
///
/// A DHT node may add a writer to its routing table although it is read-only. With an id that is
/// far from the info hash, such entries cannot displace the DHT nodes that a lookup needs.
#[must_use]
pub fn client_id(info_hash: &DhtId) -> DhtId {
    let mut id = [0; 20];
    blake3::Hasher::new().update(info_hash).finalize_xof().fill(&mut id);
    id[0] = !info_hash[0];
    id
}
