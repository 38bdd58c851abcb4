//! The lease that a lock's holder had when the lock or its group was deleted (LOCK-08, GRP-149).

use mosaik_proto::{
    collections::{Lease, table::Command},
    ids::UniqueId,
    internal::DeletedLease,
};

use crate::{
    WriteFuture,
    content::lock::{LockContent, STANDALONE, holder::Holder},
    handle::Handle,
};

impl Handle<LockContent> {
    /// Returns a lease from an earlier generation of the group, which keeps this lock from being granted.
    pub(super) fn deleted_lease(&self) -> Option<DeletedLease> {
        self.member().deleted_lease(&|| self.id_in_group())
    }

    /// Returns the token of a client that held the lock when it was deleted, while its lease runs.
    pub(super) fn revoked_token(&self) -> Option<u64> {
        let in_log = self.revoked_client().map(|holder| holder.token);
        in_log.or_else(|| self.deleted_lease()?.client_token())
    }

    /// Ends such a lease. Returns `None` if there is none with this token.
    pub(super) fn release_revoked(&self, token: u64) -> Option<WriteFuture<()>> {
        if let Some(holder) = self.revoked_client().filter(|holder| holder.token == token) {
            return Some(self.write((), Ok(holder.release())));
        }
        let lease = self.deleted_lease().filter(|lease| lease.client_token() == Some(token))?;
        self.member().release_deleted_lease(lease);
        // The core takes the release first, so the lock is free here when this write resolves.
        Some(self.write((), Ok(Command::Remove(Vec::new()))))
    }

    fn revoked_client(&self) -> Option<Holder> {
        self.read(|it| Holder::revoked(&it.table)).filter(|it| matches!(it.lease, Lease::For(_)))
    }

    fn id_in_group(&self) -> UniqueId {
        self.store().map_or(STANDALONE, |(group, binding)| group.read(|it| binding.part(it).id()))
    }
}
