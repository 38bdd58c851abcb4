//! Connects the revocation lists of validators (TKT-26) and the deny list (LINK-51) to the node's
//! data directory.

use std::sync::Arc;

use mosaik_proto::{
    Digest, PeerId,
    internal::validators::{RevocationStore, Revoked},
};

use super::Shared;
use crate::data_dir::{DataDirectory, RETRY_INTERVAL};

impl RevocationStore for Shared {
    fn access(self: Arc<Self>, issuer: &Digest, act: &mut dyn FnMut(&mut Revoked)) -> bool {
        let Some(dir) = &self.data_dir else { return true };
        if dir.revocations.change(|all| all.change(issuer, act)) {
            save_in_background(Arc::clone(&self), |dir| dir.revocations.save(dir.dir()));
        }
        !dir.revocations.is_failing()
    }
}

impl Shared {
    /// Denies or forgives peers, in the admission policy and in the data directory.
    pub(crate) fn set_denied(self: &Arc<Self>, peers: &[PeerId], is_denied: bool) {
        let mut must_save = false;
        self.change_policy(|policy| {
            for peer in peers {
                if is_denied {
                    policy.denied().insert(*peer);
                } else {
                    policy.denied().remove(peer);
                }
            }
            // The policy is locked, so concurrent calls change both lists in the same order.
            if let Some(dir) = &self.data_dir {
                must_save = dir.denied.change(|list| list.set(peers, is_denied));
            }
        });
        if must_save {
            save_in_background(Arc::clone(self), |dir| dir.denied.save(dir.dir()));
        }
    }

    /// Adds the stored deny list to the admission policy. Until the node has its directory's lock,
    /// another process may still change that list.
    pub(crate) fn deny_stored_peers(&self) {
        if let Some(dir) = &self.data_dir {
            self.change_policy(|policy| {
                dir.denied.read(|list| policy.denied().extend(list.peers()))
            });
        }
    }
}

/// Tries until the file is written or the node shuts down, which makes the last attempt.
fn save_in_background(shared: Arc<Shared>, save: fn(&DataDirectory) -> bool) {
    shared.background.clone().run(move || {
        let Some(dir) = shared.data_dir.as_ref().filter(|it| !it.is_shutting_down()) else {
            return;
        };
        if !dir.is_held() || !save(dir) {
            let (at, background) =
                (shared.background.now() + RETRY_INTERVAL, shared.background.clone());
            background
                .call_at(at, std::future::pending(), move || save_in_background(shared, save));
        }
    });
}
