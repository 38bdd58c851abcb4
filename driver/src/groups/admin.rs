//! The operator's handle of a group, collection or store.

use std::{fmt, sync::Arc};

use mosaik_proto::{
    PeerId,
    groups::{AdminInput, Index, Input, Notice, OperatorError, Status},
    ids::GroupId,
    internal::admission::Account,
    raft::Lineage,
};

use super::{
    audit::DataAtRisk,
    client::read_barrier::{self, SyncError},
    member::LocalMember,
    retire::{RetireError, Retirement},
    wait_conditions::{GroupFuture, When},
};
use crate::sync::broadcast::Events;

/// Inspects and operates this node's member of a group, collection or store.
///
/// Returned by their `admin` methods and by [`Groups::admins`](crate::groups::Groups::admins). An `Admin`
/// does not keep the node in the group. See `docs/operations/operating-groups.md`.
#[derive(Clone, derive_more::Debug)]
#[debug("Admin({self})")]
pub struct Admin {
    pub(super) member: Arc<LocalMember>,
}

impl Admin {
    /// The id of the group.
    #[must_use]
    pub fn id(&self) -> &GroupId {
        self.member.id()
    }

    /// The name under which the collection or store was opened, or the one given to `with_name`.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.member.settings.name.as_deref()
    }

    /// This member's view of the group: leader, voters, lag, and the reason if it is offline.
    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        let status = self.member.status();
        self.member.published.confirm_loaded();
        status
    }

    /// Returns true if this member can serve writes and linearizable reads, as far as it knows.
    /// Otherwise [`status`](Self::status) has the reason.
    #[must_use]
    pub fn is_online(&self) -> bool {
        let is_online = self.member.published.current(|view| view.is_online());
        self.member.published.confirm_loaded();
        is_online
    }

    /// The members whose memory makes this node refuse writes that add data: the voters, the workers
    /// of a queue whose limit is no less than a voter's, and this member, if they have less than 1 MiB
    /// left for more and have used half of their capacity, and this member while it is behind. A large write is refused earlier.
    #[must_use]
    pub fn full_members(&self) -> Vec<PeerId> {
        let mut full = self.member.published.view.read(|view| view.full_members.clone());
        // Writes are refused before a voter has applied the earlier ones, and can say that it is full.
        if let Some(peer) = self.member.space().read(Account::full_voter)
            && let Err(at) = full.binary_search(&peer)
        {
            full.insert(at, peer);
        }
        full
    }

    /// Returns the member that lacked the memory for this node's latest write that failed with
    /// `Rejection::MemoryFull`. It may be this node.
    #[must_use]
    pub fn last_full_member(&self) -> Option<PeerId> {
        self.member.space().last_full_member()
    }

    /// The connected members, including this one, that have stopped applying writes for lack of memory.
    /// Each keeps its replica, and catches up by itself once the data fits.
    #[must_use]
    pub fn behind_for_memory(&self) -> Vec<PeerId> {
        self.member.published.view.read(|view| view.behind_for_memory.clone())
    }

    /// Subscribes to events such as a split brain or discarded writes. Use
    /// [`with_history`](Events::with_history) to include earlier ones.
    #[must_use]
    pub fn notices(&self) -> Events<Notice> {
        let published = &self.member.published;
        published.notices.subscribe().with_budget(published.budget.for_handle())
    }

    /// Returns futures that wait for the group to reach a state.
    #[must_use]
    pub fn when(&self) -> When {
        When::new(&self.member)
    }

    /// Waits until the group can lose any one voter and keep its quorum; see [`When::redundant`].
    /// A group has only one voter until its first write. Cancel safe.
    pub fn redundant(&self) -> GroupFuture<()> {
        self.when().redundant()
    }

    /// Waits until this member has applied every write that was committed before the call, and
    /// returns the applied index. A local read after it is linearizable.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Group, StateMachine, SyncError};
    /// # async fn example<M: StateMachine>(group: Group<M>) -> Result<(), SyncError> {
    /// let applied = group.admin().sync().await?;
    /// assert!(group.committed() >= applied);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Cancel safe: the call changes nothing.
    ///
    /// # Errors
    /// [`SyncError::Unavailable`] if no quorum responds within `query_timeout`, a new group lacks its founders,
    /// this member is behind for lack of memory, or its cluster has lost a split brain; [`SyncError::Busy`] if too many reads are waiting; and
    /// [`SyncError::Closed`] if the node has left the group.
    pub fn sync(&self) -> GroupFuture<Result<Index, SyncError>> {
        let member = Arc::clone(&self.member);
        Box::pin(async move { read_barrier::sync(&member.callers).await })
    }

    /// Removes this node from the voters, waits until the removal is committed, and leaves the
    /// group.
    ///
    /// All handles of the group on this node are closed: writes fail and watches end. The files
    /// stay on disk, and opening the group again rejoins it.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Admin, RetireError};
    /// # async fn example(admin: Admin) -> Result<(), RetireError> {
    /// admin.retire().await?;
    /// // The group no longer needs this host.
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If the future is dropped before the removal is confirmed, the node stays a member and may
    /// vote again.
    ///
    /// # Errors
    /// [`RetireError`] if the group has no quorum, would lose it, or has no other member to take
    /// over. The node then stays a member.
    pub fn retire(&self) -> GroupFuture<Result<(), RetireError>> {
        Box::pin(Retirement::new(Arc::clone(&self.member)).run())
    }

    /// Deletes the group **with all its data, on every member**. For a collection in a store, that is
    /// the whole store. Works on any writer, and needs a quorum.
    ///
    /// Resolves when the deletion is committed and this node has removed its files. Members that are
    /// down remove theirs when they return. All handles are closed, and their commands fail with
    /// [`Rejection::Deleted`](super::Rejection::Deleted). Joining with the same key again starts an
    /// empty group. Backup files are not changed, and can still be restored.
    ///
    /// It first waits for up to 10 s while an unresponsive member has a lock or an ephemeral entry.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Admin, OperatorError};
    /// # async fn example(admin: Admin) -> Result<(), OperatorError> {
    /// admin.delete_group().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future does not cancel the request.
    ///
    /// # Errors
    /// [`OperatorError::NotOpen`] after 5 s if the data is on nodes that have the group closed,
    /// [`OperatorError::Outdated`] while a member's driver does not support deletion,
    /// [`OperatorError::ReadOnly`], [`OperatorError::SplitBrain`], or [`OperatorError::NoQuorum`]. After
    /// [`OperatorError::TimedOut`] the group may still be deleted. Succeeds if it already is.
    pub fn delete_group(&self) -> GroupFuture<Result<(), OperatorError>> {
        let (deleted, member) = (self.request_deletion(), Arc::clone(&self.member));
        Box::pin(async move {
            let (result, when) = (deleted.await, When::new(&member));
            // The member's own state decides: a group that is deleted is so even if this request
            // failed, for example because another member's deletion came first.
            if !when.is_deleted() {
                return result;
            }
            when.deleted().await;
            member.store.closed().await;
            Ok(())
        })
    }

    /// Removes an unreachable voter without waiting for `dead_voter_timeout`. Works on any member
    /// and needs a quorum. To remove a running member, call [`retire`](Self::retire) on it.
    ///
    /// # Cancel safety
    /// The request is sent before this method returns. Dropping the future does not cancel it.
    ///
    /// # Errors
    /// [`OperatorError`] if the peer is reachable, or if the group has no quorum. Succeeds if the
    /// peer is not a voter, because a new member may have replaced it already.
    pub fn remove_member(&self, peer: PeerId) -> GroupFuture<Result<(), OperatorError>> {
        self.member.request(|request| AdminInput::RemoveVoter { request, peer })
    }

    /// Transfers leadership to a voter, or with `None` to the most up-to-date one. Call it on the
    /// leader.
    ///
    /// # Cancel safety
    /// The request is sent before this method returns. Dropping the future does not cancel it.
    ///
    /// # Errors
    /// [`OperatorError`] if this member is not the leader or the peer cannot take over.
    pub fn transfer(
        &self,
        to: impl Into<Option<PeerId>>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let to = to.into();
        self.member.request(|request| Input::Transfer { request, to })
    }

    /// Forces a new cluster from this member's log after quorum was lost permanently. `gone` lists
    /// the lost voters. **Writes that only they had are lost.** Call it on the survivor with the
    /// most up-to-date log; [`Group::recover`](crate::groups::Group::recover) describes the empty
    /// list.
    ///
    /// # Cancel safety
    /// Dropping the future does not cancel the request.
    ///
    /// # Errors
    /// [`OperatorError`] if a listed voter is reachable, an unlisted one is not, or a survivor is
    /// ahead.
    pub fn recover(
        &self,
        gone: impl IntoIterator<Item = PeerId>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let recovered = self.member.recover(gone.into_iter().collect());
        let budget = Arc::clone(&self.member.published.budget);
        Box::pin(async move {
            budget.proceed_if_stopping().await;
            recovered.await
        })
    }

    /// Resolves a split brain: this member's cluster **discards its writes** and joins the cluster
    /// with the id `lineage`. Call it on the leader. Durable members keep their old files beside
    /// the new ones.
    ///
    /// # Cancel safety
    /// The request is sent before this method returns. Dropping the future does not cancel it.
    ///
    /// # Errors
    /// [`OperatorError`] if this member is not the leader or does not know that lineage.
    pub fn yield_to(&self, lineage: Lineage) -> GroupFuture<Result<(), OperatorError>> {
        self.member.request(|request| Input::Yield { request, to: lineage })
    }

    /// Returns the interface for collections.
    #[doc(hidden)]
    #[must_use]
    pub const fn member(&self) -> &Arc<LocalMember> {
        &self.member
    }
}

/// The quoted name and the short id of the group.
impl fmt::Display for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.member.settings.title())
    }
}

/// A node could not retire from some of its groups. It has retired from all others.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", describe(failed, closed))]
#[non_exhaustive]
pub struct RetireNodeError {
    /// The groups that still have this node as a member, with the reasons.
    pub failed: Vec<(Admin, RetireError)>,
    /// The stored groups that need this node but are not open, and the eventual collections whose
    /// writes no other member has.
    pub closed: Vec<DataAtRisk>,
}

fn describe(failed: &[(Admin, RetireError)], closed: &[DataAtRisk]) -> String {
    let failed = failed.iter().map(|(admin, error)| format!("group {admin}: {error}"));
    let closed = closed.iter().map(|group| format!("group {group}"));
    failed.chain(closed).collect::<Vec<_>>().join("\n")
}
