//! The untyped handle of an eventual collection.

use std::sync::Arc;

use mosaik_proto::{
    collections::Growth,
    eventual::{Change, Content, Write},
    groups::OperatorError,
    ids::{GroupId, PeerId},
    internal::journal::Bookmark,
};

use super::{
    member::{Lease, Member, View},
    pending_write::PendingWrite,
};
use crate::{
    groups::{GroupFuture, UnsentWrite, WriteScope},
    journal::{Backlog, Progress, SharedJournal},
    sync::budget::Budget,
};
use mosaik_proto::eventual::Status;

/// A handle of this node's replica. The collection is closed when the last one is dropped.
#[derive(Clone, Debug)]
pub struct Replica {
    lease: Arc<Lease>,
    scope: WriteScope,
}

/// Waits for the state of a replica, without keeping it open.
#[derive(Clone, Debug)]
pub struct Observer(Arc<Member>);

/// A subscription to the changes of a replica, which keeps it open.
#[derive(Debug)]
pub struct Watch {
    replica: Replica,
    /// How far the changes were returned.
    bookmark: Bookmark,
    backlog: Backlog,
}

/// What a [`Watch`] has not returned yet.
#[derive(Debug)]
pub enum Update {
    /// The next changes, in order.
    Changes(Vec<Change>),
    /// The whole content, because the changes are no longer known.
    Reset(Content),
}

impl Replica {
    pub(super) fn new(lease: Arc<Lease>) -> Self {
        Self { scope: lease.0.writes.scope.clone(), lease }
    }

    fn member(&self) -> &Arc<Member> {
        &self.lease.0
    }

    /// Returns the id of the collection.
    #[must_use]
    pub fn id(&self) -> &GroupId {
        &self.member().settings.id
    }

    /// Returns the budget that the replica's conditions and writes share.
    #[must_use]
    pub fn budget(&self) -> &Arc<Budget> {
        &self.member().budget
    }

    /// Returns the status. A stalled node cannot know that it has all writes.
    #[must_use]
    pub fn status(&self) -> Status {
        self.member().on_use();
        let mut status = self.read(|view| view.status.clone());
        status.synced &= !self.budget().monitor().is_stalled();
        status
    }

    /// Calls `read` with the current view. The event loop cannot publish another meanwhile.
    pub fn read<R>(&self, read: impl FnOnce(&View) -> R) -> R {
        self.member().read(read)
    }

    /// COL-54: returns true if the program may read the content.
    #[inline]
    #[must_use]
    pub fn is_readable(&self) -> bool {
        self.member().is_readable()
    }

    /// Returns true if the replica has storage.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        self.member().settings.config.durable
    }

    /// Queues a write.
    pub fn write(&self, write: Write) -> PendingWrite {
        let member = self.member();
        member.on_use();
        let growth = |write| member.read(|view| view.content.growth(vec![write]));
        PendingWrite::new(&member.writes, &self.scope, Arc::clone(&member.budget), write, growth)
    }

    /// COL-55: returns true if a write that depends on the content has to be [held](Self::write_held).
    #[must_use]
    pub fn must_hold(&self) -> bool {
        !self.read(|view| view.status.loaded) || self.member().writes.is_held()
    }

    /// Queues a write. Once the replica is loaded, it and the other queued ones pass through `revise`.
    pub fn write_held(
        &self,
        write: Write,
        revise: impl Fn(&mut Write) + Send + Sync + 'static,
    ) -> PendingWrite {
        let member = Arc::clone(self.member());
        let (pending, starts) = member.writes.hold(|| self.write(write));
        if starts {
            self.member().background.spawn(async move {
                let is_settled =
                    |view: &View| view.status.loaded || view.unavailable.is_some() || view.closed;
                member.until(|view| is_settled(view).then_some(())).await;
                member.writes.release(&member.budget, revise).await;
            });
        }
        pending
    }

    /// Returns a guard for a write that failed before it was queued.
    #[must_use]
    pub fn unsent_write(&self) -> UnsentWrite {
        UnsentWrite::new(self.scope.origin(false), self.member().writes.next_number())
    }

    /// Replaces the stored log with a snapshot.
    pub fn compact(&self) -> GroupFuture<Result<(), OperatorError>> {
        let replica = self.clone();
        Box::pin(async move {
            replica.budget().proceed_if_stopping().await;
            replica.member().compact().await
        })
    }

    /// Returns a handle that waits for conditions.
    #[must_use]
    pub fn observer(&self) -> Observer {
        Observer(Arc::clone(self.member()))
    }

    /// Watches the changes after the content that is returned.
    #[must_use]
    pub fn watch(&self) -> (Watch, Content) {
        self.member().on_use();
        self.member().change(|view| {
            // A watch cannot resume, so the journal needs no history.
            let (watches, journal) = view.journal.get_or_insert_with(|| (0, SharedJournal::new(0)));
            *watches += 1;
            let backlog = Backlog::default();
            journal.claim(&backlog, view.version, Progress::Reading);
            let bookmark = Bookmark::after(view.version);
            (Watch { replica: self.clone(), bookmark, backlog }, view.content.clone())
        })
    }
}

impl Observer {
    /// Calls `read` with the current view.
    pub fn read<R>(&self, read: impl FnOnce(&View) -> R) -> R {
        self.0.read(read)
    }

    /// MEM-34: returns the member that lacked the memory for the last refused write.
    #[must_use]
    pub fn last_full_member(&self) -> Option<PeerId> {
        self.0.writes.space.last_full_member()
    }

    /// Makes the replica find this many members with storage, and track what they have synced.
    pub fn track_persisted(&self, members: usize) {
        self.0.track_persisted(members);
    }

    /// Waits until `ready` returns true. Cancel safe.
    pub async fn until(self, mut ready: impl FnMut(&View) -> bool) {
        self.0.on_use();
        self.0.until(|view| ready(view).then_some(())).await;
    }

    /// Like [`until`](Self::until), but does not resolve while the node is stalled.
    pub async fn until_current(self, ready: impl FnMut(&View) -> bool) {
        self.0.on_use();
        self.0.until_current(ready).await;
    }
}

impl Watch {
    /// Returns the setting for how far this watch may fall behind.
    #[must_use]
    pub fn backlog(&self) -> Backlog {
        self.backlog.clone()
    }

    /// Creates a budget for the stream of the changes.
    #[must_use]
    pub fn budget(&self) -> Budget {
        self.replica.budget().for_handle()
    }

    /// Waits for changes. Returns `None` once the node has shut down. Cancel safe.
    pub async fn next(&mut self) -> Option<Update> {
        let member = self.replica.member();
        let seen = self.bookmark.seen;
        member.read(|view| {
            if let Some((_, journal)) = view.journal.as_ref().filter(|_| view.version == seen) {
                journal.claim(&self.backlog, seen, Progress::Waiting);
            }
        });
        member.until(|view| (view.version != seen || view.closed).then_some(())).await;
        self.try_next()
    }

    /// Returns the next changes, if there are any.
    pub fn try_next(&mut self) -> Option<Update> {
        let Self { replica, bookmark, backlog } = self;
        replica.member().read(|view| {
            let (_, journal) = view.journal.as_ref().filter(|_| view.version != bookmark.seen)?;
            let changes = journal.read(backlog, bookmark, view.version, &|_| true);
            Some(match changes {
                Some(changes) => Update::Changes(changes.into_iter().map(|(_, it)| it).collect()),
                None => Update::Reset(view.content.clone()),
            })
        })
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.replica.member().change(|view| {
            view.journal.take_if(|(watches, _)| {
                *watches -= 1;
                *watches == 0
            })
        });
    }
}
