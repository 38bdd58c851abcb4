//! Kinds of NAT, for simulated worlds and for network namespaces alike.

/// The way in which a gateway maps ports and filters packets (RFC 4787).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nat {
    /// One outer port for all destinations, and everybody is let in: the 1:1 NAT of clouds.
    Full,
    /// One outer port; hosts that were sent to are let in.
    Address,
    /// One outer port; only the very addresses that were sent to are let in: most home routers.
    Port,
    /// Another outer port for each destination.
    Symmetric,
}

/// A gateway in front of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gateway {
    /// The kind of NAT.
    pub nat: Nat,
    /// True if the gateway accepts packets that it does not pass on, as Linux does without an input rule. Such a packet
    /// takes the outer port for its sender, and the host's own packets to that sender leave from another one.
    pub accepts: bool,
}

impl From<Nat> for Gateway {
    fn from(nat: Nat) -> Self {
        Self { nat, accepts: false }
    }
}
