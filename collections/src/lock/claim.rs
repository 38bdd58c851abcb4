//! One request for a lock, from its submission to its release.

use std::{pin::pin, sync::Arc, time::Duration, vec::Vec};

use futures_util::{
    FutureExt,
    future::{Either, select, select_all},
};
use mosaik_driver::internal::{self, OpenClaim, SessionHold};
use mosaik_proto::collections::{
    Blob, Lease, Session,
    table::{Command, Step},
};

use crate::{
    Error,
    content::lock::{LockContent, WantedClaims},
    handle::Handle,
};

/// An entry in the queue of a lock. Dropping it removes the entry.
pub(super) struct Claim {
    pub(super) lock: Handle<LockContent>,
    /// Unique to this claim, so that a late command cannot affect another.
    pub(super) key: Blob,
    wanted: WantedClaims,
    /// The timeout of the claim's session.
    timeout: Duration,
    /// Present once the claim has held the lock.
    hold: Option<SessionHold>,
    /// Dropped after the removal was queued, so a shutdown that waits for it sends the removal.
    open: OpenClaim,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Holding(u64),
    Waiting,
    Gone,
}

impl Claim {
    /// Commits a new claim.
    pub(super) async fn submit(
        lock: &Handle<LockContent>,
        timeout: Duration,
    ) -> Result<Self, Error<()>> {
        loop {
            let member = lock.member();
            // Registered first: a shutdown then either waits for this claim, or has already refused it.
            let open = member.register_claim();
            if open.is_ending() {
                lock.member().budget().proceed().await;
                return Err(Error::NetworkDown);
            }
            let (wanted, number) =
                lock.read(|content| (Arc::clone(&content.wanted), content.session()));
            let key = Blob::from([number, member.next_serial().to_be_bytes()].concat());
            let session = Session { peer: lock.origin.peer, number }.with_timeout(timeout);
            let step = Step::Lend(key.clone(), Blob::new(), Lease::While(session));
            internal::lock(&wanted).insert(key.clone());
            // Only a read confirms a session, since a leader also takes the writes of one that it is
            // about to end. This starts the read beside the write.
            let _hold = member.hold_session();
            let timeout = session.timeout();
            let claim = Self { lock: lock.clone(), key, wanted, timeout, hold: None, open };
            match lock.write((), Ok(Command::of(Vec::new(), vec![step]))).await {
                Ok(_) => return Ok(claim),
                // The claim is removed if it was committed after all. A retry must not hide the
                // failure of an earlier write, which that result may report (GRP-154).
                Err(Error::Unknown(())) if !lock.scope().has_failure() => {}
                Err(Error::Unheard(_)) if lock.available().is_ok() => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.turn() == Place::Waiting
    }

    /// Returns true unless the claim is known to be removed, released or lost.
    pub(super) fn is_current(&self) -> bool {
        !self.open.is_ending()
            && self.place() != Place::Gone
            && internal::lock(&self.wanted).contains(&self.key)
    }

    /// Waits until the claim holds the lock, and returns its token. Returns `None` if it was removed.
    pub(super) async fn wait_for_turn(&mut self) -> Result<Option<u64>, Error<()>> {
        let (member, when) = (self.lock.member(), self.lock.group_when());
        loop {
            let changed = self.lock.moved(&self.key);
            let is_recent = member.is_session_confirmed();
            match self.turn() {
                _ if self.open.is_ending() => return Err(self.error()),
                Place::Gone => return Ok(None),
                Place::Waiting => {
                    let ending = pin!(self.open.ending());
                    if let Either::Right(_) = select(changed, select(when.closed(), ending)).await {
                        return Err(self.error());
                    }
                }
                Place::Holding(token) if is_recent => {
                    self.hold = Some(member.hold_session());
                    return Ok(Some(token));
                }
                // A replica that is behind may show a turn that has passed.
                Place::Holding(_) => {
                    let began = member.uptime();
                    self.lock.admin().sync().await.map_err(|_| self.error())?;
                    member.confirm_session(began);
                }
            }
        }
    }

    /// LOCK-04: returns true if the claim no longer holds the lock, or may not. It is released then, so
    /// that the answer never changes.
    pub(super) fn is_lost(&self) -> bool {
        // First, so that the replica has all that was committed before the confirmation.
        let confirmed = self.hold.as_ref().is_some_and(|hold| !hold.is_overdue(self.timeout));
        let holds = !self.is_closed()
            && !self.lock.group_when().is_deleted()
            && matches!(self.place(), Place::Holding(_))
            && internal::lock(&self.wanted).contains(&self.key);
        let lost = !(holds && confirmed);
        if lost {
            self.abandon();
        }
        // LOCK-12: here the lock is still safe, and stays so until the holder has stopped its work.
        lost || self.open.is_ending()
    }

    /// Resolves when [`is_lost`](Self::is_lost) is true.
    pub(super) async fn lost(self: Arc<Self>) {
        let when = self.lock.group_when();
        let Some(hold) = &self.hold else { return };
        loop {
            let ending = pin!(self.open.ending());
            let mut event = select(self.lock.moved(&self.key), select(when.closed(), ending));
            // Ticks are frequent, so the other listeners outlast them.
            loop {
                let tick = hold.tick();
                if self.is_lost() {
                    return;
                }
                if let Either::Right(_) = select(tick, &mut event).await {
                    break;
                }
            }
        }
    }

    /// Removes the claim, and waits until that is committed.
    pub(super) async fn release(&self) -> Result<(), Error<()>> {
        self.give_up();
        self.lock.write((), Ok(self.removal())).await.map(drop)
    }

    /// Removes the claim without waiting. If the command fails, the upkeep repeats it (LOCK-03).
    pub(super) fn abandon(&self) {
        if self.give_up() {
            self.lock.write_in_background(&self.removal());
        }
    }

    /// Returns false if the claim was given up before.
    fn give_up(&self) -> bool {
        internal::lock(&self.wanted).remove(&self.key)
    }

    fn is_closed(&self) -> bool {
        self.lock.group_when().closed().now_or_never().is_some()
    }

    /// Returns the reason why a waiter cannot continue.
    fn error(&self) -> Error<()> {
        if self.lock.when().is_deleted() {
            Error::Deleted(())
        } else if self.is_closed() || self.open.is_ending() {
            Error::NetworkDown
        } else {
            Error::Offline(())
        }
    }

    fn removal(&self) -> Command {
        Command::Remove(vec![self.key.clone()])
    }

    /// Returns the place of a claim that has not held the lock yet.
    fn turn(&self) -> Place {
        match self.place() {
            Place::Holding(_) if self.lock.deleted_lease().is_some() => Place::Waiting,
            place => place,
        }
    }

    fn place(&self) -> Place {
        self.lock.read(|content| match &content.first {
            _ if !Arc::ptr_eq(&content.wanted, &self.wanted) => Place::Gone,
            Some((key, leased)) if *key == self.key => Place::Holding(leased.since.0),
            _ if content.table.get(&self.key).is_some() => Place::Waiting,
            _ => Place::Gone,
        })
    }
}

impl Handle<LockContent> {
    /// Resolves once the claim with this key may have got the lock, or been removed, after this call.
    pub(super) fn moved(&self, key: &Blob) -> impl Future<Output = ()> + Unpin + use<> {
        // First, so that it covers a content that replaces the one that is read.
        let replaced = self.when().replaced();
        let moved = self.read(|content| content.waiters.listen(key.clone()));
        select_all([moved, replaced, self.member().deleted_leases_changed()]).map(drop)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.abandon();
    }
}
