//! The file in which a node keeps the revoked tickets of each issuer (TKT-26).

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use mosaik_proto::{Digest, internal::validators::Revoked, wire};
use mosaik_storage::internal::Directory;

use super::checked_file;
use crate::sync::watch::lock;

/// The name of the file in a data directory.
pub(super) const FILE: &str = "revocations";

/// The revocations that are in the file, or on their way there.
#[derive(Debug, Default)]
pub(crate) struct RevocationFile {
    issuers: Mutex<BTreeMap<Digest, Revoked>>,
    /// Set while a write is due. Whoever sets it schedules that write.
    is_unsaved: AtomicBool,
    pub(crate) is_failing: AtomicBool,
    /// Serializes the writes, which validators must not wait for.
    writing: Mutex<()>,
}

impl RevocationFile {
    /// Adds the revocations in the file of `dir`. Blocks.
    pub(super) fn load(&self, dir: &Path) -> io::Result<()> {
        let stored = checked_file::read(&Directory::read_only(dir), FILE)
            .and_then(|bytes| wire::decode(&bytes).map_err(|_| io::ErrorKind::InvalidData.into()));
        let stored: Vec<(Digest, Revoked)> = stored.or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(Vec::new()),
            kind => Err(io::Error::new(kind, format!("cannot read `{FILE}` ({error}); put back a copy, or delete it and revoke the tickets again"))),
        })?;
        for (issuer, revoked) in stored {
            lock(&self.issuers).entry(issuer).or_default().add(&revoked);
        }
        Ok(())
    }

    /// Writes the file if a write is due. Returns false if the caller must try again. Blocks.
    pub(crate) fn save(&self, dir: &Path) -> bool {
        let _writing = lock(&self.writing);
        if !self.is_unsaved.swap(false, SeqCst) {
            return true;
        }
        let bytes = wire::encode(&*lock(&self.issuers));
        let result = checked_file::replace(&Directory::new(dir), FILE, &bytes);
        if let (false, Err(error)) = (self.is_failing.swap(result.is_err(), SeqCst), &result) {
            tracing::error!(%error, "cannot write the file `{FILE}`; validators with a revocation list reject every ticket until the data directory is writable");
        }
        result.is_ok() || self.is_unsaved.swap(true, SeqCst)
    }

    /// Lends out the revocations of an issuer. Returns true if the caller must schedule a write.
    pub(crate) fn change(&self, issuer: &Digest, act: &mut dyn FnMut(&mut Revoked)) -> bool {
        let mut issuers = lock(&self.issuers);
        let revoked = issuers.entry(*issuer).or_default();
        // Entries are only added or all cleared, so every change shows in this summary.
        let before = (revoked.single.len(), revoked.before);
        act(revoked);
        before != (revoked.single.len(), revoked.before) && !self.is_unsaved.swap(true, SeqCst)
    }
}
