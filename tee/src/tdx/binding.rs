//! Computes the report data that binds a quote to a peer, a network and a validity period.

use mosaik_proto::{NetworkId, PeerId, ids::Digest, time::UnixMillis};

/// The domain separation tag of the report data hash.
const TAG: &[u8] = b"mosaik.tee.tdx.ticket.v2";

/// Returns the report data for a ticket: a 32-byte hash of the four arguments, followed by 32
/// zeros.
pub(super) fn report_data(
    peer: &PeerId,
    network: &NetworkId,
    from: UnixMillis,
    until: Option<UnixMillis>,
) -> [u8; 64] {
    let until = until.map(|until| until.0.to_le_bytes());
    let until = until.as_ref().map_or(&[][..], |until| until);
    let mut bytes = Vec::with_capacity(160);
    for part in [TAG, peer.as_bytes(), network.as_bytes(), &from.0.to_le_bytes(), until] {
        let length = u32::try_from(part.len()).expect("short parts");
        bytes.extend(length.to_le_bytes());
        bytes.extend(part);
    }
    let mut data = [0; 64];
    data[..32].copy_from_slice(Digest::hash(&bytes).as_bytes());
    data
}
