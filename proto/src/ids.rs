//! Identifiers: peer ids, digests, and the numeric handles that cores and drivers share.

mod digest;
pub(crate) mod hex;
mod order;
mod peer;
mod type_fingerprint;

use core::fmt;

pub(crate) use self::hex::{Hex, trim};
pub use self::{
    digest::{Digest, ParseDigestError},
    peer::{ParsePeerIdError, PeerId},
    type_fingerprint::TypeMark,
};

/// A 32-byte id derived from a name; the same type as [`Digest`].
pub type UniqueId = Digest;
/// A label that a peer advertises.
pub type Tag = Digest;
/// The id of a network. Peers in different networks never communicate.
pub type NetworkId = Digest;
/// The id of a stream, which carries items of one type.
pub type StreamId = Digest;
/// The id of a remotely callable function (RPC).
pub type FunctionId = Digest;
/// The id of a group (Raft cluster).
pub type GroupId = Digest;
/// The id of a replicated collection.
pub type StoreId = Digest;
/// The id of a kind of ticket, which selects its validator.
pub type TicketClass = Digest;

macro_rules! handle_id {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

handle_id! {
    /// The id of one connection to a peer. The driver assigns it and never reuses it while the node
    /// runs.
    LinkId, "link"
}
handle_id! {
    /// The id of one bidirectional byte stream on a connection. It is never reused while the node
    /// runs.
    ///
    /// The core allocates even numbers ([`ChannelId::core`]) and the driver odd ones
    /// ([`ChannelId::driver`]), so they need not coordinate.
    ChannelId, "ch"
}
handle_id! {
    /// The id of an application request, which gets exactly one reply unless it is cancelled.
    RequestId, "req"
}
handle_id! {
    /// The id of a stream producer on this node.
    ProducerId, "prod"
}
handle_id! {
    /// The id of a stream consumer on this node.
    ConsumerId, "cons"
}
handle_id! {
    /// The id of a function caller on this node.
    CallerId, "caller"
}
handle_id! {
    /// The id of one outgoing function call.
    CallId, "call"
}
handle_id! {
    /// The id of one execution of a function for an incoming call.
    InvocationId, "run"
}
handle_id! {
    /// The local id of one subscription between a producer and a consumer.
    SubscriptionId, "sub"
}

impl ChannelId {
    /// Returns the `n`-th channel id that the core allocates.
    #[must_use]
    pub const fn core(n: u64) -> Self {
        Self(n << 1)
    }

    /// Returns the `n`-th channel id that the driver allocates.
    #[must_use]
    pub const fn driver(n: u64) -> Self {
        Self((n << 1) | 1)
    }
}

/// Which side of a connection or channel this node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    /// This node dialled the connection or opened the channel.
    Dialer,
    /// The peer dialled the connection or opened the channel.
    Listener,
}
