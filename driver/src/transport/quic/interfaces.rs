//! Lists the IP addresses of this host's network interfaces in order of preference.
#![allow(clippy::disallowed_methods, reason = "this describes the real machine")]

use std::{io, net::IpAddr};

use if_addrs::{IfAddr, Interface};
use mosaik_proto::internal::sorted::sort_by_key;

/// The IP address of a local network interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HostAddr {
    pub(super) ip: IpAddr,
    /// True if the interface is a bridge for containers or virtual machines.
    pub(super) bridge: bool,
}

/// Name prefixes of bridge interfaces for containers and virtual machines.
const BRIDGES: [&str; 14] = [
    "br-", "cali", "cbr", "cni", "docker", "flannel", "incusbr", "kube-", "lxcbr", "lxdbr",
    "podman", "vboxnet", "virbr", "vmnet",
];

/// Returns the addresses of the interfaces that are up, with default-route interfaces first and
/// container bridges last. Loopback and IPv6 link-local addresses are omitted.
///
/// # Errors
/// Fails if the interfaces cannot be listed, for example when the process is out of file
/// descriptors.
pub(super) fn addrs() -> io::Result<Vec<HostAddr>> {
    let interfaces = if_addrs::get_if_addrs()?.into_iter().filter(Interface::is_oper_up);
    let useful = interfaces.map(|interface| (interface.ip(), interface.name));
    let useful: Vec<_> = useful.filter(|(ip, _)| is_useful(*ip)).collect();
    let default = if useful.len() > 1 { default_routes() } else { Vec::new() };
    Ok(in_order(useful, &default))
}

/// Returns true if a node with these addresses runs on another host of a directly attached network.
///
/// A node lists its loopback addresses too, and this host may have had other addresses in other
/// networks, so neither says where it runs. Other hosts have the same bridge addresses.
pub(crate) fn is_neighbour(ips: &[IpAddr]) -> bool {
    let mut own = if_addrs::get_if_addrs().unwrap_or_default();
    own.retain(|interface| is_useful(interface.ip()) && !is_bridge(&interface.name));
    let is_attached = |ip: &IpAddr| {
        own.iter().any(|interface| match (&interface.addr, *ip) {
            (IfAddr::V4(own), IpAddr::V4(ip)) => own.ip & own.netmask == ip & own.netmask,
            (IfAddr::V6(own), IpAddr::V6(ip)) => own.ip & own.netmask == ip & own.netmask,
            _ => false,
        })
    };
    ips.iter().any(is_attached) && !own.iter().any(|interface| ips.contains(&interface.ip()))
}

fn in_order(mut addrs: Vec<(IpAddr, String)>, default: &[String]) -> Vec<HostAddr> {
    sort_by_key(&mut addrs, |(_, name)| (!default.contains(name), is_bridge(name)));
    addrs.into_iter().map(|(ip, name)| HostAddr { ip, bridge: is_bridge(&name) }).collect()
}

fn is_bridge(name: &str) -> bool {
    BRIDGES.iter().any(|bridge| name.starts_with(bridge))
}

fn is_useful(ip: IpAddr) -> bool {
    let scoped = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    !ip.is_unspecified() && !ip.is_loopback() && !scoped
}

/// Returns the names of the interfaces that have a default route. The list is empty except on
/// Linux.
fn default_routes() -> Vec<String> {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let (v4, v6) = (read("/proc/net/route"), read("/proc/net/ipv6_route"));
    named_in(&v4, &v6)
}

/// Parses Linux's IPv4 and IPv6 routing tables and returns the interfaces of the default routes.
fn named_in(v4: &str, v6: &str) -> Vec<String> {
    let fields = |line: &str| line.split_whitespace().map(String::from).collect::<Vec<_>>();
    let v4 = v4.lines().map(fields).filter_map(|fields| match &fields[..] {
        // Name, destination, gateway, flags, references, uses, metric, mask.
        [name, to, _, _, _, _, _, mask, ..] if is_zero(to) && is_zero(mask) => Some(name.clone()),
        _ => None,
    });
    let v6 = v6.lines().map(fields).filter_map(|fields| match &fields[..] {
        // The name is the last field. The table also lists unreachable networks, as routes of `lo`.
        [to, length, .., name] if is_zero(to) && is_zero(length) && name != "lo" => {
            Some(name.clone())
        }
        _ => None,
    });
    v4.chain(v6).collect()
}

fn is_zero(digits: &str) -> bool {
    digits.bytes().all(|digit| digit == b'0')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_comes_first_and_bridges_last() {
        let v4 = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n\
                  wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n\
                  docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n";
        let zero = "0".repeat(32);
        let v6 = format!(
            "{zero} 00 {zero} 00 {zero} ffffffff 00000001 00000000 00200200 lo\n\
             {zero} 00 {zero} 00 fe800000000000000000000000000001 00000400 1 0 00000003 eth1\n"
        );
        let default = named_in(v4, &v6);
        assert_eq!(default, ["wlan0", "eth1"]);
        let names = ["docker0", "tun0", "eth1", "br-1f", "wlan0"];
        let addrs = names.iter().zip(1..).map(|(name, n)| ([10, 0, 0, n].into(), (*name).into()));
        let order = in_order(addrs.collect(), &default);
        let ips: Vec<IpAddr> = order.iter().map(|addr| addr.ip).collect();
        assert_eq!(ips, [3, 5, 2, 1, 4].map(|n| IpAddr::from([10, 0, 0, n])));
        assert!(order[3].bridge && !order[2].bridge);
    }
}
