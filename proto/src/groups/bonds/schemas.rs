//! The exchange of type schemas during the handshake between two members.

use alloc::{format, string::String, sync::Arc};

use super::{Announcement, Bonds, Cx, GroupId, PeerId, Refusal, wire};
use crate::{groups::Schema, wire::CloseCode};

/// The schema of this member, and the group id that all versions of its types share.
#[derive(Clone, Debug)]
pub(in crate::groups) struct Versioned {
    pub(in crate::groups) family: GroupId,
    pub(in crate::groups) schema: Arc<Schema>,
}

impl Bonds {
    pub(in crate::groups) fn set_schema(&mut self, versioned: Versioned) {
        self.versioned = Some(versioned);
    }

    /// Returns the connected members whose schema is incompatible, with their announcements and the
    /// reasons.
    pub(in crate::groups) fn mismatches(
        &self,
    ) -> impl Iterator<Item = (PeerId, &Announcement, &String)> {
        let compares = self.versioned.is_some() || self.layouts.is_some();
        let peers = compares.then(|| self.peers()).into_iter().flatten();
        peers.filter_map(|(peer, announced)| {
            Some((peer, announced, self.bond(&peer)?.mismatch.as_ref()?))
        })
    }

    /// Returns the code with which the bond with an incompatible member is refused.
    pub(in crate::groups) const fn mismatch_code(&self) -> CloseCode {
        if self.layouts.is_some() {
            CloseCode::GROUP_OTHER_TYPE
        } else {
            CloseCode::GROUP_NOT_ALLOWED
        }
    }

    /// GRP-81: sends our schema. Only peers that use the family id can read the frame.
    pub(super) fn send_schema(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(Versioned { family, schema }) = &self.versioned else { return };
        let listed = cx.env.catalog.get(peer).is_some_and(|entry| entry.is_in(family));
        if let Some(bond) = self.peers.get_mut(peer).and_then(|kept| kept.bond.as_mut())
            && (listed || bond.prover.group == *family)
        {
            bond.main.put_schema(&wire::encode(&**schema), cx);
        }
    }

    pub(super) fn on_schema(&mut self, peer: &PeerId, payload: &[u8]) -> Result<(), Refusal> {
        let theirs: Schema = wire::decode(payload).map_err(|_| CloseCode::PROTOCOL_VIOLATION)?;
        let mismatch = self.versioned.as_ref().and_then(|ours| ours.schema.mismatch(&theirs));
        let mismatch = mismatch.map(|mismatch| mismatch.explain(format!("on member {peer}")));
        if let Some(bond) = self.bond_mut(peer) {
            bond.mismatch = mismatch;
        }
        Ok(())
    }
}
