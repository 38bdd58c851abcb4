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
    /// True to ask at once, before any peer has found the node closed.
    pub eager: bool,
    /// True if the host speaks UPnP.
    pub upnp: bool,
}

/// The facts of one step.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The present moment.
    pub now: Instant,
    /// The node's addresses, and what peers found out about them.
    pub reach: &'a Reachability,
}

/// The host's default route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The gateway.
    pub gateway: Ipv4Addr,
    /// The host's address towards the gateway.
    pub local: Ipv4Addr,
}

/// A forwarded UDP port, as it is asked for or granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mapping {
    /// The node's socket.
    pub inner: SocketAddrV4,
    /// The address outside the gateway; in a request, a suggestion.
    pub outer: SocketAddrV4,
    /// The lifetime. With 0, PCP and NAT-PMP delete the mapping and UPnP keeps it for ever.
    pub seconds: u32,
}

/// The reason why there is no mapping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// There is nobody to ask.
    #[error("the node listens at no private IPv4 address with a default gateway")]
    NoGateway,
    /// No answer came.
    #[error("the gateway does not answer")]
    Silent,
    /// The answer was malformed, or not to the question.
    #[error("the gateway's answer makes no sense")]
    Unreadable,
    /// The gateway answered with this error code of its protocol.
    #[error("the gateway refuses with code {0}")]
    Refused(u16),
}

/// An event for the [`Mapper`](super::Mapper). Behind an action that has an answer, that answer is the next event,
/// unless the node ends.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A deadline may have passed, or the facts have changed.
    Changed,
    /// The answer to [`Operation::FindRoute`].
    Route(Option<Route>),
    /// The answer to [`Operation::Exchange`], if one came in time.
    Packet(Option<Vec<u8>>),
    /// The answer to [`Operation::UpnpAdd`]: the gateway's outer address.
    Upnp(Result<Ipv4Addr, Failure>),
    /// The node ends. The actions of this step need no answers.
    Shutdown,
}

/// An operation that the host carries out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Look up the default route.
    FindRoute,
    /// Send a packet to the gateway's [`PORT`](super::PORT), and wait this long for one from there.
    Exchange(Route, Vec<u8>, Duration),
    /// Ask the gateway for a mapping by UPnP.
    UpnpAdd(Route, Mapping),
    /// Delete the mapping of this outer port by UPnP.
    UpnpDelete(Route, u16),
    /// Tell the node its mapped address, or that it has none any more.
    Mapped(Option<SocketAddrV4>),
}
