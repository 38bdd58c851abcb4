//! The lease of a lock's holder, which outlives a deletion of the lock (LOCK-08, GRP-149).

use std::{time::Duration, vec::Vec};

use mosaik_driver::internal::LockLease;
use mosaik_proto::{
    PeerId,
    collections::{
        Blob, Lease, Leased, Table,
        table::{Command, Condition, Step},
    },
    ids::UniqueId,
    wire,
};

use super::{ClientKeys, oldest};

/// The key of the claim that a deletion leaves behind. No caller has it, so none can renew it.
const REVOKED: &[u8] = b"revoked";

/// The caller that holds a lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holder {
    pub(crate) peer: PeerId,
    pub(crate) token: u64,
    pub(crate) lease: Lease,
}

impl Holder {
    /// Returns the holder of the lock with this table.
    pub(crate) fn of(table: &Table) -> Option<Self> {
        let (key, Leased { lease, since }) = oldest(table)?;
        if &key[..] == REVOKED {
            return Self::revoked(table);
        }
        if let Lease::While(session) = lease {
            return Some(Self { peer: session.peer, token: since.0, lease });
        }
        let lease = table.leased(&ClientKeys::of_claim(&key)?.timer)?.lease;
        Some(Self { peer: wire::decode(table.get(&key)?).ok()?, token: since.0, lease })
    }

    /// Returns the holder that a deletion has left behind.
    pub(crate) fn revoked(table: &Table) -> Option<Self> {
        let (peer, token) = wire::decode(table.get(REVOKED)?).ok()?;
        Some(Self { peer, token, lease: table.leased(REVOKED)?.lease })
    }

    /// Returns the command that leaves this holder's lease in an empty table.
    pub(crate) fn revocation(self) -> Command {
        Command::of(Vec::new(), vec![Step::Lend(Blob::from(REVOKED), self.value(), self.lease)])
    }

    /// Returns the command that ends the lease of that [revocation](Self::revocation).
    pub(crate) fn release(self) -> Command {
        let is_same = Condition::Is(Blob::from(REVOKED), Some(self.value()));
        Command::of(vec![is_same], vec![Step::Remove(Blob::from(REVOKED))])
    }

    /// Returns the lease, for the deletion of the group that has this lock.
    pub(crate) fn lease_on(self, lock: UniqueId) -> LockLease {
        let (member, time) = match self.lease {
            Lease::While(session) => (Some(session.peer), session.timeout()),
            Lease::For(ms) => (None, Duration::from_millis(ms)),
        };
        LockLease { lock, token: self.token, member, time }
    }

    fn value(self) -> Blob {
        wire::encode(&(self.peer, self.token)).into()
    }
}
