//! The application's handle of a group.

use std::{fmt, sync::Arc};

use mosaik_proto::{
    PeerId,
    groups::{Cursor, Index, Notice, OperatorError, Status},
    ids::GroupId,
    raft::Lineage,
};

use super::{
    admin::Admin,
    bonds::Bonds,
    cell::GroupCell,
    commands::{UnsentWrite, Until},
    encoding,
    execute::{ExecuteFuture, ExecuteManyFuture},
    futures::QueryFuture,
    handles::Access,
    hosted::Hosted,
    machine::StateMachine,
    settings::GroupConfig,
    view::View,
    when::{GroupFuture, When},
};
use crate::{shared::Shared, sync::broadcast::Events};

/// How recent the state must be that answers a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// The state that this member has applied: at once, perhaps behind others.
    Weak,
    /// A state with everything that was in force anywhere when the query was made (linearizable): a
    /// round trip.
    Strong,
}

/// A group that this node is in.
///
/// Clones and further [`join`](crate::groups::GroupBuilder::join)s give handles of the same member; the
/// group is left, in good order, when the last one is dropped or the node ends.
///
/// # Write order
///
/// [`execute`](Self::execute), [`feed`](Self::feed) and their variants queue their commands before they
/// return, and dropping the future does not withdraw them. The commands of one node are applied in
/// call order. Beyond [`limits::COMMANDS_QUEUED_BYTES`] calls fail with [`Rejection::QueueFull`].
///
/// If a command fails and its future was dropped without being polled, the next awaited call fails with
/// [`Rejection::EarlierWriteFailed`]. So it is enough to await the last of a series.
///
/// [`limits::COMMANDS_QUEUED_BYTES`]: mosaik_proto::limits::COMMANDS_QUEUED_BYTES
/// [`Rejection::QueueFull`]: mosaik_proto::groups::Rejection::QueueFull
/// [`Rejection::EarlierWriteFailed`]: mosaik_proto::groups::Rejection::EarlierWriteFailed
pub struct Group<M: StateMachine> {
    cell: Arc<GroupCell>,
    hosted: Arc<Hosted<M>>,
    shared: Arc<Shared>,
    when: When,
    access: Access,
}

impl<M: StateMachine> Group<M> {
    /// A handle of a cell that was [adopted](GroupCell::adopt).
    pub(crate) fn of(
        cell: Arc<GroupCell>,
        hosted: Arc<Hosted<M>>,
        shared: Arc<Shared>,
        access: Access,
    ) -> Self {
        let when = When::new(*cell.id(), Arc::clone(&cell.shown));
        Self { cell, hosted, shared, when, access }
    }

    fn writes(&self) -> bool {
        self.access != Access::Read
    }

    // --- what it is ------------------------------------------------------------------------

    /// The id of the group: a digest of its key and of its machine's signature.
    #[must_use]
    pub fn id(&self) -> &GroupId {
        self.cell.id()
    }

    /// The configuration of this member.
    #[must_use]
    pub fn config(&self) -> &GroupConfig {
        &self.cell.settings
    }

    /// Futures that wait for states of the group.
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// The members that this node is bonded with: all that it can reach.
    #[must_use]
    pub fn bonds(&self) -> Bonds {
        Bonds::new(Arc::clone(&self.cell.shown), Arc::clone(&self.shared))
    }

    /// The status of the group, as this member knows it: role, voters, lag, and why it is not
    /// online.
    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        self.cell.shown.view.read(|view| Arc::clone(&view.status))
    }

    /// Events of the group that an operator should know, from now on or from the start
    /// ([`with_history`](Events::with_history)).
    #[must_use]
    pub fn notices(&self) -> Events<Notice> {
        self.cell.shown.notices.subscribe()
    }

    /// True if writes and linearizable reads work here, as far as this member knows.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.cell.shown.view.read(|view| view.is_online())
    }

    /// True if this node leads, and a majority was there to follow it a moment ago: not while it is cut
    /// off, waits for founders, or gives way to another history.
    ///
    /// Time passes between this answer and what is done with it, and a process may sleep in
    /// between. Work that must never be done by two at once needs a token that rises, such as the
    /// place of a command, and something that refuses a lower one: see `docs/operating-groups.md`.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.cell.shown.view.read(View::leads)
    }

    /// The leader, as far as this member knows.
    #[must_use]
    pub fn leader(&self) -> Option<PeerId> {
        self.cell.shown.view.read(|view| view.status.leader)
    }

    /// The last command that is committed and applied here.
    #[must_use]
    pub fn committed(&self) -> Index {
        self.cell.shown.applied.read(|at| at.index())
    }

    /// The last command in this member's log.
    #[must_use]
    pub fn log_position(&self) -> Cursor {
        self.cell.shown.log.read(|at| *at)
    }

    // --- commands --------------------------------------------------------------------------

    /// Has a command applied by all members. `Ok` with its place means that it is in force for ever and
    /// applied here.
    ///
    /// # Errors
    /// [`CommandError`](crate::groups::CommandError) says whether anything changed, or may have.
    pub fn execute(&self, command: M::Command) -> ExecuteFuture<M> {
        self.send(Until::Applied, command)
    }

    /// Sends a command of a layer above, which may be lost without the application being told.
    #[doc(hidden)]
    pub fn execute_in_background(&self, command: &M::Command) {
        let callers = &self.cell.callers;
        let encode = |batch: &mut _, long| encoding::write(command, batch, long, &callers.tracer);
        if self.writes() && callers.commands.call(Until::Applied, encode).is_ok() {
            self.cell.out.announce();
        }
    }

    /// Stands for a write that a layer above could not turn into a command.
    #[doc(hidden)]
    #[must_use]
    pub fn unsent_write(&self) -> UnsentWrite {
        self.cell.callers.commands.unsent()
    }

    pub(super) fn send(&self, until: Until, command: M::Command) -> ExecuteFuture<M> {
        ExecuteFuture::new(&self.cell, self.writes(), until, command)
    }

    /// As [`execute`](Self::execute), for commands in this order. Their places follow each other, unless
    /// they are so many or so large that they do not travel together.
    ///
    /// # Errors
    /// As [`execute`](Self::execute). If a command cannot be sent, those before it are under way
    /// and only the others come back.
    pub fn execute_many(
        &self,
        commands: impl IntoIterator<Item = M::Command>,
    ) -> ExecuteManyFuture<M> {
        let commands = commands.into_iter().collect();
        ExecuteManyFuture::new(&self.cell, self.writes(), Until::Applied, commands)
    }

    /// As [`execute`](Self::execute), but resolves as soon as the leader has the command in its log.
    /// That is a first word, not the last: the command, and its place, may still be lost with that
    /// leader.
    ///
    /// # Errors
    /// As [`execute`](Self::execute).
    pub fn feed(&self, command: M::Command) -> ExecuteFuture<M> {
        self.send(Until::Taken, command)
    }

    /// As [`feed`](Self::feed), for commands in this order.
    ///
    /// # Errors
    /// As [`execute_many`](Self::execute_many).
    pub fn feed_many(
        &self,
        commands: impl IntoIterator<Item = M::Command>,
    ) -> ExecuteManyFuture<M> {
        let commands = commands.into_iter().collect();
        ExecuteManyFuture::new(&self.cell, self.writes(), Until::Taken, commands)
    }

    /// Asks this member's machine. A [`Strong`](Consistency::Strong) query waits until everything that
    /// was in force when it was made is applied here; a [`Weak`](Consistency::Weak) one does not wait.
    ///
    /// # Errors
    /// [`QueryError`](crate::groups::QueryError) says why there is no answer.
    pub fn query(&self, query: M::Query, consistency: Consistency) -> QueryFuture<M> {
        let strong = consistency == Consistency::Strong;
        QueryFuture::new(Arc::clone(&self.cell), Arc::clone(&self.hosted), query, strong)
    }

    /// Looks at this member's machine as it is now, on the caller's thread. Nothing is applied meanwhile, so only
    /// for what is quick; a [`query`](Self::query) may take its time, and can wait for what is in force.
    pub fn read<R>(&self, look: impl FnOnce(&M) -> R) -> R {
        self.read_at(|machine, _| look(machine))
    }

    /// As [`read`](Self::read), with the place of the last command that the machine applied.
    pub fn read_at<R>(&self, look: impl FnOnce(&M, Index) -> R) -> R {
        let state = self.hosted.read();
        look(&state.machine, state.applied.index())
    }

    // --- operators -------------------------------------------------------------------------

    /// The handle for operating this member, which collections and stores have too.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin { cell: Arc::clone(&self.cell) }
    }

    /// Hands leadership over, to this voter or to the best one. Only the leader can.
    ///
    /// # Errors
    /// [`OperatorError`] says why not.
    pub fn transfer(
        &self,
        to: impl Into<Option<PeerId>>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        self.admin().transfer(to)
    }

    /// Goes on without these voters, whose stores are lost for good, where too few are left to
    /// elect a leader. Call this at the most advanced survivor while all survivors are linked.
    /// Commands that only the lost voters had are lost; the history is a new one, made from this
    /// member's.
    ///
    /// Without names this helps in two more cases. A member that waits for a history which nobody
    /// has any more ([`Blocked::HistoryAway`]) begins anew. The leader of a history that stopped
    /// for another one ([`Blocked::Stopped`]) has its own go on, and the other stops.
    ///
    /// [`Blocked::HistoryAway`]: crate::groups::Blocked::HistoryAway
    /// [`Blocked::Stopped`]: crate::groups::Blocked::Stopped
    ///
    /// # Errors
    /// [`OperatorError`] says why not; then nothing changed.
    pub fn recover(
        &self,
        gone: impl IntoIterator<Item = PeerId>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        self.admin().recover(gone)
    }

    /// Ends a conflict of two histories: this member's gives way to the one named, and commands
    /// that only it had are dropped. Call this on its leader.
    ///
    /// # Errors
    /// [`OperatorError`] says why not; then nothing changed.
    pub fn yield_to(&self, lineage: Lineage) -> GroupFuture<Result<(), OperatorError>> {
        self.admin().yield_to(lineage)
    }

    /// Leaves the group for good: the others do not count on this member any more, also if it has a
    /// store, whose seat a mere [`leave`](Self::leave) would keep for the next start. Resolves when
    /// that is in force and the group was left, by this and every other handle. This takes as long
    /// as the voters need; a caller that drops the future has left as with `leave`.
    ///
    /// What is on disk stays there, and joining again takes part again. Prefer [`Admin::retire`], which
    /// does not wait for other handles and returns an error if the member cannot retire.
    pub fn retire(self) -> GroupFuture<()> {
        self.cell.change_handles(|handles| handles.read_only = true);
        let let_go = self.when.let_go();
        Box::pin(async move {
            let_go.await;
            self.leave().await;
        })
    }

    /// Drops this handle and resolves when the group was left, which is when no other handle of it is
    /// alive.
    pub fn leave(self) -> GroupFuture<()> {
        let closed = self.when.closed();
        drop(self);
        closed
    }
}

impl<M: StateMachine> Clone for Group<M> {
    fn clone(&self) -> Self {
        self.cell.join(self.access);
        let (cell, hosted) = (Arc::clone(&self.cell), Arc::clone(&self.hosted));
        Self::of(cell, hosted, Arc::clone(&self.shared), self.access)
    }
}

impl<M: StateMachine> Drop for Group<M> {
    fn drop(&mut self) {
        self.cell.leave(self.access);
    }
}

impl<M: StateMachine> fmt::Display for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Group({})", mosaik_proto::Short(self.cell.id()))
    }
}

impl<M: StateMachine> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("id", self.id())
            .field("leader", &self.leader())
            .field("committed", &self.committed())
            .field("online", &self.is_online())
            .finish_non_exhaustive()
    }
}
