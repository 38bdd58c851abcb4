//! Futures that wait for states of a group.

use std::{fmt, future::Future, pin::Pin, sync::Arc};

use mosaik_proto::{
    PeerId,
    groups::{Cursor, Index, Status},
    ids::GroupId,
};

use super::view::{Load, Shown, View};
use crate::sync::cell::Watched;

/// A future that holds no borrow and runs anywhere.
pub type GroupFuture<T> = Pin<Box<dyn Future<Output = T> + Send + Sync + 'static>>;

/// Makes futures that resolve when a group is in some state. The futures are detached: they hold no
/// borrow of the handle and do not keep this node in the group. Unless said otherwise they never
/// resolve once the group was left. All are cancel safe.
#[derive(Clone)]
pub struct When {
    group: GroupId,
    shown: Arc<Shown>,
}

impl When {
    pub(crate) const fn new(group: GroupId, shown: Arc<Shown>) -> Self {
        Self { group, shown }
    }

    fn until<R>(
        &self,
        mut ready: impl FnMut(&View) -> Option<R> + Send + Sync + 'static,
    ) -> GroupFuture<R>
    where
        R: Send + Sync + 'static,
    {
        let shown = Arc::clone(&self.shown);
        Box::pin(async move { shown.view.until(|view| ready(view)).await })
    }

    fn status<R>(
        &self,
        mut ready: impl FnMut(&Status) -> Option<R> + Send + Sync + 'static,
    ) -> GroupFuture<R>
    where
        R: Send + Sync + 'static,
    {
        self.until(move |view| if view.closed { None } else { ready(&view.status) })
    }

    /// Resolves when writes and linearizable reads work here, at once if they do.
    pub fn online(&self) -> GroupFuture<()> {
        self.until(|view| view.is_online().then_some(()))
    }

    /// Resolves when local reads return a committed state, which may be stale. After a restart this needs
    /// no quorum: the member applies what its store records as committed. A member without such a record
    /// waits until it is [`online`](Self::online).
    pub fn loaded(&self) -> GroupFuture<()> {
        self.until(|view| (view.load == Load::Done && !view.closed).then_some(()))
    }

    /// Resolves when writes or linearizable reads do not work here, at once if so or if the group
    /// was left.
    pub fn offline(&self) -> GroupFuture<()> {
        self.until(|view| (!view.is_online()).then_some(()))
    }

    /// Resolves when the group was left, by this node's last handle or because the node ended.
    pub fn closed(&self) -> GroupFuture<()> {
        self.until(|view| view.closed.then_some(()))
    }

    /// The leader, as soon as one is known.
    pub fn leader_elected(&self) -> GroupFuture<PeerId> {
        self.status(|status| status.leader)
    }

    /// The next leader that differs from the one at the call.
    pub fn leader_changed(&self) -> GroupFuture<PeerId> {
        let before = self.shown.view.read(|view| view.status.leader);
        self.status(move |status| status.leader.filter(|leader| Some(*leader) != before))
    }

    /// Resolves when this peer leads, at once if it does so already.
    pub fn leader_is(&self, peer: PeerId) -> GroupFuture<()> {
        self.status(move |status| (status.leader == Some(peer)).then_some(()))
    }

    /// Resolves when this node leads as [`Group::is_leader`](crate::groups::Group::is_leader) says, at once
    /// if it does.
    pub fn is_leader(&self) -> GroupFuture<()> {
        self.until(|view| view.leads().then_some(()))
    }

    /// Resolves when this node does not lead, at once if it does not.
    pub fn is_follower(&self) -> GroupFuture<()> {
        self.until(|view| (!view.closed && !view.leads()).then_some(()))
    }

    /// Resolves when this member is online and any one voter may stop without the group stopping, at once
    /// if so: then the next process of a rolling restart may be restarted. Never with fewer than three
    /// voters.
    pub fn redundant(&self) -> GroupFuture<()> {
        self.until(|view| (view.is_online() && view.status.tolerates > 0).then_some(()))
    }

    /// Resolves when no vote of the group waits for this member any more, or the group was left.
    pub(crate) fn let_go(&self) -> GroupFuture<()> {
        self.until(|view| view.is_let_go().then_some(()))
    }

    /// Resolves when the status is such that `ready` gives a value.
    pub fn status_is<R: Send + Sync + 'static>(
        &self,
        ready: impl FnMut(&Status) -> Option<R> + Send + Sync + 'static,
    ) -> GroupFuture<R> {
        self.status(ready)
    }

    /// The last command that is committed, and applied here.
    #[must_use]
    pub fn committed(&self) -> CursorWatcher<Index> {
        CursorWatcher {
            shown: Arc::clone(&self.shown),
            of: |shown| &shown.applied,
            show: |at| at.index(),
        }
    }

    /// The end of this member's log.
    #[must_use]
    pub fn log(&self) -> CursorWatcher<Cursor> {
        CursorWatcher { shown: Arc::clone(&self.shown), of: |shown| &shown.log, show: |at| at }
    }
}

impl fmt::Debug for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("When").field("group", &self.group).finish_non_exhaustive()
    }
}

/// A position to wait for. Its futures never resolve once the group was left.
#[derive(Clone)]
pub struct CursorWatcher<T> {
    shown: Arc<Shown>,
    of: fn(&Shown) -> &Watched<Cursor>,
    show: fn(Cursor) -> T,
}

impl<T: 'static> CursorWatcher<T> {
    fn until(
        &self,
        mut ready: impl FnMut(Cursor, Cursor) -> bool + Send + Sync + 'static,
    ) -> GroupFuture<T> {
        let (shown, of, show) = (Arc::clone(&self.shown), self.of, self.show);
        let before = of(&shown).read(|at| *at);
        Box::pin(async move { of(&shown).until(|at| ready(before, *at).then(|| show(*at))).await })
    }

    /// The next position that differs from the one at the call.
    pub fn changed(&self) -> GroupFuture<T> {
        self.until(|before, at| before != at)
    }

    /// The next position that is ahead of the one at the call.
    pub fn advanced(&self) -> GroupFuture<T> {
        self.until(|before, at| at.index() > before.index())
    }

    /// The next position that is behind the one at the call: entries were cut off, or the history was
    /// left for another.
    pub fn reverted(&self) -> GroupFuture<T> {
        self.until(|before, at| at.index() < before.index())
    }

    /// The first position from `index` on, at once if it is reached; of a range, from its end on.
    pub fn reaches(&self, index: impl Into<Index>) -> GroupFuture<T> {
        let index = index.into();
        self.until(move |_, at| at.index() >= index)
    }
}

impl<T> fmt::Debug for CursorWatcher<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CursorWatcher({:?})", (self.of)(&self.shown).read(|at| *at))
    }
}
