//! The lease that a lock's holder had when the lock's group was deleted (GRP-149).

use mosaik_driver::internal::AdminDeletedLocks;
use mosaik_proto::{groups::DeletedLease, ids::UniqueId};

use crate::{
    content::lock::{LockContent, STANDALONE},
    handle::Handle,
};

impl Handle<LockContent> {
    /// Returns a lease from an earlier generation of the group, which keeps this lock from being granted.
    pub(super) fn deleted_lease(&self) -> Option<DeletedLease> {
        self.admin().deleted_lease(&|| self.id_in_group())
    }

    fn id_in_group(&self) -> UniqueId {
        self.store().map_or(STANDALONE, |(group, binding)| group.read(|it| binding.part(it).id()))
    }
}
