//! One request for a lock, from its submission to its release.

use std::{
    sync::Arc,
    task::{Context, Poll},
    vec::Vec,
};

use futures_util::{
    FutureExt,
    future::{Either, select},
    task::AtomicWaker,
};
use mosaik_proto::{
    collections::{
        Blob, Lease, Session,
        table::v2::{Command, Step},
    },
    limits,
    time::Instant,
};

use crate::{
    Error,
    content::lock::{Heartbeat, LockContent, SharedClaims},
    handle::Handle,
};

/// An entry in the queue of a lock. Dropping it removes the entry.
pub(super) struct Claim {
    pub(super) lock: Handle<LockContent>,
    /// Unique to this claim, so that a late command cannot affect another.
    pub(super) key: Blob,
    local: SharedClaims,
    /// A time after which the leader has heard from this process.
    confirmed: Instant,
    overdue: Arc<AtomicWaker>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Holding(u64),
    Waiting,
    Gone,
}

impl Claim {
    /// Commits a new claim.
    pub(super) async fn submit(lock: &Handle<LockContent>) -> Result<Self, Error<()>> {
        loop {
            let admin = lock.admin();
            let (local, number) = lock.read(|content| (content.local.clone(), content.session()));
            let key = Blob::from([number, admin.next_serial().to_be_bytes()].concat());
            let lease = Lease::While(Session { peer: lock.peer, number });
            let step = Step::Lend(key.clone(), Blob::new(), lease);
            local.lock().wanted.insert(key.clone());
            let confirmed = admin.now();
            let claim = Self { lock: lock.clone(), key, local, confirmed, overdue: Arc::default() };
            match lock.write((), Ok(Command::of(Vec::new(), vec![step]))).await {
                Ok(_) => return Ok(claim),
                // The claim is removed if it was committed after all.
                Err(Error::Unknown(())) => {}
                Err(Error::Unheard(_)) if lock.available().is_ok() => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.place() == Place::Waiting
    }

    /// Returns true unless the claim is known to be removed or released.
    pub(super) fn is_current(&self) -> bool {
        self.place() != Place::Gone && self.local.lock().wanted.contains(&self.key)
    }

    /// Waits until the claim holds the lock, and returns its token. Returns `None` if it was removed.
    pub(super) async fn wait_for_turn(&mut self) -> Result<Option<u64>, Error<()>> {
        let admin = self.lock.admin();
        let when = admin.when();
        loop {
            let changed = when.committed().changed();
            let now = admin.now();
            let is_recent = now.since(self.confirmed) < limits::LOCK_UNCONFIRMED / 2;
            match self.place() {
                Place::Gone => return Ok(None),
                Place::Waiting => {
                    if let Either::Right(_) = select(changed, when.closed()).await {
                        return Err(self.error());
                    }
                }
                Place::Holding(token) if is_recent => {
                    let overdue = Arc::clone(&self.overdue);
                    let heartbeat =
                        Heartbeat::new(self.key.clone(), admin, self.confirmed, overdue);
                    self.local.lock().heartbeat = Some(heartbeat);
                    return Ok(Some(token));
                }
                // A replica that is behind may show a turn that has passed.
                Place::Holding(_) => {
                    admin.sync().await.map_err(|_| self.error())?;
                    self.confirmed = now;
                }
            }
        }
    }

    /// LOCK-04: returns true if the claim no longer holds the lock, or may not. It is released then, so
    /// that the answer never changes.
    pub(super) fn is_lost(&self) -> bool {
        let now = self.lock.admin().now();
        let holds = !self.is_closed() && matches!(self.place(), Place::Holding(_));
        let confirmed = self.local.lock().heartbeat.as_mut().is_some_and(|heartbeat| {
            heartbeat.collect();
            heartbeat.key == self.key && now < heartbeat.confirmed + limits::LOCK_UNCONFIRMED
        });
        let lost = !(holds && confirmed);
        if lost {
            self.abandon();
        }
        lost
    }

    /// Resolves when [`is_lost`](Self::is_lost) is true.
    pub(super) async fn lost(self: Arc<Self>) {
        let when = self.lock.group_when();
        loop {
            let event = select(when.committed().changed(), when.closed());
            let lost = std::future::poll_fn(|cx: &mut Context<'_>| {
                self.overdue.register(cx.waker());
                if self.is_lost() { Poll::Ready(()) } else { Poll::Pending }
            });
            if let Either::Left(_) = select(lost, event).await {
                return;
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
        let mut local = self.local.lock();
        local.heartbeat.take_if(|heartbeat| heartbeat.key == self.key);
        let was_wanted = local.wanted.remove(&self.key);
        drop(local);
        self.overdue.wake();
        was_wanted
    }

    fn is_closed(&self) -> bool {
        self.lock.group_when().closed().now_or_never().is_some()
    }

    /// Returns the reason why a waiter cannot continue.
    fn error(&self) -> Error<()> {
        if self.lock.when().is_deleted() {
            Error::Deleted(())
        } else if self.is_closed() {
            Error::NetworkDown
        } else {
            Error::Offline(())
        }
    }

    fn removal(&self) -> Command {
        Command::Remove(vec![self.key.clone()])
    }

    fn place(&self) -> Place {
        self.lock.read(|content| match &content.first {
            _ if !content.local.is_same(&self.local) => Place::Gone,
            Some((key, leased)) if *key == self.key => Place::Holding(leased.since.0),
            _ if content.table.get(&self.key).is_some() => Place::Waiting,
            _ => Place::Gone,
        })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.abandon();
    }
}
