//! Connects the revocation lists of validators to the node's data directory (TKT-26).

use std::sync::{Arc, atomic::Ordering::SeqCst};

use mosaik_proto::{
    Digest,
    internal::validators::{RevocationStore, Revoked},
};

use super::Shared;
use crate::data_dir::RETRY_INTERVAL;

impl RevocationStore for Shared {
    fn access(self: Arc<Self>, issuer: &Digest, act: &mut dyn FnMut(&mut Revoked)) -> bool {
        let Some(dir) = &self.data_dir else { return true };
        if dir.revocations.change(issuer, act) {
            save_in_background(Arc::clone(&self));
        }
        !dir.revocations.is_failing.load(SeqCst)
    }
}

/// Tries until the file is written or the node shuts down, which makes the last attempt.
fn save_in_background(shared: Arc<Shared>) {
    shared.background.clone().run(move || {
        let Some(dir) = shared.data_dir.as_ref().filter(|it| !it.is_shutting_down()) else {
            return;
        };
        if !dir.is_held() || !dir.revocations.save(dir.dir()) {
            let (at, background) =
                (shared.background.now() + RETRY_INTERVAL, shared.background.clone());
            background.call_at(at, std::future::pending(), || save_in_background(shared));
        }
    });
}
