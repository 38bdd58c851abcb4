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
    apply::machine_lock::MachineLock,
    client::{
        command_queue::Until,
        encoding,
        execute::{ExecuteFuture, ExecuteManyFuture},
        query::QueryFuture,
        write_options::WriteOptions,
        write_scope::WriteScope,
    },
    config::GroupConfig,
    member::{LocalMember, handle_counts::Access, interface::CollectionMachine, view::View},
    member_connections::Bonds,
    state_machine::StateMachine,
    wait_conditions::{GroupFuture, When},
};
use crate::{shared::Shared, sync::broadcast::Events};

/// The consistency level of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// Reads this member's state without contacting other members. The result may be stale.
    ///
    /// A commit waits only for a majority, so under load the other voters receive commands a few
    /// milliseconds later.
    Weak,
    /// A linearizable read, which sees every write that was committed before the query. It needs a
    /// round trip to a quorum.
    #[doc(alias = "linearizable")]
    Strong,
}

/// A handle of a group (a Raft cluster) that this node has joined.
///
/// Clones and further [`join`](crate::groups::GroupBuilder::join)s are handles of the same member.
/// The node leaves the group gracefully when the last handle is dropped or the node shuts down.
///
/// Without a data directory, the writes end with the last member. The node therefore stays in the
/// group if no other member takes over, until the group is [deleted](Admin::delete_group) or
/// [left](Self::leave). Its state machine stays too, so one that owns a `Network` keeps the node
/// running until it is shut down.
///
/// # Write order
///
/// [`execute`](Self::execute), [`feed`](Self::feed) and their variants queue their commands before
/// they return. The commands of one node are applied in call order, or not at all. Beyond
/// [`limits::COMMANDS_QUEUED_BYTES`] calls fail with [`Rejection::QueueFull`].
///
/// Await each write, add it to a `collections::WriteBatch`, or make it with
/// `collections::best_effort`. The rules below are a safety net for other writes. They do not apply
/// to batches and best-effort writes.
///
/// If a command fails and its future was dropped without being polled, a warning is logged. The next
/// awaited call through the same handle that would succeed ends as `Unknown` instead, and so does the
/// next one of the same task to this group or store. One call can be both. Its own command is
/// applied. Their later commands that were in flight meanwhile may end as `Unknown` too.
///
/// - On tokio, a thread outside any task counts as a task. On smol and in your own loop, all tasks
///   count as one, so another one may receive that report.
/// - A task's next lock or confirmation reports the failure too, and does not take the report away.
/// - A handle that is dropped leaves its failures to where it came from: the handle that it was
///   cloned from, the `Store` that opened it, or the node. They are reported by that handle, or by
///   one for the same collection that is obtained from there after the write.
/// - A transaction counts as a write through each handle that it changes. An empty `extend`,
///   `remove_many` or `remove_keys` is a write too, so it can wait for a quorum or fail.
/// - The confirmation of a job also reports a write to its store that was made and failed while the
///   job ran, because that may be its effect. It is not sent then, unless a collection has
///   refused that write, so that a full queue can drain. Writes to the job's own
///   queue count only for the handle that created the worker.
/// - If a failed command's future is kept and was never polled, the task's next result of a later
///   command is `Unknown` instead of `Ok`. A task that awaits all its futures in call order gets
///   their own results. The branches of a `join!` are one task.
/// - The failure of a future that was polled and then cancelled is not passed on. Nor is that of a
///   confirmation, or the deletion of a collection, which every later write reports anyway.
///
/// Each queued command counts 160 bytes besides its own. Once the queue has been full for a handle,
/// its calls fail until one has returned that error, so its accepted commands have no gaps.
///
/// # Dropping a write
///
/// A future that is dropped before its first poll leaves its command queued, like an awaited one.
///
/// Dropping it later, as a timeout, `select!` or the end of a task does, gives the command up: it still
/// takes effect if the leader is reachable, but waits for no other leader and is not sent again. The
/// confirmations of jobs, the commands of locks and best-effort writes continue.
///
/// A command that was sent before may still be committed, also after a later write of another node.
/// [`with_deadline`](super::with_deadline) prevents that.
///
/// # Examples
/// ```no_run
/// use mosaik::{groups::StateMachine, prelude::*};
///
/// # async fn example<M>(network: Network, counter: M) -> Result<(), Box<dyn std::error::Error>>
/// # where M: StateMachine<Command = i64, Query = (), QueryResult = i64> {
/// let key = GroupKey::from_secret("the counter of my app");
/// let group = network.groups().with_key(key).with_state_machine(counter).join();
/// group.when().online().await;
/// group.execute(42).await?;
/// assert_eq!(group.query((), Consistency::Strong).await?, 42);
/// # Ok(())
/// # }
/// ```
///
/// [`limits::COMMANDS_QUEUED_BYTES`]: mosaik_proto::limits::COMMANDS_QUEUED_BYTES
/// [`Rejection::QueueFull`]: mosaik_proto::groups::Rejection::QueueFull
#[doc(alias = "raft", alias = "cluster")]
pub struct Group<M: StateMachine> {
    member: Arc<LocalMember>,
    machine_lock: Arc<MachineLock<M>>,
    shared: Arc<Shared>,
    when: When,
    access: Access,
    scope: WriteScope,
}

impl<M: StateMachine> Group<M> {
    /// Creates a handle that has already been counted with [`LocalMember::adopt`] or `join`.
    pub(crate) fn of(
        member: Arc<LocalMember>,
        machine_lock: Arc<MachineLock<M>>,
        shared: Arc<Shared>,
        access: Access,
    ) -> Self {
        let when = When::new(&member);
        let scope = member.callers.commands.scope.clone();
        Self { member, machine_lock, shared, when, access, scope }
    }

    fn writes(&self) -> bool {
        self.access != Access::Read
    }

    // --- status ----------------------------------------------------------------------------

    /// Returns the group's id: a hash of its key and its state machine's signature.
    #[must_use]
    pub fn id(&self) -> &GroupId {
        self.member.id()
    }

    /// Returns this member's configuration.
    #[must_use]
    pub fn config(&self) -> &GroupConfig {
        &self.member.settings
    }

    /// Returns futures that wait for the group to reach a state, such as being online.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Group, StateMachine};
    /// # async fn example<M: StateMachine>(group: Group<M>) {
    /// group.when().online().await;
    /// let leader = group.when().leader_changed().await;
    /// println!("{leader} is the new leader");
    /// # }
    /// ```
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// Returns a live view of the other members that this node is connected to.
    #[must_use]
    pub fn bonds(&self) -> Bonds {
        Bonds::new(Arc::clone(&self.member.published), Arc::clone(&self.shared))
    }

    /// Returns this member's view of the group: its role, the voters, their lag, and the reason if
    /// it is offline.
    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        self.member.status()
    }

    /// Subscribes to events that an operator should know about, such as a split brain. Use
    /// [`with_history`](Events::with_history) to include earlier ones.
    #[must_use]
    pub fn notices(&self) -> Events<Notice> {
        self.admin().notices()
    }

    /// Returns true if this member can serve writes and linearizable reads, as far as it knows.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.member.published.current(|view| view.is_online())
    }

    /// Returns true if this node is the leader and recently had a quorum. It is false while the
    /// node is partitioned, waits for the initial members, or has stopped because of a split brain.
    ///
    /// The result may be stale by the time it is used, for example if the process is paused. Work
    /// that must never run twice at once needs a fencing token, such as a command's log index: see
    /// [`singleton`](crate::groups::GroupBuilder::singleton).
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.member.published.current(View::leads)
    }

    /// Returns the current leader, if this member knows one.
    #[must_use]
    pub fn leader(&self) -> Option<PeerId> {
        self.member.published.current(|view| view.status.leader)
    }

    /// Returns the log index of the last command that is committed and applied on this member.
    #[must_use]
    pub fn committed(&self) -> Index {
        self.member.applied()
    }

    /// Returns the term and index of the last command in this member's log, which may be
    /// uncommitted.
    #[must_use]
    pub fn log_position(&self) -> Cursor {
        self.member.published.log.read(|at| *at)
    }

    // --- commands --------------------------------------------------------------------------

    /// Replicates a command. Resolves to its log index once it is committed and applied on this
    /// member.
    ///
    /// If there is no leader, the command waits for one for up to
    /// [`command_timeout`](crate::groups::ConsensusConfig::command_timeout). It is applied at most
    /// once, even if the leader changes.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Group, StateMachine};
    /// # async fn example(counter: Group<impl StateMachine<Command = i64>>) {
    /// match counter.execute(5).await {
    ///     Ok(index) => println!("committed at {index}"),
    ///     Err(error) if error.is_certain() => println!("not committed, safe to retry: {error}"),
    ///     Err(error) => println!("may be committed, check before retrying: {error}"),
    /// }
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// The command is queued before this method returns. Dropping the future
    /// [may give it up](#dropping-a-write).
    ///
    /// # Errors
    /// A [`CommandError`](crate::groups::CommandError), which says whether the command may have
    /// been committed.
    #[doc(alias = "propose", alias = "write")]
    pub fn execute(&self, command: M::Command) -> ExecuteFuture<M> {
        self.send(Until::Applied, command)
    }

    pub(super) fn send(&self, until: Until, command: M::Command) -> ExecuteFuture<M> {
        self.send_with(&self.scope, until, WriteOptions::default(), command)
    }

    pub(super) fn send_with(
        &self,
        scope: &WriteScope,
        until: Until,
        options: WriteOptions,
        command: M::Command,
    ) -> ExecuteFuture<M> {
        let scope = self.writes().then_some(scope);
        ExecuteFuture::new(&self.member, &self.machine_lock, scope, until, options, command)
    }

    fn send_many(&self, until: Until, commands: Vec<M::Command>) -> ExecuteManyFuture<M> {
        let scope = self.writes().then_some(&self.scope);
        ExecuteManyFuture::new(&self.member, &self.machine_lock, scope, until, commands)
    }

    /// Replicates several commands in order. Resolves to the range from the first log index to the
    /// last once all are committed and applied on this member.
    ///
    /// This is not a transaction. If the commands do not fit in one batch, commands of other nodes
    /// may come between them, and only some of them may be committed.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{CommandError, Group, StateMachine};
    /// # async fn example<M: StateMachine<Command = i64>>(counter: Group<M>) -> Result<(), CommandError<M>> {
    /// let indexes = counter.execute_many([1, 2, 3]).await?;
    /// assert!(counter.committed() >= *indexes.end());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// All commands are queued before this method returns. Dropping the future
    /// [may give them up](#dropping-a-write).
    ///
    /// # Errors
    /// As [`execute`](Self::execute), and [`NoCommands`](crate::groups::CommandError::NoCommands)
    /// for an empty list. If a command is too large or cannot be encoded, those before it are still
    /// submitted, and the error holds it and the rest.
    pub fn execute_many(
        &self,
        commands: impl IntoIterator<Item = M::Command>,
    ) -> ExecuteManyFuture<M> {
        self.send_many(Until::Applied, commands.into_iter().collect())
    }

    /// Replicates a command like [`execute`](Self::execute), but resolves as soon as the leader has
    /// appended it to its log.
    ///
    /// The command is not committed yet. If that leader fails, the command may be lost and its log
    /// index reused. To learn that a series of commands was committed, `execute` them in a
    /// `collections::WriteBatch`.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{CommandError, Group, StateMachine};
    /// # async fn example<M: StateMachine<Command = i64>>(counter: Group<M>) -> Result<(), CommandError<M>> {
    /// let tentative_index = counter.feed(1).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// The command is queued before this method returns. Dropping the future [may give it up](#dropping-a-write).
    ///
    /// # Errors
    /// As [`execute`](Self::execute).
    pub fn feed(&self, command: M::Command) -> ExecuteFuture<M> {
        self.send(Until::Taken, command)
    }

    /// Replicates several commands in order, and resolves as soon as the leader has appended them,
    /// like [`feed`](Self::feed). Dropping the future [may give them up](#dropping-a-write).
    ///
    /// # Errors
    /// As [`execute_many`](Self::execute_many).
    pub fn feed_many(
        &self,
        commands: impl IntoIterator<Item = M::Command>,
    ) -> ExecuteManyFuture<M> {
        self.send_many(Until::Taken, commands.into_iter().collect())
    }

    /// Runs [`StateMachine::query`] on this member's state machine.
    ///
    /// A [`Strong`](Consistency::Strong) query is linearizable: it first waits until this member
    /// has applied every write that was committed before the call. A [`Weak`](Consistency::Weak)
    /// query reads the local state, which may be stale, and works without a quorum.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Consistency, Group, QueryError, StateMachine};
    /// # async fn example<M>(counter: Group<M>) -> Result<(), QueryError<M>>
    /// # where M: StateMachine<Query = (), QueryResult = i64> {
    /// let total = counter.query((), Consistency::Strong).await?;
    /// println!("{} as of log index {}", total.result, total.at_position);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Cancel safe: a query changes nothing.
    ///
    /// # Errors
    /// [`QueryError::Offline`](crate::groups::QueryError::Offline) if no quorum confirms a strong
    /// query within [`query_timeout`](crate::groups::ConsensusConfig::query_timeout). Any query
    /// fails if the node has left the group, or if the state machine has failed or panics.
    pub fn query(&self, query: M::Query, consistency: Consistency) -> QueryFuture<M> {
        let strong = consistency == Consistency::Strong;
        QueryFuture::new(Arc::clone(&self.member), Arc::clone(&self.machine_lock), query, strong)
    }

    /// Calls `f` with this member's state machine, on the current thread. The state may be stale.
    ///
    /// This blocks while commands are being applied, and no command is applied while `f` runs. Use
    /// [`query`](Self::query) for slow or linearizable reads.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Group, StateMachine};
    /// # fn example<M: StateMachine + Clone>(group: Group<M>) {
    /// let copy = group.read(|state| state.clone());
    /// # }
    /// ```
    pub fn read<R>(&self, f: impl FnOnce(&M) -> R) -> R {
        self.read_at(|machine, _| f(machine))
    }

    /// Like [`read`](Self::read), and also passes the log index of the last applied command.
    pub fn read_at<R>(&self, f: impl FnOnce(&M, Index) -> R) -> R {
        let state = self.machine_lock.read();
        f(&state.machine, state.applied.index())
    }

    /// COL-54: like [`read_at`](Self::read_at), but returns `None` if the member has never been loaded.
    /// During a reset, `f` gets the last state of a collection.
    #[doc(hidden)]
    #[inline]
    pub fn read_loaded<R>(&self, f: impl FnOnce(&M, Index) -> R) -> Option<R> {
        self.machine_lock.read_loaded(&self.member, f)
    }

    // --- administration --------------------------------------------------------------------

    /// Returns the handle for inspecting and operating this member. Collections and stores have one
    /// too.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Group, OperatorError, StateMachine};
    /// # async fn example<M: StateMachine>(group: Group<M>) -> Result<(), OperatorError> {
    /// let admin = group.admin();
    /// for voter in admin.status().voters.iter().filter(|voter| !voter.linked) {
    ///     admin.remove_member(voter.replica.peer).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn admin(&self) -> Admin {
        self.member.admin()
    }

    /// Transfers leadership to a voter, or with `None` to the most up-to-date one. Call it on the
    /// leader. Dropping the future does not cancel the request.
    ///
    /// # Errors
    /// [`OperatorError`] if this member is not the leader or the peer cannot take over.
    pub fn transfer(
        &self,
        to: impl Into<Option<PeerId>>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        self.admin().transfer(to)
    }

    /// Forces a new cluster from this member's log after quorum was lost permanently. `gone` lists
    /// the lost voters. **Writes that only they had are lost.**
    ///
    /// Call it on the survivor with the most up-to-date log, while all survivors are connected.
    /// Dropping the future does not cancel the request.
    ///
    /// An empty list has two other uses:
    ///
    /// - A member that waits for a cluster which no longer exists ([`Blocked::HistoryAway`])
    ///   bootstraps a new one. If its store was corrupt, that continues from the intact
    ///   [prefix](crate::backup::Prefix), and a warning says what is lost.
    /// - After a split brain, the leader of the stopped cluster ([`Blocked::Stopped`]) makes its
    ///   own cluster continue, and the other one stops.
    ///
    /// [`Blocked::HistoryAway`]: crate::groups::Blocked::HistoryAway
    /// [`Blocked::Stopped`]: crate::groups::Blocked::Stopped
    ///
    /// # Errors
    /// [`OperatorError`] if a listed voter is reachable, an unlisted one is not, or a survivor is
    /// ahead. Nothing is changed then.
    pub fn recover(
        &self,
        gone: impl IntoIterator<Item = PeerId>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        self.admin().recover(gone)
    }

    /// Resolves a split brain: this member's cluster **discards its writes** and joins the cluster
    /// with the id `lineage`. Call it on the leader. Dropping the future does not cancel the
    /// request.
    ///
    /// # Errors
    /// [`OperatorError`] if this member is not the leader or does not know that lineage. Nothing is
    /// changed then.
    #[doc(alias = "split brain")]
    pub fn yield_to(&self, lineage: Lineage) -> GroupFuture<Result<(), OperatorError>> {
        self.admin().yield_to(lineage)
    }

    /// Leaves the group permanently. Unlike [`leave`](Self::leave), this removes a durable
    /// member from the voters even if it has no successor.
    ///
    /// Resolves when the removal is committed and all other handles have been dropped; there is no
    /// timeout. Dropping the future has the effect of `leave`. The files stay on disk, and joining
    /// again makes the node a member again.
    ///
    /// Prefer [`Admin::retire`], which does not wait for other handles and returns an error if the
    /// member cannot retire.
    pub fn retire(self) -> GroupFuture<()> {
        self.member.change_handles(|handles| handles.read_only = true);
        self.member.require_leave();
        let released = self.when.released();
        Box::pin(async move {
            released.await;
            self.leave().await;
        })
    }

    /// Drops this handle, and resolves when the node has left the group. That happens once all its
    /// handles are dropped, so the future stays pending while a clone is alive.
    ///
    /// Queued commands are submitted first. A durable member normally remains a voter, so that it
    /// can resume after a restart; use [`Admin::retire`] to remove it permanently.
    /// The only replica of a group in memory is discarded, with a warning and [`Notice::HandoverFailed`].
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Group, StateMachine};
    /// # async fn example<M: StateMachine>(group: Group<M>) {
    /// group.leave().await;
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// The handle is dropped before this method returns, so the node also leaves if the future is
    /// dropped.
    pub fn leave(self) -> GroupFuture<()> {
        self.member.require_leave();
        let closed = self.when.closed();
        drop(self);
        closed
    }
}

impl<M: StateMachine> Group<M> {
    /// Returns the interface for collections.
    #[doc(hidden)]
    #[must_use]
    pub const fn member(&self) -> &Arc<LocalMember> {
        &self.member
    }

    /// Returns another handle, whose writes belong to this scope.
    #[doc(hidden)]
    #[must_use]
    pub fn with_scope(&self, scope: WriteScope) -> Self {
        self.member.join(self.access);
        Self {
            member: Arc::clone(&self.member),
            machine_lock: Arc::clone(&self.machine_lock),
            shared: Arc::clone(&self.shared),
            when: When::new(&self.member),
            access: self.access,
            scope,
        }
    }

    /// Returns the scope of this handle's writes.
    #[doc(hidden)]
    #[must_use]
    pub fn scope(&self) -> &WriteScope {
        &self.scope
    }

    /// Like [`execute`](Group::execute), for the write of a collection.
    #[doc(hidden)]
    pub fn execute_with(
        &self,
        scope: &WriteScope,
        command: M::Command,
        options: WriteOptions,
    ) -> ExecuteFuture<M> {
        self.send_with(scope, Until::Applied, options, command)
    }

    /// Submits an internal command of a collection. Its failure is not reported to the application.
    #[doc(hidden)]
    pub fn execute_in_background(&self, command: &M::Command) {
        let callers = &self.member.callers;
        let encode = encoding::prepare(command, &callers.tracer);
        if self.writes() && callers.commands.call(Until::Applied, encode).is_ok() {
            self.member.out.notify();
        }
    }

    /// Lets the CLI delete the collections of a store by name.
    #[doc(hidden)]
    pub fn on_delete_collection(&self, delete: fn(Self, &str) -> GroupFuture<Result<(), String>>) {
        let (member, shared) = (Arc::downgrade(&self.member), Arc::downgrade(&self.shared));
        let machine_lock = Arc::clone(&self.machine_lock);
        let _ = self.member.delete_collection.set(Box::new(move |name| {
            let (member, shared) = member.upgrade().zip(shared.upgrade())?;
            // The core refuses the writes of a member that is only a reader.
            member.join(Access::Write);
            Some(delete(Self::of(member, Arc::clone(&machine_lock), shared, Access::Write), name))
        }));
    }

    /// Lets deletions and redundancy checks ask the state machine about its collections.
    #[doc(hidden)]
    pub fn register_collections(&self)
    where
        M: CollectionMachine,
    {
        let _ = self.member.collections.set(Arc::<MachineLock<M>>::clone(&self.machine_lock));
    }
}

impl<M: StateMachine> Clone for Group<M> {
    fn clone(&self) -> Self {
        self.with_scope(self.scope.clone())
    }
}

impl<M: StateMachine> Drop for Group<M> {
    fn drop(&mut self) {
        self.member.leave(self.access);
    }
}

impl<M: StateMachine> fmt::Display for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Group({})", mosaik_proto::Short(self.member.id()))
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
