//! The service as which a node is announced on the local network (RFC 6763).
//!
//! ```text
//! _<hash of the network>._sub._mosaik._udp.local.  PTR  <id>._mosaik._udp.local.
//! <id>._mosaik._udp.local.                         SRV  the port for IPv4
//!                                                  TXT  v=1  id=<all of the id>  p6=<the port for IPv6>
//! <id>.local.                                      A, AAAA
//! ```

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use mdns_sd::{ResolvedService, ServiceInfo};
use mosaik_proto::{NetworkId, PeerId, limits};

use crate::book::Record;

const SERVICE: &str = "_mosaik._udp.local.";
/// Digits of the id that fit into a label.
const LABEL: usize = 40;

/// A peer that is announced, and its addresses.
pub(super) type Heard = (PeerId, BTreeSet<SocketAddr>);

/// The name under which nodes of this network are found. It tells those who know the network, and nobody else.
pub(super) fn topic(network: &NetworkId) -> String {
    let hash = blake3::Hasher::new().update(b"mosaik mdns 1").update(network.as_bytes()).finalize();
    format!("_{}._sub.{SERVICE}", &hash.to_hex()[..32])
}

/// The service of a node. `None` if it answers at no address that others on the wire could use.
pub(super) fn write(network: &NetworkId, record: &Record) -> Option<ServiceInfo> {
    let useful = || record.addrs.iter().filter(|addr| !addr.ip().is_loopback());
    let port = |v4: bool| useful().find(|addr| addr.is_ipv4() == v4).map(SocketAddr::port);
    let (four, six) = (port(true), port(false));
    let main = four.or(six)?;
    let addrs: Vec<IpAddr> = useful()
        .filter(|addr| Some(addr.port()) == if addr.is_ipv4() { four } else { six })
        .map(SocketAddr::ip)
        .collect();
    let id = record.peer.to_string();
    let name = id.get(..LABEL)?;
    let text = [("v", "1".to_owned()), ("id", id.clone()), ("p6", six.unwrap_or(0).to_string())];
    let host = format!("{name}.local.");
    let mut service =
        ServiceInfo::new(&topic(network), name, &host, &addrs[..], main, &text[..]).ok()?;
    // The name is a part of a key: nobody else has it.
    service.set_requires_probe(false);
    Some(service)
}

/// The peer that a service announces. `None` if it has no address that could be dialled, or is of another version.
pub(super) fn read(service: &ResolvedService) -> Option<Heard> {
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

/// True for an address that another host can have. Those that need a scope are not announced.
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

    /// The peer that others read from the service of a node with these addresses.
    fn heard(addrs: &[&str]) -> Option<Heard> {
        let service = write(&NetworkId::from("a"), &record(addrs))?;
        read(&service.as_resolved_service())
    }

    #[test]
    fn reach_21_a_service_says_where_a_node_is() {
        let addrs = ["10.0.0.1:4400", "[2001:db8::1]:4401", "127.0.0.1:4400"];
        let (peer, told) = heard(&addrs).expect("it can be dialled");
        assert_eq!(peer, record(&addrs).peer);
        assert_eq!(told, record(&addrs[..2]).addrs);
        assert_eq!(
            heard(&["[2001:db8::1]:9"]).map(|it| it.1),
            Some(record(&["[2001:db8::1]:9"]).addrs)
        );
        assert_eq!(heard(&["127.0.0.1:4400", "[::1]:4400"]), None, "nobody else can use these");
    }

    #[test]
    fn reach_20_networks_are_apart() {
        let names = ["a", "b"].map(|name| topic(&NetworkId::from(name)));
        assert_ne!(names[0], names[1]);
        assert!(names.iter().all(|name| name.split('.').all(|label| label.len() < 64)));
        let service = write(&NetworkId::from("a"), &record(&["10.0.0.1:1"])).expect("a service");
        assert_eq!(service.get_subtype().as_deref(), Some(&*names[0]));
    }
}
