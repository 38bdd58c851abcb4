//! The peers of the fuzz targets, with their signed entries and the stream they share.

use core::net::SocketAddr;
use std::sync::LazyLock;

use mosaik_proto::{
    NetworkId, PeerId,
    crypto::SecretKey,
    discovery::{EndpointAddr, LocalEntry, SignedPeerEntry, Tombstone},
    ids::{StreamId, Tag, TicketClass},
    internal::abilities,
    tickets::Ticket,
    time::UnixMillis,
};

/// Wall time when a run starts.
pub(crate) const WALL: u64 = 1_000_000_000;
/// All peers; the last is the node itself.
pub(crate) const PEERS: usize = 8;
/// The index of the node itself.
pub(crate) const ME: usize = PEERS - 1;
/// Entries of each peer.
pub(crate) const VERSIONS: usize = 6;

static ALL: LazyLock<Vec<Peer>> = LazyLock::new(|| (0..PEERS).map(Peer::new).collect());

pub(crate) struct Peer {
    pub(crate) id: PeerId,
    key: SecretKey,
    pub(crate) entries: Vec<SignedPeerEntry>,
    pub(crate) tombstones: Vec<Tombstone>,
}

pub(crate) fn peer(at: usize) -> &'static Peer {
    &ALL[at % PEERS]
}

pub(crate) fn network() -> NetworkId {
    NetworkId::from("test")
}

pub(crate) fn stream() -> StreamId {
    StreamId::from("s")
}

/// The editable entry of the node under test.
pub(crate) fn me() -> LocalEntry {
    built_in(network(), &peer(ME).key, WALL)
}

/// Returns the first entry of a node on the built-in driver.
fn built_in(network: NetworkId, key: &SecretKey, wall: u64) -> LocalEntry {
    let mut entry = LocalEntry::new(network, key.clone(), UnixMillis(wall));
    let edited = entry.edit(UnixMillis(wall), |draft| draft.set_abilities(abilities::BUILT_IN));
    assert_eq!(edited, Ok(true));
    entry
}

impl Peer {
    fn new(at: usize) -> Self {
        let key = SecretKey::from_bytes(&[at as u8 + 1; 32]);
        let mut local = built_in(network(), &key, WALL);
        let mut entries = vec![local.signed().clone()];
        let edited = local.edit(UnixMillis(WALL), |draft| {
            draft.streams().insert(stream());
        });
        assert_eq!(edited, Ok(true));
        entries.push(local.signed().clone());
        let edited = local.edit(UnixMillis(WALL + 1_000), |draft| {
            draft.addrs().extend([1, 2].map(|n| SocketAddr::from(([127, 0, 0, n], 9))));
            draft.tags().extend((0..40u8).map(|n| Tag::from_bytes([n; 32])));
            draft.add_ticket(Ticket::new(TicketClass::from("pass"), vec![7; 100].into()));
        });
        assert_eq!(edited, Ok(true));
        entries.push(local.signed().clone());
        let tombstones = entries_end(&local);
        // Entries of a later start, of another network, and dated far ahead.
        let others = [
            (network(), WALL + 5_000),
            (NetworkId::from("other"), WALL),
            (network(), u64::MAX >> 1),
        ];
        entries
            .extend(others.map(|(network, wall)| built_in(network, &key, wall).signed().clone()));
        assert_eq!(entries.len(), VERSIONS);
        Self { id: key.public(), key, entries, tombstones }
    }

    pub(crate) fn address(&self) -> EndpointAddr {
        EndpointAddr::new(self.id, [([127, 0, 0, 1], 7).into()])
    }
}

/// Returns two leave messages: one dated now and one in the far future.
fn entries_end(local: &LocalEntry) -> Vec<Tombstone> {
    [WALL, u64::MAX >> 1].map(|wall| local.depart(UnixMillis(wall))).into()
}
