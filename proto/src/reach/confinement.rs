//! Keeps a node that is bound to loopback from meeting other hosts through a neighbour (REACH-34).

use core::net::IpAddr;

use super::{ReachCore, context::Cx, frames::Party};
use crate::ids::{ChannelId, PeerId};

impl ReachCore {
    /// Returns true if the node is confined, and the peer's entry places it on another host.
    pub(super) fn is_off_limits(&self, peer: &PeerId, cx: &Cx<'_>) -> bool {
        self.is_confined
            && outer_ips(peer, cx).next().is_some()
            && !outer_ips(peer, cx).any(|ip| self.is_on_host(ip))
    }

    /// Returns true if the node may connect to the peer that is introduced on this channel.
    pub(super) fn may_meet(&self, channel: ChannelId, other: &Party, cx: &Cx<'_>) -> bool {
        if !self.is_confined {
            return true;
        }
        let is_local = match other.seen {
            Some(seen) => self.is_on_host(seen.ip()),
            // A peer that hides its address can be anywhere, unless its introducer is on loopback.
            None => self.legs.peer(channel).is_some_and(|by| is_on_loopback(&by, cx)),
        };
        is_local && !self.is_off_limits(&other.peer, cx)
    }

    fn is_on_host(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        ip.is_loopback() || self.addresses.host_ips.contains(&ip)
    }
}

fn is_on_loopback(peer: &PeerId, cx: &Cx<'_>) -> bool {
    let has_addrs = cx.env.catalog.get(peer).is_some_and(|it| it.addresses().next().is_some());
    has_addrs && outer_ips(peer, cx).next().is_none()
}

/// Returns the IP addresses in a peer's entry, apart from loopback.
fn outer_ips(peer: &PeerId, cx: &Cx<'_>) -> impl Iterator<Item = IpAddr> {
    let addrs = cx.env.catalog.get(peer).into_iter().flat_map(|entry| entry.addresses());
    addrs.map(|addr| addr.socket().ip().to_canonical()).filter(|ip| !ip.is_loopback())
}
