//! Kinds of NAT, for simulated worlds and for network namespaces alike.

/// The way in which a gateway maps ports and filters packets (RFC 4787).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nat {
    /// Full cone: one external port and no filtering, like the 1:1 NAT of cloud providers.
    Full,
    /// Address-restricted cone: accepts packets from IP addresses that the host has sent to.
    Address,
    /// Port-restricted cone: accepts packets only from contacted ports, like most home routers.
    Port,
    /// Symmetric: uses a different external port for each destination.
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
