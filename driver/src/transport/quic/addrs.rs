//! Selects the local addresses to advertise, and sorts a peer's addresses for dialling.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Mutex,
};

use mosaik_proto::{
    internal::{is_private, sorted::sort_by_key},
    limits,
};

use super::{
    interfaces::{self, HostAddr},
    loopback,
    route_check::has_route,
};
use crate::sync::watch::lock;

/// Returns up to [`limits::ADDRS_PER_PEER`] addresses at which sockets bound to `bound` are
/// reachable. Loopback addresses take priority over the interface addresses in `host`, because only
/// they always work on the same host.
fn reachable(
    bound: &[SocketAddr],
    host: &[HostAddr],
    has_loopback_v6: fn() -> bool,
) -> BTreeSet<SocketAddr> {
    let (everywhere, named): (Vec<&SocketAddr>, Vec<&SocketAddr>) =
        bound.iter().partition(|addr| addr.ip().is_unspecified());
    // An IPv6 scope is a local interface index, so it is not advertised.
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

/// Returns the index of the first bound address that has a route to `remote`.
pub(super) fn select_socket(
    bound: impl IntoIterator<Item = SocketAddr>,
    remote: SocketAddr,
) -> Option<usize> {
    bound.into_iter().position(|local| {
        local.is_ipv4() == remote.is_ipv4()
            && (loopback::reaches(remote) || has_route(local, remote))
    })
}

/// The host's interface addresses as of the last query.
#[derive(Debug, Default)]
pub(super) struct InterfaceCache(Mutex<Vec<HostAddr>>);

impl InterfaceCache {
    /// Queries the interfaces again and returns the addresses at which sockets bound to `bound` are
    /// reachable.
    pub(super) fn reachable(&self, bound: &[SocketAddr]) -> BTreeSet<SocketAddr> {
        let mut host = lock(&self.0);
        // The query fails when the process is out of file descriptors. Keep the previous result
        // then.
        if let Ok(now) = interfaces::addrs() {
            *host = now;
        }
        reachable(bound, &host, has_loopback_v6)
    }

    /// Like [`reachable`](Self::reachable), on a simulated host whose only interface has this
    /// address.
    pub(super) fn reachable_through(
        &self,
        ip: IpAddr,
        bound: &[SocketAddr],
    ) -> BTreeSet<SocketAddr> {
        let mut host = lock(&self.0);
        *host = vec![HostAddr { ip, bridge: false }];
        reachable(bound, &host, || false)
    }

    /// Returns the addresses in order of preference.
    pub(super) fn ips(&self) -> Vec<IpAddr> {
        lock(&self.0).iter().map(|addr| addr.ip).collect()
    }

    /// Sorts a peer's addresses for dialling (REACH-05). Addresses of local container bridges come
    /// last, because other hosts use the same ones. Loopback addresses also come last unless the
    /// peer has an address of this host.
    pub(super) fn in_dial_order(&self, addrs: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let host = lock(&self.0);
        let ours = |ip, bridge| host.iter().any(|addr| addr.bridge == bridge && addr.ip == ip);
        let here = addrs.iter().any(|addr| ours(addr.ip(), false));
        in_dial_order(addrs, |ip| ours(ip, true) || ip.is_loopback() && !here)
    }
}

/// Returns true if IPv6 loopback works. Binding `[::]` can succeed even when IPv6 is disabled on
/// all interfaces.
fn has_loopback_v6() -> bool {
    has_route((Ipv6Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 9).into())
}

/// Sorts addresses for dialling: loopback, private, public, and last those that are `unlikely`. The
/// sort is stable. Undialable addresses and those beyond [`limits::ADDRS_PER_PEER`] are removed.
/// IPv6 scopes are kept, because link-local addresses need them.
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
    sort_by_key(&mut order, |addr| (unlikely(addr.ip()), distance(addr.ip())));
    order
}

fn is_dialable(addr: &SocketAddr) -> bool {
    let ip = addr.ip();
    let broadcast = ip == IpAddr::V4(Ipv4Addr::BROADCAST);
    addr.port() != 0 && !ip.is_unspecified() && !ip.is_multicast() && !broadcast
}

fn distance(ip: IpAddr) -> u8 {
    match ip.is_loopback() {
        true => 0,
        false if is_private(ip) => 1,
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
    fn nearby_addresses_come_first_and_undialable_ones_are_removed() {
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
    fn a_scope_is_kept_for_dialling_but_not_advertised() {
        let scoped = addrs(&["[fe80::1%7]:9"]);
        assert_eq!(in_dial_order(scoped.clone(), |_| false), scoped);
        assert_eq!(
            reachable(&scoped, &[], has_loopback_v6),
            addrs(&["[fe80::1]:9"]).into_iter().collect()
        );
    }

    #[test]
    fn loopback_is_always_among_our_addresses() {
        let many = (0..40).map(|n| HostAddr { ip: [10, 0, 0, n].into(), bridge: n > 5 });
        let advertised =
            reachable(&addrs(&["0.0.0.0:7", "[::]:8"]), &many.collect::<Vec<_>>(), has_loopback_v6);
        assert!(
            advertised.contains(&addrs(&["10.0.0.0:7"])[0]),
            "the first interface address is kept"
        );
        assert!(advertised.contains(&addrs(&["127.0.0.1:7"])[0]));
        assert_eq!(advertised.contains(&addrs(&["[::1]:8"])[0]), has_loopback_v6());
        assert!(advertised.len() <= limits::ADDRS_PER_PEER);
        assert!(advertised.iter().all(|addr| !addr.ip().is_unspecified()));
        assert_eq!(
            reachable(&addrs(&["127.0.0.1:7"]), &[], has_loopback_v6),
            addrs(&["127.0.0.1:7"]).into_iter().collect()
        );
    }
}
