//! The relay mode that operators configure, and the reachability status that a node reports.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};
use core::{fmt, net::SocketAddr, str::FromStr};

use crate::{
    Short,
    ids::{PeerId, trim},
    support::address::Address,
};

/// How a node takes part in hole punching and relaying (REACH-13).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RelayMode {
    /// Uses relays when there is no direct path, and relays for peers that can dial this node.
    #[default]
    Auto,
    /// Uses relays and introduces peers to each other, but does not relay their packets.
    Client,
    /// Connects only through relays and advertises no address. Only its relays and seeds learn its
    /// address.
    Only,
    /// Uses direct dials only, and does not introduce peers.
    Off,
}

impl RelayMode {
    const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Client => "client",
            Self::Only => "only",
            Self::Off => "off",
        }
    }
}

impl fmt::Display for RelayMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The error returned when a string is not a valid [`RelayMode`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid relay mode {0:?}: expected auto, client, only or off")]
pub struct ParseRelayModeError(String);

impl FromStr for RelayMode {
    type Err = ParseRelayModeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut modes = [Self::Auto, Self::Client, Self::Only, Self::Off].into_iter();
        let found = modes.find(|mode| mode.name().eq_ignore_ascii_case(trim(text)));
        found.ok_or_else(|| ParseRelayModeError(text.into()))
    }
}

/// The kind of network path that a link uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Way {
    /// A direct connection that one end dialled.
    Direct,
    /// A direct connection that was established by hole punching.
    Punched,
    /// A connection relayed by another member, which sees only ciphertext.
    Relayed {
        /// The peer id of the relay.
        by: PeerId,
    },
    /// A direct connection over TCP, because UDP does not work well, has not been tested yet, or is turned off.
    Tcp,
}

impl Way {
    /// Returns true if the link is not relayed.
    #[must_use]
    pub const fn is_direct(self) -> bool {
        !matches!(self, Self::Relayed { .. })
    }

    pub(super) const fn is_udp(self) -> bool {
        matches!(self, Self::Direct | Self::Punched)
    }

    /// Ranks the paths. A link is replaced by one with a lower cost.
    pub(super) const fn cost(self) -> u8 {
        match self {
            Self::Direct | Self::Punched => 0,
            Self::Tcp => 1,
            Self::Relayed { .. } => 2,
        }
    }
}

/// A node's view of how peers can reach it. `Display` prints a one-line summary, with advice if the
/// node is unreachable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reachability {
    /// The node's relay mode.
    pub mode: RelayMode,
    /// Whether the node accepts unsolicited connections, or `None` until a peer outside its local
    /// network has checked.
    pub open: Option<bool>,
    /// True if the node is behind a NAT: peers observe an address that no local interface has.
    pub nat: bool,
    /// True if the NAT uses a different port for each destination (a symmetric NAT).
    pub varies: bool,
    /// The node's UDP addresses on local network interfaces. A node for TCP only has none.
    pub interfaces: BTreeSet<SocketAddr>,
    /// The external addresses that were configured explicitly.
    pub stated: BTreeSet<SocketAddr>,
    /// The addresses at which the node accepts TCP connections.
    pub tcp: BTreeSet<SocketAddr>,
    /// Every address on this host at which the node listens.
    #[doc(hidden)]
    pub local: BTreeSet<Address>,
    /// The addresses that are forwarded to the node according to its configuration.
    #[doc(hidden)]
    pub external: BTreeSet<Address>,
    /// True if an external address is configured for TCP.
    #[doc(hidden)]
    pub has_external_tcp: bool,
    /// True if the node's links to other hosts use no UDP.
    #[doc(hidden)]
    pub is_tcp_only: bool,
    /// The external address obtained from the gateway by port mapping.
    pub mapped: Option<SocketAddr>,
    /// The addresses at which peers outside the local network observe the node.
    pub public: BTreeSet<SocketAddr>,
    /// The addresses that passed a reachability check.
    pub confirmed: BTreeSet<SocketAddr>,
    /// The peers that introduce or relay connections to this node.
    pub via: Vec<PeerId>,
    /// The kind of path to each connected peer.
    pub links: BTreeMap<PeerId, Way>,
    /// The peers to or from which TCP currently carries bulk data, beside a link over UDP.
    pub bulk_over_tcp: BTreeSet<PeerId>,
    /// The number of peer pairs that the node is currently introducing or relaying for.
    pub relaying: usize,
}

impl fmt::Display for Reachability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let behind = if self.nat { "a NAT" } else { "a firewall" };
        match self.open {
            _ if self.mode == RelayMode::Only => f.write_str("hidden: the relay mode is `only`")?,
            _ if self.is_tcp_only && self.tcp.is_empty() => {
                f.write_str("TCP only, without a TCP address: other hosts cannot dial this node")?
            }
            _ if self.is_tcp_only => f.write_str("TCP only")?,
            Some(true) => write!(f, "open: a peer reached this node at {}", list(&self.confirmed))?,
            Some(false) if self.varies => {
                f.write_str("closed: behind a NAT that uses a different port for each peer")?
            }
            Some(false) => write!(
                f,
                "closed: seen at {}, where {behind} blocks incoming connections",
                list(&self.public)
            )?,
            None if !self.stated.is_empty() => write!(
                f,
                "assumed open: no peer has checked the configured external address {}",
                list(&self.stated)
            )?,
            None if !self.public.is_empty() => {
                write!(f, "not checked yet: seen at {}", list(&self.public))?
            }
            None => write!(
                f,
                "not checked: no peer outside the local network has seen this node, which listens at {}",
                list(&self.interfaces)
            )?,
        }
        if self.open == Some(false) && self.via.is_empty() {
            f.write_str("; no relay is available: run a publicly reachable node, or forward a UDP port to this node and configure it as the external address")?;
        } else if self.open == Some(false) {
            let via: Vec<_> = self.via.iter().copied().map(Short).collect();
            write!(f, "; peers connect through {}", list(&via))?;
        }
        let count = |way| self.links.values().filter(|it| **it == way).count();
        let (direct, punched) = (count(Way::Direct), count(Way::Punched));
        let tcp = count(Way::Tcp);
        let relayed = self.links.len() - direct - punched - tcp;
        if !self.tcp.is_empty() {
            write!(f, "; accepts TCP at {}", list(&self.tcp))?;
        }
        write!(f, "; links: {direct} direct, {punched} punched, {relayed} relayed")?;
        if tcp > 0 {
            write!(f, ", {tcp} over TCP")?;
        }
        Ok(())
    }
}

fn list(items: impl IntoIterator<Item: fmt::Display> + Copy) -> impl fmt::Display {
    fmt::from_fn(move |f| {
        let mut items = items.into_iter().enumerate();
        items.try_for_each(|(at, item)| write!(f, "{}{item}", if at == 0 { "" } else { ", " }))
    })
}
