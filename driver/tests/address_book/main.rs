//! Tests of the process and host address books.
#![expect(clippy::unwrap_used, reason = "also in the helpers of tests")]

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, channel},
    },
};

use mosaik_driver::internal::book::{Found, HostBook, Look, ProcessBook, Publication, Record};
use mosaik_proto::{NetworkId, PeerId, discovery::EndpointAddr};

mod host;
mod process;

/// What the tests do with either book.
trait AddressBook {
    fn publish_in(&self, network: NetworkId, record: Record) -> Publication;

    fn resolve_in(&self, network: Option<&NetworkId>, peer: &PeerId) -> BTreeSet<SocketAddr>;

    fn look(&self, network: NetworkId, me: PeerId, found: Found) -> Look;

    fn publish(&self, record: Record) -> Publication {
        self.publish_in(net(), record)
    }

    fn resolve(&self, peer: &PeerId) -> BTreeSet<SocketAddr> {
        self.resolve_in(None, peer)
    }
}

impl AddressBook for ProcessBook {
    fn publish_in(&self, network: NetworkId, record: Record) -> Publication {
        Self::publish_in(self, network, record)
    }

    fn resolve_in(&self, network: Option<&NetworkId>, peer: &PeerId) -> BTreeSet<SocketAddr> {
        Self::resolve_in(self, network, peer)
    }

    fn look(&self, network: NetworkId, me: PeerId, found: Found) -> Look {
        self.subscribe(network, me, found)
    }
}

impl AddressBook for HostBook {
    fn publish_in(&self, network: NetworkId, record: Record) -> Publication {
        Self::publish_in(self, network, record)
    }

    fn resolve_in(&self, network: Option<&NetworkId>, peer: &PeerId) -> BTreeSet<SocketAddr> {
        Self::resolve_in(self, network, peer)
    }

    fn look(&self, network: NetworkId, me: PeerId, found: Found) -> Look {
        self.subscribe(network, me, found, Box::new(|| ()))
    }
}

fn peer(n: u8) -> PeerId {
    PeerId::from_bytes([n; 32])
}

fn addrs<const N: usize>(ports: [u16; N]) -> BTreeSet<SocketAddr> {
    ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port))).into()
}

fn record<const N: usize>(n: u8, ports: [u16; N], network: Option<NetworkId>) -> Record {
    Record { peer: peer(n), addrs: addrs(ports), network }
}

fn net() -> NetworkId {
    NetworkId::from("net")
}

fn listener() -> (Found, Receiver<Vec<EndpointAddr>>) {
    let (tx, rx) = channel();
    let tx = Mutex::new(tx);
    (Arc::new(move |peers| drop(tx.lock().unwrap().send(peers))), rx)
}

/// Subscribes as peer 9 to the nodes of [`net`]. Returns the subscription and its reports.
fn subscribe(book: &dyn AddressBook) -> (impl Sized + use<>, Receiver<Vec<EndpointAddr>>) {
    let (found, reports) = listener();
    (book.look(net(), peer(9), found), reports)
}

fn report_of(n: u8, port: u16) -> Vec<EndpointAddr> {
    vec![EndpointAddr::new(peer(n), addrs([port]))]
}

/// Checks that a key used in two networks resolves separately in each, whether listed or not.
fn one_key_has_a_separate_record_per_network(book: &dyn AddressBook, written: impl Fn()) {
    let [here, there] = ["here", "there"].map(NetworkId::from);
    let nodes = [(here, 1, None), (here, 2, Some(here)), (there, 3, None), (there, 4, Some(there))]
        .map(|(network, port, listed)| book.publish_in(network, record(1, [port], listed)));
    written();
    assert_eq!(book.resolve_in(Some(&here), &peer(1)), addrs([1, 2]));
    assert_eq!(book.resolve_in(Some(&there), &peer(1)), addrs([3, 4]));
    assert_eq!(book.resolve_in(Some(&net()), &peer(1)), addrs([]));
    assert_eq!(book.resolve(&peer(1)), addrs([1, 2, 3, 4]));
    drop(nodes);
    written();
    assert_eq!(book.resolve_in(Some(&here), &peer(1)), addrs([]));
}

#[test]
fn one_key_has_a_separate_record_per_network_in_a_process() {
    one_key_has_a_separate_record_per_network(&ProcessBook::isolated(), || {});
}
