//! Identities, peer records and clocks for tests of the protocol cores.
//!
//! Peers are named by the letters `a` to `z`, in the order of their ids.

use std::sync::LazyLock;

use mosaik_proto::{
    NetworkId, PeerId,
    crypto::SecretKey,
    discovery::{Draft, LocalEntry, SignedPeerEntry},
    time::{Instant, Now, UnixMillis},
};

/// The wall-clock time at which a harness starts, which is also its peers' incarnation number.
pub const WALL: u64 = 1_000_000;

static KEYS: LazyLock<Vec<SecretKey>> = LazyLock::new(|| {
    let mut keys: Vec<_> = (0..26).map(|seed| SecretKey::from_bytes(&[seed; 32])).collect();
    keys.sort_by_key(SecretKey::public);
    keys
});

/// Returns the secret key of the peer with this name.
pub fn key(name: &str) -> &'static SecretKey {
    let letter = name.bytes().next().unwrap_or_default();
    assert!(
        name.len() == 1 && letter.is_ascii_lowercase(),
        "a peer name must be one letter, but is {name:?}"
    );
    &KEYS[usize::from(letter - b'a')]
}

/// Returns the id of the peer with this name.
pub fn id(name: &str) -> PeerId {
    key(name).public()
}

/// Returns the name of the peer with this id.
pub fn name(peer: &PeerId) -> String {
    let at = KEYS.iter().position(|key| key.public() == *peer).expect("the peer has a name");
    char::from(b'a' + at as u8).to_string()
}

/// Returns the `n`th key of a sequence, for tests that need more peers than there are names.
pub fn numbered_key(n: usize) -> SecretKey {
    let mut seed = [7; 32];
    seed[..8].copy_from_slice(&(n as u64).to_le_bytes());
    SecretKey::from_bytes(&seed)
}

/// Returns the id of the network that all test peers are in.
pub fn network() -> NetworkId {
    NetworkId::from("test")
}

/// Returns both clocks at this virtual time.
pub fn clock(mono: Instant) -> Now {
    Now { mono, wall: UnixMillis(WALL + mono.as_millis()) }
}

/// Returns the editable entry of a peer that started at `incarnation`.
pub fn local(name: &str, network: NetworkId, incarnation: u64) -> LocalEntry {
    LocalEntry::new(network, key(name).clone(), UnixMillis(incarnation))
}

/// Returns the signed entry of a peer that started at [`WALL`].
pub fn entry(name: &str) -> SignedPeerEntry {
    local(name, network(), WALL).signed().clone()
}

/// Edits a peer entry and returns its new signed version.
pub fn edited(local: &mut LocalEntry, edit: impl FnOnce(&mut Draft<'_>)) -> SignedPeerEntry {
    local.edit(UnixMillis(WALL), edit).expect("the record is small enough");
    local.signed().clone()
}
