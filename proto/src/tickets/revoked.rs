//! What a revocation list shares with the node that stores it (TKT-26).

use alloc::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{ids::Digest, time::UnixMillis};

/// A set of revoked tickets.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Revoked {
    /// Hashes of the revoked ids and subjects, so that every entry has the same size.
    pub single: BTreeSet<Digest>,
    /// Tickets that were issued before this time are revoked.
    pub before: Option<UnixMillis>,
}

impl Revoked {
    /// Adds the revocations of `other`.
    pub fn add(&mut self, other: &Self) {
        self.single.extend(&other.single);
        self.before = self.before.max(other.before);
    }
}

/// Keeps the revocations of each issuer across restarts.
pub trait RevocationStore: Send + Sync {
    /// Lends out the revocations of `issuer`, and stores a change in the background. Does not block.
    /// Returns false while storing fails.
    fn access(self: Arc<Self>, issuer: &Digest, act: &mut dyn FnMut(&mut Revoked)) -> bool;
}
