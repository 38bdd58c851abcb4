//! Futures that wait for a group to reach a state.

use std::{
    fmt,
    future::{Future, pending, poll_fn},
    panic::{RefUnwindSafe, UnwindSafe},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Poll, ready},
};

use mosaik_proto::{
    PeerId,
    groups::{Blocked, Cursor, Index, Status},
    ids::GroupId,
    limits,
};

use super::member::{
    LocalMember,
    view::{Load, Published, View},
};
use crate::sync::watch::Watched;

/// A boxed future that borrows nothing, so it can be spawned on any runtime.
pub type GroupFuture<T> = Pin<Box<dyn Future<Output = T> + Send + Sync + 'static>>;

/// Creates futures that resolve when a group reaches a state. Returned by
/// [`Group::when`](crate::groups::Group::when).
///
/// The futures do not borrow the handle and do not keep this node in the group. They have no
/// timeout, and unless stated otherwise they never resolve after the node has left the group. All
/// are cancel safe.
///
/// A condition is checked when the future is polled. It resolves at once if the condition holds,
/// and may miss a state that lasts only briefly.
///
/// # Examples
/// A task that must end with the node also waits for [`closed`](Self::closed):
/// ```no_run
/// # async fn example(when: mosaik_driver::groups::When) {
/// use mosaik::futures::future::{Either, select};
///
/// match select(when.is_leader(), when.closed()).await {
///     Either::Left(_) => println!("this node leads"),
///     Either::Right(_) => println!("this node has left"),
/// }
/// # }
/// ```
#[derive(Clone)]
pub struct When {
    group: GroupId,
    published: Arc<Published>,
    member: Weak<LocalMember>,
}

// The member is used only through locks that ignore poisoning.
impl UnwindSafe for When {}
impl RefUnwindSafe for When {}

impl When {
    pub(crate) fn new(member: &Arc<LocalMember>) -> Self {
        let published = Arc::clone(&member.published);
        Self { group: *member.id(), published, member: Arc::downgrade(member) }
    }

    /// Waits for a condition on the view that the application sees.
    fn until<R: Send + Sync + 'static>(
        &self,
        ready: impl Fn(&View) -> Option<R> + Send + Sync + 'static,
    ) -> GroupFuture<R> {
        self.until_reported(move |view, is_stalled| ready(&view.current(is_stalled)))
    }

    /// Waits for a condition on what the core reported, and on whether the node is stalled.
    fn until_reported<R: Send + Sync + 'static>(
        &self,
        ready: impl Fn(&View, bool) -> Option<R> + Send + Sync + 'static,
    ) -> GroupFuture<R> {
        let published = Arc::clone(&self.published);
        Box::pin(async move {
            let result = published.budget.until(&published.view, ready).await;
            published.confirm_loaded();
            result
        })
    }

    fn status<R>(
        &self,
        ready: impl Fn(&Status) -> Option<R> + Send + Sync + 'static,
    ) -> GroupFuture<R>
    where
        R: Send + Sync + 'static,
    {
        self.until(move |view| if view.closed { None } else { ready(&view.status) })
    }

    /// Resolves when this member has a leader, its storage works, and it has applied every write
    /// that was acknowledged before it joined or, with default timing, more than 10 s ago.
    pub fn online(&self) -> GroupFuture<()> {
        self.until(|view| view.is_online().then_some(()))
    }

    /// Resolves when local reads return a committed state, which may be stale. After a restart this needs
    /// no quorum: the member applies what its store records as committed. A member without such a record
    /// waits until it is [`online`](Self::online).
    pub fn loaded(&self) -> GroupFuture<()> {
        self.until(|view| (view.load == Load::Done && !view.closed).then_some(()))
    }

    /// Returns true once this member has been [`loaded`](Self::loaded), also after it has left.
    #[doc(hidden)]
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.published.is_loaded()
    }

    /// Like [`is_loaded`](Self::is_loaded), before the program gets a result from which it may
    /// conclude that it can read (COL-54).
    #[doc(hidden)]
    pub fn confirm_loaded(&self) -> bool {
        self.published.confirm_loaded()
    }

    /// Resolves when this member is not [`online`](Self::online), including after it has left.
    pub fn offline(&self) -> GroupFuture<()> {
        self.until(|view| (!view.is_online()).then_some(()))
    }

    /// Resolves when this node has left the group or shut down.
    pub fn closed(&self) -> GroupFuture<()> {
        self.until(|view| view.closed.then_some(()))
    }

    /// Resolves when this member has closed because the group was [deleted](super::Admin::delete_group).
    pub fn deleted(&self) -> GroupFuture<()> {
        self.until(|view| (view.deleted && view.closed).then_some(()))
    }

    /// Resolves to the leader as soon as one is known.
    pub fn leader_elected(&self) -> GroupFuture<PeerId> {
        self.status(|status| status.leader)
    }

    /// Resolves to the leader once it differs from the leader at the time of this call.
    pub fn leader_changed(&self) -> GroupFuture<PeerId> {
        let before = self.published.view.read(|view| view.status.leader);
        self.status(move |status| status.leader.filter(|leader| Some(*leader) != before))
    }

    /// Resolves when `peer` is the leader.
    pub fn leader_is(&self, peer: PeerId) -> GroupFuture<()> {
        self.status(move |status| (status.leader == Some(peer)).then_some(()))
    }

    /// Resolves when [`Group::is_leader`](crate::groups::Group::is_leader) is true.
    pub fn is_leader(&self) -> GroupFuture<()> {
        self.until(|view| view.leads().then_some(()))
    }

    /// Resolves when [`Group::is_leader`](crate::groups::Group::is_leader) is false.
    pub fn is_follower(&self) -> GroupFuture<()> {
        self.until(|view| (!view.closed && !view.leads()).then_some(()))
    }

    /// Resolves when this member is online and the group can lose any one voter and keep its
    /// quorum. That needs at least three voters. In a rolling restart, await it before restarting
    /// the next node. If the connected writers are in three or more failure domains, the group must
    /// also be able to lose any one domain.
    ///
    /// A voter counts only if, after the future was first polled, it has stored all acknowledged
    /// writes and completed a write to its disk. That takes a round trip, so the first poll is
    /// always pending.
    pub fn redundant(&self) -> GroupFuture<()> {
        let this = self.clone();
        Box::pin(async move {
            loop {
                this.until(|view| view.seems_redundant().then_some(())).await;
                let Some(member) = this.member.upgrade() else { return pending().await };
                if member.callers.check_redundancy().await.is_ok() {
                    return;
                }
                // A check fails at once if too many requests are waiting.
                member.background.sleep(limits::COMMAND_RETRY).await;
            }
        })
    }

    /// Resolves when a retiring member may leave, or has left.
    pub(crate) fn released(&self) -> GroupFuture<()> {
        self.until_reported(|view, _| view.is_released().then_some(()))
    }

    /// Resolves when another member may lead, or this one has left.
    pub(crate) fn leadership_ended(&self) -> GroupFuture<()> {
        self.until_reported(|view, is_stalled| {
            (!view.current(is_stalled && !view.is_sole_voter()).leads()).then_some(())
        })
    }

    /// Calls `ready` with the current status and after each change, and resolves to its first
    /// `Some` value.
    pub fn status_is<R: Send + Sync + 'static>(
        &self,
        mut ready: impl FnMut(&Status) -> Option<R> + Send + Sync + 'static,
    ) -> GroupFuture<R> {
        let published = Arc::clone(&self.published);
        Box::pin(async move {
            let Published { view, budget, .. } = &*published;
            budget.proceed().await;
            let (mut changed, mut resumed) = (None, None);
            poll_fn(|cx| {
                loop {
                    let is_stalled = budget.monitor().poll_stalled(&mut resumed, cx);
                    let listener = changed.get_or_insert_with(|| published.changed());
                    // `ready` may use the group, so it gets a copy and runs without the lock.
                    let status = view.read(|view| {
                        (!view.closed).then(|| Arc::clone(&view.current(is_stalled).status))
                    });
                    if let Some(result) = status.and_then(|status| ready(&status)) {
                        return Poll::Ready(result);
                    }
                    ready!(Pin::new(listener).poll(cx));
                    changed = None;
                }
            })
            .await
        })
    }

    /// Returns a watcher of the last log index that is committed and applied on this member.
    #[must_use]
    pub fn committed(&self) -> CursorWatcher<Index> {
        CursorWatcher {
            published: Arc::clone(&self.published),
            of: |published| &published.applied,
            show: |at| at.index(),
        }
    }

    /// Returns a watcher of the end of this member's log, which may be uncommitted.
    #[must_use]
    pub fn log(&self) -> CursorWatcher<Cursor> {
        CursorWatcher {
            published: Arc::clone(&self.published),
            of: |published| &published.log,
            show: |at| at,
        }
    }

    /// Returns true once the group was deleted.
    #[doc(hidden)]
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.published.view.read(|view| view.deleted)
    }
}

impl When {
    /// Resolves when the member has closed, or its types have turned out to be incompatible.
    #[doc(hidden)]
    pub fn closed_or_incompatible(&self) -> GroupFuture<()> {
        self.until(|view| (view.closed || view.has_incompatible_types()).then_some(()))
    }

    /// Resolves when `matches` accepts [`Status::blocked`]. Unlike `status_is`, no write wakes it.
    #[doc(hidden)]
    pub fn blocked_is(
        &self,
        matches: impl Fn(Option<&Blocked>) -> bool + Send + Sync + 'static,
    ) -> GroupFuture<()> {
        self.status(move |status| matches(status.blocked.as_ref()).then_some(()))
    }

    /// Resolves when a snapshot, a gap in the log or a reset has changed the state after this call.
    #[doc(hidden)]
    pub fn jumped(&self) -> GroupFuture<()> {
        Box::pin(self.published.jumps.listen())
    }

    /// Returns the commit index at which this member was first online with its current replica.
    #[doc(hidden)]
    #[must_use]
    pub fn first_online(&self) -> Option<Index> {
        self.published.view.read(|view| view.first_online)
    }

    /// Returns the index at which the state was still empty: the end of a gap before the first
    /// command. It is zero without such a gap, or if a snapshot hides it.
    #[doc(hidden)]
    #[must_use]
    pub fn start_index(&self) -> Index {
        self.published.start()
    }
}

impl fmt::Debug for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("When").field("group", &self.group).finish_non_exhaustive()
    }
}

/// Creates futures that wait for a log position to change. They are cancel safe, and never resolve
/// after the node has left the group.
#[derive(Clone)]
pub struct CursorWatcher<T> {
    published: Arc<Published>,
    of: fn(&Published) -> &Watched<Cursor>,
    show: fn(Cursor) -> T,
}

impl<T: 'static> CursorWatcher<T> {
    fn until(
        &self,
        ready: impl Fn(Cursor, Cursor) -> bool + Send + Sync + 'static,
    ) -> GroupFuture<T> {
        let (published, of, show) = (Arc::clone(&self.published), self.of, self.show);
        let before = of(&published).read(|at| *at);
        Box::pin(async move {
            let reached = |at: &Cursor, _| ready(before, *at).then_some(*at);
            show(published.budget.until(of(&published), reached).await)
        })
    }

    /// Resolves to the position once it differs from the one at the time of this call.
    pub fn changed(&self) -> GroupFuture<T> {
        self.until(|before, at| before != at)
    }

    /// Resolves to the position once it is ahead of the one at the time of this call.
    pub fn advanced(&self) -> GroupFuture<T> {
        self.until(|before, at| at.index() > before.index())
    }

    /// Resolves to the position once it is behind the one at the time of this call. That happens
    /// when the log is truncated, or discarded after a split brain. A discarded log resolves it to
    /// position zero if the log that replaces it is already ahead.
    pub fn reverted(&self) -> GroupFuture<T> {
        let (published, of, show) = (Arc::clone(&self.published), self.of, self.show);
        let (resets, before) = (published.resets(), of(&published).read(|at| *at));
        Box::pin(async move {
            let discarded = || !before.index().is_zero() && published.resets() != resets;
            let behind = |at: Cursor| {
                if at.index() < before.index() {
                    Some(at)
                } else {
                    discarded().then(Cursor::default)
                }
            };
            show(of(&published).until(|at| behind(*at)).await)
        })
    }

    /// Resolves to the position once it is at least `index`. For a range of indexes, its end
    /// counts.
    pub fn reaches(&self, index: impl Into<Index>) -> GroupFuture<T> {
        let index = index.into();
        self.until(move |_, at| at.index() >= index)
    }
}

impl<T> fmt::Debug for CursorWatcher<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CursorWatcher({:?})", (self.of)(&self.published).read(|at| *at))
    }
}
