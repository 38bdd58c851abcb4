//! Commits the write that creates a queue or a log in a store.

use std::{
    future::ready,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_driver::{
    groups::Blocked,
    internal::{LocalMember, WriteContext},
};
use mosaik_proto::groups::Rejection;

use crate::{
    Error, SyncError, When,
    content::Content,
    handle::{Handle, sync_before_write},
    write::WriteFuture,
};

/// The time between two attempts to create a collection while the other members start.
const RETRY: Duration = Duration::from_millis(250);

/// A collection could not be opened. It is safe to retry.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The replica has not [loaded](When::loaded), for this reason. Nothing changed.
    #[error("the collection was not opened, because it has not loaded: {0}")]
    NotLoaded(Blocked),
    /// The store has lost its quorum or cannot be read, or the types of the collection are incompatible with its data.
    #[error("the collection was not opened: {0}")]
    Unavailable(SyncError),
    /// The write that creates the collection failed.
    #[error("creating the collection failed: {0}")]
    Write(Error<()>),
}

impl OpenError {
    /// Returns true if the error can pass once more members run and have their tickets.
    const fn awaits_members(&self) -> bool {
        match self {
            Self::Unavailable(SyncError::Unavailable(why)) => !matches!(
                why,
                Blocked::Deleted
                    | Blocked::Fenced(_)
                    | Blocked::Snapshot(_)
                    | Blocked::StoreFailed(_)
                    | Blocked::Timing(_)
                    | Blocked::TooManyGroups
            ),
            Self::Write(
                Error::Offline(())
                | Error::Unknown(())
                | Error::Refused(
                    (),
                    Rejection::Awaiting(_)
                    | Rejection::Founders
                    | Rejection::NoMembers
                    | Rejection::NotAdmitted(_),
                ),
            ) => true,
            _ => false,
        }
    }
}

impl<C: Content> Handle<C> {
    /// QUE-20: commits a writer's [`Content::OPEN`], unless the store has the collection.
    pub(crate) fn create(
        &self,
    ) -> Pin<Box<dyn Future<Output = Result<(), OpenError>> + Send + Sync + '_>> {
        // Code behind a false constant is not compiled.
        if const { C::OPEN.is_some() } {
            Box::pin(self.commit_open())
        } else {
            Box::pin(ready(Ok(())))
        }
    }

    async fn commit_open(&self) -> Result<(), OpenError> {
        let Some((_, binding)) = self.store() else { return Ok(()) };
        let Some(open) = C::OPEN.filter(|_| self.origin.writes) else { return Ok(()) };
        let creation = Creation {
            member: self.member(),
            when: self.when(),
            exists: &|| binding.has_data(),
            write: &|| self.write((), Ok(open(&binding.reported_name()))),
        };
        creation.run().await
    }
}

/// A write that is needed once.
struct Creation<'a> {
    member: &'a Arc<LocalMember>,
    when: &'a When,
    /// Returns true if the local replica has the effect of the write.
    exists: &'a (dyn Fn() -> bool + Sync),
    write: &'a (dyn Fn() -> WriteFuture<()> + Sync),
}

impl Creation<'_> {
    async fn run(self) -> Result<(), OpenError> {
        self.member.budget().proceed().await;
        // Hosts start in any order, so a program must not fail for being the first.
        let is_starting = self.when.group().first_online().is_none();
        loop {
            let result = self.attempt().await;
            // After a deadline, no attempt could succeed.
            let has_time = self.member.time_left() != Some(Duration::ZERO);
            match result {
                Err(error) if is_starting && has_time && error.awaits_members() => {}
                result => return result,
            }
            self.member.pause(RETRY).await;
        }
    }

    async fn attempt(&self) -> Result<(), OpenError> {
        let is_ready = || (self.exists)() && self.when.group().confirm_loaded();
        if is_ready() {
            return Ok(());
        }
        // A node that restarts from its data directory finds the effect without a quorum.
        let stored = async {
            self.when.loaded().await;
            if !(self.exists)() {
                std::future::pending::<()>().await;
            }
        };
        let synced = match select(pin!(stored), pin!(self.sync_after_catching_up())).await {
            Either::Left(_) => Ok(()),
            Either::Right((synced, _)) => synced,
        };
        if is_ready() {
            return Ok(());
        }
        synced.map_err(OpenError::Unavailable)?;
        WriteContext::EXEMPT.enter(self.write).await.map(drop).map_err(OpenError::Write)
    }

    /// A large store takes longer to load or to fetch than one linearizable read may wait.
    async fn sync_after_catching_up(&self) -> Result<(), SyncError> {
        loop {
            match sync_before_write(self.member, self.when).await {
                Err(SyncError::Unavailable(Blocked::Loading | Blocked::CatchingUp)) => {}
                result => return result,
            }
        }
    }
}
