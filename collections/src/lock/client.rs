//! The claims of clients that are not members, for `mosaik-json` (LOCK-06, LOCK-07).
//!
//! All of a claim is in the log, so that any writer can continue what another has begun.

use std::{time::Duration, vec::Vec};

use futures_util::future::select;
use mosaik_driver::groups::Index;
use mosaik_proto::{
    PeerId,
    collections::{
        Blob, Lease,
        table::{Command, Condition, Step},
    },
    wire,
};

use super::Lock;
use crate::{
    Exchange, WriteFuture,
    content::lock::{ClientKeys, LockContent},
    handle::Handle,
};

/// The TTL of the entry that holds a place in the queue. It needs one only to have a lease index.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// The value of a timer whose client has been granted the lock. Any other is empty.
const GRANTED: &[u8] = &[1];

/// The claims of clients on one lock. Reads use the local replica.
#[derive(Clone, Debug)]
pub struct ClientClaims(Lock);

/// The claim of a client, which holds the lock or waits for it.
#[derive(Clone, derive_more::Debug)]
#[debug("ClientClaim {{ .. }}")]
pub struct ClientClaim {
    lock: Handle<LockContent>,
    keys: ClientKeys,
    token: u64,
}

impl<const IS_WRITER: bool> Lock<IS_WRITER> {
    /// Returns `None` for a reader.
    #[doc(hidden)]
    #[must_use]
    pub fn client_claims(&self) -> Option<ClientClaims> {
        IS_WRITER.then(|| ClientClaims(Lock(self.0.clone(), self.1)))
    }

    /// Returns the holder's token, if it is a client.
    #[doc(hidden)]
    #[must_use]
    pub fn client_token(&self) -> Option<u64> {
        let first = || {
            let (key, leased) = self.0.read(|content| content.first.clone())?;
            ClientKeys::of_claim(&key).map(|_| leased.since.0)
        };
        self.0.revoked_token().or_else(|| first().filter(|_| self.0.deleted_lease().is_none()))
    }
}

impl ClientClaims {
    /// Returns the lock.
    #[must_use]
    pub const fn lock(&self) -> &Lock {
        &self.0
    }

    /// Adds a claim that ends `ttl` after its last renewal. The version of the write is its token.
    pub fn submit(&self, client: PeerId, ttl: Duration) -> WriteFuture<()> {
        let lock = &self.0.0;
        let id = [lock.read(LockContent::session), lock.member().next_serial().to_be_bytes()];
        self.submit_id(std::array::from_fn(|at| id.as_flattened()[at]), client, ttl)
    }

    /// Returns the claim with this id.
    #[must_use]
    pub fn find_id(&self, id: [u8; 16]) -> Option<ClientClaim> {
        let keys = ClientKeys::new(&id);
        let token = self.0.0.read(|content| Some(content.table.leased(&keys.claim)?.since.0))?;
        Some(ClientClaim { lock: self.0.0.clone(), keys, token })
    }

    /// Like [`submit`](Self::submit), unless a claim has this id (LOCK-10).
    pub fn submit_id(&self, id: [u8; 16], client: PeerId, ttl: Duration) -> WriteFuture<()> {
        let lock = &self.0.0;
        let ClientKeys { claim, timer } = ClientKeys::new(&id);
        let is_new = Condition::Is(claim.clone(), None);
        let mut steps = remove_expired(lock);
        steps.push(Step::Lend(claim, wire::encode(&client).into(), Lease::of(CENTURY)));
        steps.push(Step::Lend(timer, Blob::new(), Lease::of(ttl)));
        lock.write((), Ok(Command::of(vec![is_new], steps)))
    }

    /// Returns the claim with this token.
    #[must_use]
    pub fn find(&self, token: u64) -> Option<ClientClaim> {
        let keys = self.0.0.read(|content| {
            let (since, key) = content.order.first_from(Index(token))?;
            ClientKeys::of_claim(key).filter(|_| since.0 == token)
        })?;
        Some(ClientClaim { lock: self.0.0.clone(), keys, token })
    }

    /// Returns true if a claim with a lower token holds the lock.
    #[must_use]
    pub fn is_held_before(&self, token: u64) -> bool {
        self.0.0.read(|content| {
            content.first.as_ref().is_some_and(|(_, leased)| leased.since.0 < token)
        }) || self.0.0.deleted_lease().is_some()
    }

    /// Resolves when the lock may have another holder.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        let changed = select(self.0.when().updated(), self.0.0.member().deleted_leases_changed());
        async move { _ = changed.await }
    }

    /// Ends the lease of a client that held the lock when it was deleted, if that had this token.
    #[must_use]
    pub fn release_revoked(&self, token: u64) -> Option<WriteFuture<()>> {
        self.0.0.release_revoked(token)
    }
}

impl ClientClaim {
    /// Returns true if the claim holds the lock. It then does until it ends.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.lock.read(|content| {
            content.first.as_ref().is_some_and(|(_, leased)| leased.since.0 == self.token)
        }) && self.lock.deleted_lease().is_none()
    }

    /// Resolves once the claim may have got the lock, or ended, after this call.
    pub fn moved(&self) -> impl Future<Output = ()> + Unpin + use<> {
        self.lock.moved(&self.keys.claim)
    }

    /// Returns true if the claim has not ended, and does not hold the lock.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.lock.read(|content| content.table.get(&self.keys.timer).is_some()) && !self.is_first()
    }

    /// Returns the fencing token.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// LOCK-11: restarts the timer with the holder's TTL, unless the claim has ended.
    pub fn grant(&self, ttl: Duration) -> WriteFuture<(), Exchange> {
        self.unless_ended(vec![Step::Lend(self.keys.timer.clone(), GRANTED.into(), Lease::of(ttl))])
    }

    /// Ends the claim, unless it has ended or was [granted](Self::grant).
    pub fn withdraw(&self) -> WriteFuture<(), Exchange> {
        let ClientKeys { claim, timer } = self.keys.clone();
        let is_provisional = Condition::Is(timer.clone(), Some(Blob::new()));
        self.write_if(is_provisional, vec![Step::Remove(claim), Step::Remove(timer)])
    }

    /// Restarts the TTL, and those of `others`, unless this claim has ended.
    pub fn renew(&self, others: &[Self]) -> WriteFuture<(), Exchange> {
        let mut steps = remove_expired(&self.lock);
        steps.extend(others.iter().chain([self]).map(|it| Step::Renew(it.keys.timer.clone())));
        self.unless_ended(steps)
    }

    /// Ends the claim, unless it has ended.
    pub fn release(&self) -> WriteFuture<(), Exchange> {
        let ClientKeys { claim, timer } = self.keys.clone();
        self.unless_ended(vec![Step::Remove(claim), Step::Remove(timer)])
    }

    /// Returns the lock, and a condition that holds until the claim ends.
    pub(crate) fn condition(&self) -> (&Handle<LockContent>, Condition) {
        (&self.lock, Condition::Present(self.keys.timer.clone()))
    }

    fn unless_ended(&self, steps: Vec<Step>) -> WriteFuture<(), Exchange> {
        self.write_if(self.condition().1, steps)
    }

    fn write_if(&self, condition: Condition, steps: Vec<Step>) -> WriteFuture<(), Exchange> {
        let command = Ok(Command::of(vec![condition], steps));
        self.lock.exchange((), command)
    }
}

/// In a store, no voter may have opened the lock, so that none removes these in its upkeep.
fn remove_expired(lock: &Handle<LockContent>) -> Vec<Step> {
    lock.read(|content| content.order.expired().map(Step::Remove).collect())
}
