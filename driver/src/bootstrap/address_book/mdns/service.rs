//! Encodes and decodes the DNS-SD service that announces a node on the local network (RFC 6763).
//!
//! ```text
//! _<network hash>._sub._mosaik._udp.local.  PTR  <name>._mosaik._udp.local.
//! <name>._mosaik._udp.local.                SRV  <IPv4 port>
//!                                           TXT  v=1  id=<peer id>  p6=<IPv6 port>
//! <name>.local.                             A, AAAA
//! ```

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use mdns_sd::{ResolvedService, ServiceInfo};
use mosaik_proto::{NetworkId, PeerId, limits};

use crate::bootstrap::address_book::Record;

const SERVICE: &str = "_mosaik._udp.local.";
/// The number of hex digits of the peer id in an instance name.
const LABEL: usize = 40;

/// A discovered peer and its addresses.
pub(super) type Discovered = (PeerId, BTreeSet<SocketAddr>);

/// Returns the service subtype of a network. It contains a hash, so it does not reveal the network
/// id.
pub(super) fn subtype(network: &NetworkId) -> String {
    format!("_{}._sub.{SERVICE}", &network_hash(network).to_hex()[..32])
}

fn network_hash(network: &NetworkId) -> blake3::Hash {
    blake3::Hasher::new().update(b"mosaik mdns 1").update(network.as_bytes()).finalize()
}

/// Builds a node's service. Returns `None` if the node has no address that other hosts could use.
///
/// A record also holds external addresses, which may have other ports. Only those in `interfaces`
/// are announced, unless that list is empty.
pub(super) fn write(
    network: &NetworkId,
    record: &Record,
    interfaces: &[IpAddr],
) -> Option<ServiceInfo> {
    let local = || {
        record.addrs.iter().filter(|addr| interfaces.is_empty() || interfaces.contains(&addr.ip()))
    };
    let useful = || local().filter(|addr| !addr.ip().is_loopback());
    // A socket on all interfaces has its port at several addresses, a forwarded port at only one.
    let uses = |port: &u16| local().filter(|addr| addr.port() == *port).count();
    let port = |v4: bool| {
        useful().filter(|addr| addr.is_ipv4() == v4).map(SocketAddr::port).rev().max_by_key(uses)
    };
    let (four, six) = (port(true), port(false));
    let main = four.or(six)?;
    let addrs: Vec<IpAddr> = useful()
        .filter(|addr| Some(addr.port()) == if addr.is_ipv4() { four } else { six })
        .map(SocketAddr::ip)
        .collect();
    let id = record.peer.to_string();
    // One key may be used in several networks, and each needs a service of its own.
    let name = format!("{}-{}", id.get(..LABEL)?, &network_hash(network).to_hex()[..16]);
    let text = [("v", "1".to_owned()), ("id", id), ("p6", six.unwrap_or(0).to_string())];
    let host = format!("{name}.local.");
    let mut service =
        ServiceInfo::new(&subtype(network), &name, &host, &addrs[..], main, &text[..]).ok()?;
    // The name is derived from a public key, so it cannot conflict.
    service.set_requires_probe(false);
    Some(service)
}

/// Decodes a service. Returns `None` if it has an unknown version or no dialable address.
pub(super) fn read(service: &ResolvedService) -> Option<Discovered> {
    let text = |key| service.get_property_val_str(key);
    let port = |text: &str| text.parse::<u16>().ok();
    if text("v") != Some("1") {
        return None;
    }
    let peer = text("id")?.parse().ok()?;
    let (four, six) = (service.get_port(), text("p6").and_then(port).unwrap_or(0));
    let addrs = service.get_addresses().iter().map(|ip| match ip.to_ip_addr() {
        IpAddr::V4(ip) => SocketAddr::from((ip, four)),
        IpAddr::V6(ip) => SocketAddr::from((ip, six)),
    });
    let addrs: BTreeSet<_> = addrs.filter(is_useful).take(limits::ADDRS_PER_PEER).collect();
    (!addrs.is_empty()).then_some((peer, addrs))
}

/// Returns true if an address can belong to another host and needs no IPv6 scope.
fn is_useful(addr: &SocketAddr) -> bool {
    let ip = addr.ip();
    let scoped = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    addr.port() != 0 && !scoped && !ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(addrs: &[&str]) -> Record {
        let peer = PeerId::from_bytes([7; 32]);
        let addrs = addrs.iter().map(|addr| addr.parse().expect("an address")).collect();
        Record { peer, addrs, network: None }
    }

    /// Encodes the service of a node with these addresses and decodes it again.
    fn round_trip(addrs: &[&str]) -> Option<Discovered> {
        let service = write(&NetworkId::from("a"), &record(addrs), &[])?;
        read(&service.as_resolved_service())
    }

    #[test]
    fn reach_21_a_service_carries_the_id_and_addresses() {
        let addrs = ["10.0.0.1:4400", "[2001:db8::1]:4401", "127.0.0.1:4400"];
        let (peer, decoded) = round_trip(&addrs).expect("the service has a dialable address");
        assert_eq!(peer, record(&addrs).peer);
        assert_eq!(decoded, record(&addrs[..2]).addrs);
        assert_eq!(
            round_trip(&["[2001:db8::1]:9"]).map(|it| it.1),
            Some(record(&["[2001:db8::1]:9"]).addrs)
        );
        assert_eq!(
            round_trip(&["127.0.0.1:4400", "[::1]:4400"]),
            None,
            "other hosts cannot use loopback"
        );
    }

    #[test]
    fn reach_20_external_addresses_are_not_announced() {
        let interfaces = [IpAddr::from([127, 0, 0, 1]), IpAddr::from([192, 168, 1, 2])];
        for external in ["192.0.2.7:14400", "192.168.1.2:80"] {
            let node = record(&["127.0.0.1:4400", "192.168.1.2:4400", external]);
            let service = write(&NetworkId::from("a"), &node, &interfaces).expect("a service");
            let (_, addrs) =
                read(&service.as_resolved_service()).expect("the service has a dialable address");
            assert_eq!(addrs, record(&["192.168.1.2:4400"]).addrs);
        }
    }

    #[test]
    fn reach_20_one_key_has_a_separate_service_in_each_network() {
        let [a, b] = ["a", "b"].map(|name| {
            write(&NetworkId::from(name), &record(&["10.0.0.1:1"]), &[]).expect("a service")
        });
        assert_ne!(a.get_fullname(), b.get_fullname());
        assert_ne!(a.get_hostname(), b.get_hostname());
        assert!(a.get_fullname().split('.').all(|label| label.len() < 64));
    }

    #[test]
    fn reach_20_each_network_has_its_own_subtype() {
        let names = ["a", "b"].map(|name| subtype(&NetworkId::from(name)));
        assert_ne!(names[0], names[1]);
        assert!(names.iter().all(|name| name.split('.').all(|label| label.len() < 64)));
        let service =
            write(&NetworkId::from("a"), &record(&["10.0.0.1:1"]), &[]).expect("a service");
        assert_eq!(service.get_subtype().as_deref(), Some(&*names[0]));
    }
}
