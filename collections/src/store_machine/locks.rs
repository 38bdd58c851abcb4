//! Keeps a deleted lock from being granted while its holder's lease can run (LOCK-08).

use mosaik_driver::groups::{ApplyContext, Index};
use mosaik_proto::collections::{Blob, Table, store::Part};

use super::{Command, StoreMachine, encoded};
use crate::{
    catalog,
    content::{
        Content,
        lock::{LockContent, holder::Holder},
    },
};

/// Marks a deletion that keeps the leases of locks. No deletion has this index.
const KEEPS_LEASES: Index = Index(u64::MAX);

/// Like [`Command::since`], for a deletion that keeps the leases of locks.
pub(crate) fn keeping_leases(command: Command, deletion: Index) -> Command {
    Command::Since(KEEPS_LEASES, Box::new(Command::Since(deletion, Box::new(command))))
}

impl StoreMachine {
    /// Returns the holder that the deletion of the lock with this name has left behind.
    pub(crate) fn revoked_holder(&self, prefix: &Blob) -> Option<Holder> {
        Some(self.find_holder(prefix, Holder::revoked)?.1)
    }

    /// Returns the holder whose lease a command keeps if it deletes that holder's lock.
    pub(super) fn holder_to_keep(&self, command: &Command) -> Option<(Part, Holder)> {
        let Command::Since(KEEPS_LEASES, command) = command else { return None };
        let Command::Since(_, command) = &**command else { return None };
        let Command::Delete { prefix, .. } = &**command else { return None };
        self.find_holder(prefix, Holder::of)
    }

    /// Makes the holder's lease the first claim on the next lock, if the lock was deleted.
    pub(super) fn keep_lease(&mut self, part: Part, holder: Holder, context: &dyn ApplyContext) {
        if !self.has_data(&part)
            && let Some(command) = encoded(&holder.revocation())
        {
            self.write(part, &command, context);
        }
    }

    /// Looks into the lock with the name that `prefix` begins with.
    fn find_holder(
        &self,
        prefix: &Blob,
        find: fn(&Table) -> Option<Holder>,
    ) -> Option<(Part, Holder)> {
        let types = LockContent::types().signature();
        let part = Part::new(LockContent::KIND, catalog::name_id(prefix)?, types);
        let parts = self.read_parts();
        Some((part, find(parts.get(&part)?.table()?)?))
    }
}
