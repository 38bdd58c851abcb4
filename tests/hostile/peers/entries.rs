//! Builds peer entries field by field, so that tests can make any field invalid.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::LazyLock,
    time::SystemTime,
};

use mosaik::{
    Bytes, NetworkId, PeerId, SecretKey, StreamId, Tag, UniqueId,
    proto::{
        discovery::PeerEntryVersion,
        time::UnixMillis,
        wire::{self, PROTOCOL_VERSION},
    },
};

/// Returns the current wall-clock time.
pub(crate) fn wall() -> UnixMillis {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
    UnixMillis(now.as_millis() as u64)
}

/// The fields of an entry in wire order (`proto/src/discovery/entry.rs`).
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct Fields {
    pub(crate) protocol: u16,
    pub(crate) network: NetworkId,
    pub(crate) version: PeerEntryVersion,
    pub(crate) wall: UnixMillis,
    pub(crate) started: UnixMillis,
    pub(crate) id: PeerId,
    pub(crate) addrs: BTreeSet<SocketAddr>,
    pub(crate) tags: BTreeSet<Tag>,
    pub(crate) streams: BTreeSet<StreamId>,
    pub(crate) functions: BTreeSet<UniqueId>,
    pub(crate) groups: BTreeSet<UniqueId>,
    pub(crate) tickets: BTreeMap<UniqueId, ()>,
}

impl Fields {
    /// The fields that an honest peer with this key would sign.
    pub(crate) fn honest(network: NetworkId, key: &SecretKey) -> Self {
        let wall = wall();
        Self {
            protocol: PROTOCOL_VERSION,
            network,
            version: PeerEntryVersion { incarnation: wall.0, counter: 0 },
            wall,
            started: wall,
            id: key.public(),
            addrs: BTreeSet::new(),
            tags: BTreeSet::new(),
            streams: BTreeSet::new(),
            functions: [abilities(BASELINE)].into(),
            groups: BTreeSet::new(),
            tickets: BTreeMap::new(),
        }
    }

    /// Returns the fields of a valid entry whose address is unreachable.
    pub(crate) fn nowhere(network: NetworkId, key: &SecretKey) -> Self {
        let mut fields = Self::honest(network, key);
        static NOWHERE: LazyLock<SocketAddr> = LazyLock::new(mosaik_testkit::reserved_addr);
        fields.addrs.insert(*NOWHERE);
        fields
    }

    /// The signed entry as it goes over the wire.
    pub(crate) fn signed(&self, key: &SecretKey) -> Vec<u8> {
        signed(&wire::encode(self), key)
    }
}

/// LINK-49: the abilities without which a node refuses a peer.
pub(crate) const BASELINE: u128 = 0x0001_003b_96b4_2500_b296_feff;

/// DISC-09: returns the note that lists these abilities.
pub(crate) fn abilities(bits: u128) -> UniqueId {
    let note = [&b"\0mosaik\0\x01"[..], &bits.to_le_bytes(), &[0; 7]].concat();
    UniqueId::from_bytes(note.try_into().expect("32 bytes"))
}

/// Signs any payload as an entry.
pub(crate) fn signed(payload: &[u8], key: &SecretKey) -> Vec<u8> {
    let signature = key.sign("mosaik v1 peer entry", payload);
    wire::encode(&(Bytes::copy_from_slice(payload), signature)).to_vec()
}

/// Encodes a `HELLO` payload with this entry.
pub(crate) fn hello(version: u16, network: NetworkId, serial: u64, entry: &[u8]) -> Vec<u8> {
    let mut payload = wire::encode(&(version, network, serial)).to_vec();
    payload.extend_from_slice(entry);
    payload
}

/// Encodes an entry as an item of a discovery frame.
pub(crate) fn item(entry: &[u8]) -> Vec<u8> {
    [&[0], entry].concat()
}
