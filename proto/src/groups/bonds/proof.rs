//! Creating and verifying the proofs that authenticate announcements.

use super::*;

/// Verifies the proof on a peer's announcement and decodes the announcement.
pub(super) fn verify(
    prover: &Prover,
    binding: &[u8; 32],
    sender: &PeerId,
    end: End,
    sealed: &[u8],
) -> Result<Announcement, Refusal> {
    let (&proof, bytes) = sealed.split_first_chunk().ok_or(CloseCode::PROTOCOL_VIOLATION)?;
    // Hashes are compared in constant time.
    let right = prover.proof(binding, sender, end, bytes);
    if right != blake3::Hash::from_bytes(proof) {
        return Err(CloseCode::GROUP_NOT_FOUND);
    }
    wire::decode(bytes).map_err(|_| CloseCode::PROTOCOL_VIOLATION)
}

/// Encodes this member's announcement, and prefixes its proof for this bond.
pub(super) fn seal_for(bond: &Bond, mine: &Announcement, me: PeerId) -> Vec<u8> {
    seal(&bond.prover, bond, me, &wire::encode(mine))
}

/// Prefixes an encoded announcement of this member with its proof.
pub(super) fn seal(prover: &Prover, bond: &Bond, me: PeerId, announcement: &[u8]) -> Vec<u8> {
    let proof = prover.proof(&bond.binding, &me, bond.end, announcement);
    [&proof.as_bytes()[..], announcement].concat()
}
