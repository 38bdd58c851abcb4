//! The operator's handle of a group, collection or store.

use std::{fmt, sync::Arc};

use mosaik_proto::{
    PeerId,
    groups::{Fact, Index, Input, Notice, OperatorError, Status},
    ids::{GroupId, RequestId},
    raft::Lineage,
};

use super::{
    barrier::{self, SyncError},
    cell::GroupCell,
    outgoing::Message,
    retire::{RetireError, Retirement},
    when::{GroupFuture, When},
};
use crate::sync::broadcast::Events;

/// Inspects and operates this node's member of a group, collection or store.
///
/// Returned by their `admin` methods and by [`Groups::admins`](crate::groups::Groups::admins). An `Admin`
/// does not keep the node in the group. See `docs/operating-groups.md`.
#[derive(Clone)]
pub struct Admin {
    pub(super) cell: Arc<GroupCell>,
}

impl Admin {
    /// The id of the group.
    #[must_use]
    pub fn id(&self) -> &GroupId {
        self.cell.id()
    }

    /// The name under which the collection or store was opened, or the one given to `with_name`.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.cell.settings.name.as_deref()
    }

    /// This member's view of the group: leader, voters, lag, and the reason if it is offline.
    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        self.cell.shown.view.read(|view| Arc::clone(&view.status))
    }

    /// Subscribes to events such as a split brain or discarded writes. Use
    /// [`with_history`](Events::with_history) to include earlier ones.
    #[must_use]
    pub fn notices(&self) -> Events<Notice> {
        self.cell.shown.notices.subscribe()
    }

    /// Futures that wait for states of the group.
    #[must_use]
    pub fn when(&self) -> When {
        When::new(*self.id(), Arc::clone(&self.cell.shown))
    }

    /// Waits until the group can lose any one voter and keep its quorum, which takes at least three voters.
    /// A group has only one voter until its first write.
    pub fn redundant(&self) -> GroupFuture<()> {
        self.when().redundant()
    }

    /// Checks that all voters are reachable and that no member runs a released version.
    #[doc(hidden)]
    pub fn check_upgraded(&self) -> GroupFuture<Result<(), OperatorError>> {
        let group = *self.id();
        self.request(move |request| Message::Fact(Fact::CheckUpgraded { group, request }))
    }

    /// Waits until this member has applied every write that was committed before the call, and returns
    /// the applied index. A local read after it is linearizable. Cancel safe.
    ///
    /// # Errors
    /// [`SyncError::Unavailable`] if no quorum responds within `query_timeout`.
    pub fn sync(&self) -> GroupFuture<Result<Index, SyncError>> {
        let cell = Arc::clone(&self.cell);
        Box::pin(async move { barrier::sync(&cell).await })
    }

    /// Removes this node from the voters, waits until the removal is committed, and leaves the group.
    ///
    /// All handles of the group on this node are closed: writes fail and watches end. The files stay on
    /// disk, and opening the group again rejoins it.
    ///
    /// # Errors
    /// [`RetireError`] if the group has no quorum, would lose it, or has no other member to take over.
    /// After an error, or if the future is dropped early, the node stays a member and may vote again.
    pub fn retire(&self) -> GroupFuture<Result<(), RetireError>> {
        Box::pin(Retirement::new(Arc::clone(&self.cell)).run())
    }

    /// Removes an unreachable voter without waiting for `dead_voter_timeout`. Works on any member and
    /// needs a quorum. To remove a running member, call [`retire`](Self::retire) on it.
    ///
    /// # Errors
    /// [`OperatorError`] if the peer is reachable, or if the group has no quorum. Succeeds if the peer is
    /// not a voter, because a new member may have replaced it already.
    pub fn remove_member(&self, peer: PeerId) -> GroupFuture<Result<(), OperatorError>> {
        let group = *self.id();
        self.request(|request| Message::Fact(Fact::RemoveVoter { group, request, peer }))
    }

    /// Transfers leadership to a voter, or with `None` to the most up-to-date one. Call it on the leader.
    ///
    /// # Errors
    /// [`OperatorError`] if this member is not the leader or the peer cannot take over.
    pub fn transfer(
        &self,
        to: impl Into<Option<PeerId>>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let to = to.into();
        self.request(|request| Message::Input(Input::Transfer { request, to }))
    }

    /// Forces a new cluster from this member's log after quorum was lost permanently. `gone` lists the
    /// lost voters. **Writes that only they had are lost.** Call it on the survivor with the most
    /// up-to-date log; [`Group::recover`](crate::groups::Group::recover) describes the empty list.
    ///
    /// # Errors
    /// [`OperatorError`] if a listed voter is reachable, an unlisted one is not, or a survivor is ahead.
    pub fn recover(
        &self,
        gone: impl IntoIterator<Item = PeerId>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let gone = gone.into_iter().collect();
        self.request(|request| Message::Input(Input::Recover { request, gone }))
    }

    /// Resolves a split brain: this member's cluster **discards its writes** and joins `lineage`. Call it
    /// on the leader. Durable members keep their old files beside the new ones.
    ///
    /// # Errors
    /// [`OperatorError`] if this member is not the leader or does not know that lineage.
    pub fn yield_to(&self, lineage: Lineage) -> GroupFuture<Result<(), OperatorError>> {
        self.request(|request| Message::Input(Input::Yield { request, to: lineage }))
    }

    fn request(
        &self,
        message: impl FnOnce(RequestId) -> Message,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let answer = self.cell.callers.request(message);
        Box::pin(async move { answer.until(Option::take).await })
    }
}

/// The quoted name and the short id of the group.
impl fmt::Display for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cell.settings.title())
    }
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Admin({self})")
    }
}

/// A node could not retire from some of its groups. It has retired from all others.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", describe(failed))]
#[non_exhaustive]
pub struct RetireNodeError {
    /// The groups that still have this node as a member, with the reasons.
    pub failed: Vec<(Admin, RetireError)>,
}

fn describe(failed: &[(Admin, RetireError)]) -> String {
    let lines = failed.iter().map(|(admin, error)| format!("group {admin}: {error}"));
    lines.collect::<Vec<_>>().join("\n")
}
