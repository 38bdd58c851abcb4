//! The addresses that we tell others, and the order in which we try theirs.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Mutex,
};

use mosaik_proto::limits;

use super::{
    interfaces::{self, HostAddr},
    loopback,
    routes::has_route,
};
use crate::sync::cell::lock;

/// The addresses under which sockets bound to `bound` can be reached, at most
/// [`limits::ADDRS_PER_PEER`]. Loopback addresses come first when there are too many, because they
/// are the only ones that always work on the same host; then those of the host, in its order.
fn reachable(bound: &[SocketAddr], host: &[HostAddr]) -> BTreeSet<SocketAddr> {
    let (everywhere, named): (Vec<&SocketAddr>, Vec<&SocketAddr>) =
        bound.iter().partition(|addr| addr.ip().is_unspecified());
    // A scope is the number of an interface of this host, so it means nothing to others.
    let named = named.into_iter().map(|addr| SocketAddr::new(addr.ip(), addr.port()));
    let loopback = everywhere.iter().filter_map(|addr| match addr {
        SocketAddr::V4(_) => Some((Ipv4Addr::LOCALHOST, addr.port()).into()),
        SocketAddr::V6(_) => has_loopback_v6().then(|| (Ipv6Addr::LOCALHOST, addr.port()).into()),
    });
    let of_host = host.iter().flat_map(|HostAddr { ip, .. }| {
        let same_family = everywhere.iter().filter(|addr| addr.is_ipv4() == ip.is_ipv4());
        same_family.map(|addr| SocketAddr::new(*ip, addr.port()))
    });
    named.chain(loopback).chain(of_host).take(limits::ADDRS_PER_PEER).collect()
}

/// The first of these local addresses from which packets find a way to a remote one.
pub(super) fn way(
    bound: impl IntoIterator<Item = SocketAddr>,
    remote: SocketAddr,
) -> Option<usize> {
    bound.into_iter().position(|local| {
        local.is_ipv4() == remote.is_ipv4()
            && (loopback::reaches(remote) || has_route(local, remote))
    })
}

/// The addresses of this host at the last check.
#[derive(Debug, Default)]
pub(super) struct Host(Mutex<Vec<HostAddr>>);

impl Host {
    /// The addresses under which sockets bound to `bound` can be reached now: interfaces come and go.
    pub(super) fn reachable(&self, bound: &[SocketAddr]) -> BTreeSet<SocketAddr> {
        let mut host = lock(&self.0);
        // A process that is out of descriptors cannot ask, and keeps the last answer.
        if let Ok(now) = interfaces::addrs() {
            *host = now;
        }
        reachable(bound, &host)
    }

    /// The addresses of a peer in the order in which to try them. Last come those of bridges that this host made for its
    /// containers: other hosts have the same on theirs, so a peer with such an address is mostly not on this host. Its loopback
    /// addresses come last too if all its others are foreign (REACH-05).
    pub(super) fn in_dial_order(&self, addrs: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let host = lock(&self.0);
        let ours = |ip, bridge| host.iter().any(|addr| addr.bridge == bridge && addr.ip == ip);
        let here = addrs.iter().any(|addr| ours(addr.ip(), false));
        in_dial_order(addrs, |ip| ours(ip, true) || ip.is_loopback() && !here)
    }
}

/// A host may bind `[::]` and still have IPv6 switched off on all its interfaces.
fn has_loopback_v6() -> bool {
    has_route((Ipv6Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 9).into())
}

/// The addresses of a peer in the order in which to try them: this host, private networks, the
/// rest, then those that are `unlikely`; otherwise as given. Addresses at which nobody can listen
/// are left out, and so are those above [`limits::ADDRS_PER_PEER`]. IPv6 addresses keep their
/// scope: without it the system finds no way to a link-local one.
fn in_dial_order(addrs: Vec<SocketAddr>, unlikely: impl Fn(IpAddr) -> bool) -> Vec<SocketAddr> {
    let mut order: Vec<SocketAddr> = Vec::with_capacity(addrs.len());
    for addr in addrs {
        let addr = match addr.ip().to_canonical() {
            IpAddr::V4(ip) => (ip, addr.port()).into(),
            IpAddr::V6(_) => addr,
        };
        if is_dialable(&addr) && !order.contains(&addr) {
            order.push(addr);
            if order.len() == limits::ADDRS_PER_PEER {
                break;
            }
        }
    }
    order.sort_by_key(|addr| (unlikely(addr.ip()), distance(addr.ip())));
    order
}

fn is_dialable(addr: &SocketAddr) -> bool {
    let ip = addr.ip();
    let broadcast = ip == IpAddr::V4(Ipv4Addr::BROADCAST);
    addr.port() != 0 && !ip.is_unspecified() && !ip.is_multicast() && !broadcast
}

fn distance(ip: IpAddr) -> u8 {
    let private = match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    };
    match ip.is_loopback() {
        true => 0,
        false if private => 1,
        false => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addrs(list: &[&str]) -> Vec<SocketAddr> {
        list.iter().map(|addr| addr.parse().expect("an address")).collect()
    }

    #[test]
    fn near_addresses_are_tried_first_and_impossible_ones_never() {
        let given = [
            "8.8.8.8:1",
            "0.0.0.0:1",
            "10.0.0.1:1",
            "224.0.0.1:1",
            "127.0.0.1:0",
            "255.255.255.255:1",
            "[2001:db8::1]:1",
            "[::1]:1",
            "[::ffff:127.0.0.1]:1",
            "127.0.0.1:1",
        ];
        let expected = ["[::1]:1", "127.0.0.1:1", "10.0.0.1:1", "8.8.8.8:1", "[2001:db8::1]:1"];
        let order = |given| in_dial_order(given, |_| false);
        assert_eq!(order(addrs(&given)), addrs(&expected));
        let many = (1..100).map(|port| SocketAddr::new([9, 9, 9, 9].into(), port)).collect();
        assert_eq!(order(many).len(), limits::ADDRS_PER_PEER);
        let bridge = |ip| ip == IpAddr::from([172, 17, 0, 1]);
        let given = addrs(&["172.17.0.1:1", "192.168.1.7:1", "8.8.8.8:1"]);
        let expected = addrs(&["192.168.1.7:1", "8.8.8.8:1", "172.17.0.1:1"]);
        assert_eq!(in_dial_order(given, bridge), expected);
    }

    #[test]
    fn a_scope_is_kept_for_dialling_and_told_to_nobody() {
        let scoped = addrs(&["[fe80::1%7]:9"]);
        assert_eq!(in_dial_order(scoped.clone(), |_| false), scoped);
        assert_eq!(reachable(&scoped, &[]), addrs(&["[fe80::1]:9"]).into_iter().collect());
    }

    #[test]
    fn loopback_is_always_among_our_addresses() {
        let many = (0..40).map(|n| HostAddr { ip: [10, 0, 0, n].into(), bridge: n > 5 });
        let told = reachable(&addrs(&["0.0.0.0:7", "[::]:8"]), &many.collect::<Vec<_>>());
        assert!(told.contains(&addrs(&["10.0.0.0:7"])[0]), "the first of the host");
        assert!(told.contains(&addrs(&["127.0.0.1:7"])[0]));
        assert_eq!(told.contains(&addrs(&["[::1]:8"])[0]), has_loopback_v6());
        assert!(told.len() <= limits::ADDRS_PER_PEER);
        assert!(told.iter().all(|addr| !addr.ip().is_unspecified()));
        assert_eq!(
            reachable(&addrs(&["127.0.0.1:7"]), &[]),
            addrs(&["127.0.0.1:7"]).into_iter().collect()
        );
    }
}
