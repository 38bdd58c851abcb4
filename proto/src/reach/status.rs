//! Reach as operators see it: the mode that they set, and what the node believes.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};
use core::{fmt, net::SocketAddr, str::FromStr};

use crate::{
    Short,
    ids::{PeerId, trim},
};

/// A node's part in hole punching and relays (REACH-13).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RelayMode {
    /// Uses relays where there is no direct way, and relays for others if they can dial this node.
    #[default]
    Auto,
    /// Uses relays and introduces others to each other, but carries nobody's packets.
    Client,
    /// Announces no address; only its relays and the peers that it begins with learn one.
    Only,
    /// Has links by plain dials only, and introduces nobody.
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

/// The text names no [`RelayMode`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no relay mode: expected auto, client, only or off")]
pub struct ParseRelayModeError(String);

impl FromStr for RelayMode {
    type Err = ParseRelayModeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut modes = [Self::Auto, Self::Client, Self::Only, Self::Off].into_iter();
        let found = modes.find(|mode| mode.name().eq_ignore_ascii_case(trim(text)));
        found.ok_or_else(|| ParseRelayModeError(text.into()))
    }
}

/// The way of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Way {
    /// Direct: one end dialled the other.
    Direct,
    /// Direct, after a neighbour of both had them dial each other at the same moment.
    Punched,
    /// Through another member, which sees only ciphertext.
    Relayed {
        /// The relay.
        by: PeerId,
    },
}

impl Way {
    /// True if no other member carries the packets.
    #[must_use]
    pub const fn is_direct(self) -> bool {
        !matches!(self, Self::Relayed { .. })
    }
}

/// A node's belief about how others reach it. As text: one line with the reason, and what to do if nobody can.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reachability {
    /// The node's part in relays.
    pub mode: RelayMode,
    /// Whether strangers can dial the node; `None` until a peer outside its local network has tried.
    pub open: Option<bool>,
    /// True if peers see the node at an address that no interface has.
    pub nat: bool,
    /// True if the NAT gives each destination another port.
    pub varies: bool,
    /// The addresses on the interfaces of the host.
    pub interfaces: BTreeSet<SocketAddr>,
    /// The addresses that the operator stated.
    pub stated: BTreeSet<SocketAddr>,
    /// The address that a gateway passes on at the node's request.
    pub mapped: Option<SocketAddr>,
    /// The addresses at which peers outside the local network see the node.
    pub public: BTreeSet<SocketAddr>,
    /// The addresses at which a peer got through as a stranger.
    pub confirmed: BTreeSet<SocketAddr>,
    /// The members through which others call the node.
    pub via: Vec<PeerId>,
    /// The way of each link.
    pub links: BTreeMap<PeerId, Way>,
    /// The number of pairs of other members that the node introduces or relays at the moment.
    pub relaying: usize,
}

impl fmt::Display for Reachability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let behind = if self.nat { "a NAT" } else { "a firewall" };
        match self.open {
            _ if self.mode == RelayMode::Only => f.write_str("hidden: the relay mode is `only`")?,
            Some(true) => write!(f, "open: a peer reached this node at {}", list(&self.confirmed))?,
            Some(false) if self.varies => {
                f.write_str("closed: behind a NAT that gives each peer another port")?
            }
            Some(false) => write!(
                f,
                "closed: seen at {}, where {behind} lets no stranger in",
                list(&self.public)
            )?,
            None if !self.stated.is_empty() => write!(
                f,
                "taken for open: stated to be at {}, which no peer has checked",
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
            f.write_str("; no member relays for it: run one that others can dial, or forward a UDP port to this one and state it as its external address")?;
        } else if self.open == Some(false) {
            let via: Vec<_> = self.via.iter().copied().map(Short).collect();
            write!(f, "; others call it through {}", list(&via))?;
        }
        let count = |way| self.links.values().filter(|it| **it == way).count();
        let (direct, punched) = (count(Way::Direct), count(Way::Punched));
        let relayed = self.links.len() - direct - punched;
        write!(f, "; links: {direct} direct, {punched} punched, {relayed} relayed")
    }
}

fn list(items: impl IntoIterator<Item: fmt::Display> + Copy) -> impl fmt::Display {
    fmt::from_fn(move |f| {
        let mut items = items.into_iter().enumerate();
        items.try_for_each(|(at, item)| write!(f, "{}{item}", if at == 0 { "" } else { ", " }))
    })
}
