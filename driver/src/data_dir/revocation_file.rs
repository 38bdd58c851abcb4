//! The file in which a node keeps the revoked tickets of each issuer (TKT-26).

use std::collections::BTreeMap;

use bytes::Bytes;
use mosaik_proto::{Digest, internal::validators::Revoked, wire};

use super::saved_file::Content;

/// The revocations of each issuer.
#[derive(Debug, Default)]
pub(crate) struct Revocations(BTreeMap<Digest, Revoked>);

impl Revocations {
    /// Lends out the revocations of an issuer. Returns true if they have changed.
    pub(crate) fn change(&mut self, issuer: &Digest, act: &mut dyn FnMut(&mut Revoked)) -> bool {
        let revoked = self.0.entry(*issuer).or_default();
        // Entries are only added or all cleared, so every change shows in this summary.
        let before = (revoked.single.len(), revoked.before);
        act(revoked);
        before != (revoked.single.len(), revoked.before)
    }
}

impl Content for Revocations {
    const FILE: &str = "revocations";
    const AFTER_DELETION: &str = "revoke the tickets again";
    const WHILE_FAILING: &str = "validators with a revocation list reject every ticket";

    fn encode(&self) -> Bytes {
        wire::encode(&self.0)
    }

    fn merge(&mut self, bytes: &[u8]) -> Option<()> {
        let stored: Vec<(Digest, Revoked)> = wire::decode(bytes).ok()?;
        for (issuer, revoked) in stored {
            self.0.entry(issuer).or_default().add(&revoked);
        }
        Some(())
    }
}
