//! The events and actions of port mapping.

use alloc::vec::Vec;
use core::{
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use crate::{reach::Reachability, time::Instant};

/// The settings of a [`Mapper`](super::Mapper).
#[derive(Clone, Copy, Debug, Default)]
pub struct Config {
    /// Whether to request a mapping at startup, without waiting for a failed reachability check.
    pub eager: bool,
    /// Whether the driver implements UPnP.
    pub upnp: bool,
}

/// The node state that the [`Mapper`](super::Mapper) reads while it handles an event.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The current time.
    pub now: Instant,
    /// The node's addresses and reachability.
    pub reach: &'a Reachability,
}

/// The host's default route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The address of the default gateway.
    pub gateway: Ipv4Addr,
    /// The local address from which the gateway is reached.
    pub local: Ipv4Addr,
}

/// A requested or granted UDP port mapping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mapping {
    /// The node's local socket address.
    pub inner: SocketAddrV4,
    /// The gateway's external address and port. In a request this is only a suggestion.
    pub outer: SocketAddrV4,
    /// The lifetime in seconds. Zero deletes the mapping in PCP and NAT-PMP, and makes it permanent
    /// in UPnP.
    pub seconds: u32,
}

/// The reason why a port could not be mapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The node has no private IPv4 address with a default gateway.
    #[error("the node does not listen on a private IPv4 address that has a default gateway")]
    NoGateway,
    /// The gateway did not respond.
    #[error("the gateway did not respond")]
    Silent,
    /// The response was malformed or did not match the request.
    #[error("the gateway sent an invalid response")]
    Unreadable,
    /// The gateway responded with this protocol-specific error code.
    #[error("the gateway refused the request with error code {0}")]
    Refused(u16),
}

/// An input to the [`Mapper`](super::Mapper). After an operation that has a result, the next event
/// must be that result or `Shutdown`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A deadline may have passed, or the [`Env`] has changed.
    Changed,
    /// Like `Changed`, and also says whether the node's admission policy [is
    /// open](crate::links::Policy::is_open). An open node maps a port only if [`Config::eager`] is
    /// set.
    Admission {
        /// True if peers need neither a secret nor a ticket.
        open: bool,
    },
    /// The result of [`Operation::FindRoute`].
    Route(Option<Route>),
    /// The response to [`Operation::Exchange`], or `None` after a timeout.
    Packet(Option<Vec<u8>>),
    /// The result of [`Operation::UpnpAdd`]: the gateway's external address.
    Upnp(Result<Ipv4Addr, Failure>),
    /// The node is shutting down. The results of the resulting operations need not be reported.
    Shutdown,
}

/// An operation that the [`Mapper`](super::Mapper) asks the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Look up the default route.
    FindRoute,
    /// Send a packet to the gateway's [`PORT`](super::PORT) and wait this long for a response.
    Exchange(Route, Vec<u8>, Duration),
    /// Ask the gateway for a mapping by UPnP.
    UpnpAdd(Route, Mapping),
    /// Delete the mapping of this external port by UPnP.
    UpnpDelete(Route, u16),
    /// Report the mapped address to the node, or `None` if the mapping is gone.
    Mapped(Option<SocketAddrV4>),
}
