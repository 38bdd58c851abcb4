//! Retirement: a member gives up its vote, waits until that is committed, and leaves.

use std::{pin::pin, sync::Arc};

use futures_util::future::{Either, select};
use mosaik_proto::{
    PeerId,
    groups::{AdminInput, Blocked, OperatorError, Status},
    limits,
};

use super::{
    client::read_barrier,
    member::{
        LocalMember,
        problem::{list, unreachable_voters},
        view::View,
    },
    sessions::drain::Stopping,
};

/// A member could not retire. Keep its data directory: the group may still need it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RetireError {
    /// The group cannot commit a membership change. Nothing changed.
    #[error("not retired, because the group is unavailable: {0}")]
    Unavailable(Blocked),
    /// The remaining voters would have no quorum, because these are unreachable. Nothing changed.
    #[error(
        "not retired, because the remaining voters would have no quorum; first restart these voters or \
         remove them with `mosaik remove-member` or `remove_member`: {}",
        list(.0)
    )]
    WouldLoseQuorum(Vec<PeerId>),
    /// This member is the only voter, and no other member took over. Nothing changed.
    #[error(
        "not retired, because this node is the only voter and no member can take over its data; start \
         another voting writer, wait until it is online, and retry"
    )]
    LastVoter,
    /// The removal was not confirmed within `command_timeout`. The member asks for its vote back.
    #[error(
        "not retired, because the removal was not committed in time; check the quorum and retry"
    )]
    TimedOut,
    /// The node left the group or shut down first, and may still be listed as a voter.
    #[error("not retired, because the group is closed on this node; open it again and retry")]
    Closed,
}

/// One call of `Admin::retire`. Dropping it before it succeeds restores the member's vote.
pub(super) struct Retirement {
    member: Arc<LocalMember>,
    demoted: bool,
}

impl Retirement {
    pub(super) fn new(member: Arc<LocalMember>) -> Self {
        member.change_handles(|handles| handles.retirements += 1);
        Self { member, demoted: false }
    }

    pub(super) async fn run(mut self) -> Result<(), RetireError> {
        self.member.published.budget.proceed_if_stopping().await;
        let deadline = self.member.background.sleep(self.member.settings.timing.command_timeout);
        let removed = match select(pin!(self.remove()), deadline).await {
            Either::Left((removed, _)) => removed,
            Either::Right(_) => Err(RetireError::TimedOut),
        };
        // An earlier or concurrent call may have succeeded, which closes the group.
        let retired = self.member.change_handles(|handles| {
            handles.retired |= removed.is_ok();
            handles.retired
        });
        if !retired {
            return removed;
        }
        self.member.published.view.until(|view| view.closed.then_some(())).await;
        tracing::info!(group = %self.member.settings.title(), "retired from the group");
        Ok(())
    }

    async fn remove(&mut self) -> Result<(), RetireError> {
        let is_singleton = self.member.settings.retires_on_leave;
        self.wait_for(|status| check(status, is_singleton)).await?;
        self.drain().await;
        let status = self.wait_for(|status| check(status, is_singleton)).await?;
        self.demoted = true;
        self.member.change_handles(|handles| handles.demotions += 1);
        if is_dispensable(&status, is_singleton) {
            // A write or a promotion may have arrived before the core gave up the vote.
            let demoted = |view: &mut View| {
                (view.closed || !view.status.can_vote).then(|| Arc::clone(&view.status))
            };
            if is_dispensable(&*self.member.published.view.until(demoted).await, is_singleton) {
                return Ok(());
            }
        } else if !is_voter(&status) {
            // The leader may have promoted this learner in an entry that has not arrived yet.
            read_barrier::sync_unless_new(&self.member.callers)
                .await
                .map_err(|_| RetireError::TimedOut)?;
        }
        let has_successor = |status: &Status| {
            if is_only_voter(status) { Err(RetireError::LastVoter) } else { Ok(()) }
        };
        self.wait_for(has_successor).await?;
        self.committed().await
    }

    /// Ends the member's workers, as a shutdown does.
    async fn drain(&self) {
        let now = self.member.clock.mono();
        let stopping = Stopping::new(now, now + limits::DELIVERY);
        if self.member.drain.on_retirement(Some(stopping)) {
            self.member.request_upkeep();
            let deadline = self.member.background.sleep(stopping.ends_at.since(now));
            select(pin!(self.member.drain.drained()), deadline).await;
        }
    }

    /// Waits until the core confirms that the removal is committed. The status alone is not enough,
    /// because it lists voters that may be uncommitted.
    async fn committed(&self) -> Result<(), RetireError> {
        let peer = self.member.me;
        loop {
            let remove = |request| AdminInput::RemoveVoter { request, peer };
            match self.member.callers.request(remove).until(Option::take).await {
                Ok(()) => return Ok(()),
                Err(OperatorError::Closed) => return Err(RetireError::Closed),
                Err(_) => self.member.background.sleep(limits::COMMAND_RETRY).await,
            }
        }
    }

    /// Waits until the status passes `check`, and fails with its error after [`limits::RETIRE_WAIT`].
    async fn wait_for(
        &self,
        check: impl Fn(&Status) -> Result<(), RetireError>,
    ) -> Result<Arc<Status>, RetireError> {
        let result = |view: &View| {
            if view.closed {
                return Err(RetireError::Closed);
            }
            check(&view.status).map(|()| Arc::clone(&view.status))
        };
        let view = &self.member.published.view;
        let passed = view.until(|view| Some(result(view)).filter(|it| it.is_ok() || view.closed));
        match select(pin!(passed), self.member.background.sleep(limits::RETIRE_WAIT)).await {
            Either::Left((passed, _)) => passed,
            Either::Right(_) => view.read(result),
        }
    }
}

impl Drop for Retirement {
    fn drop(&mut self) {
        let has_failed = self.member.change_handles(|handles| {
            handles.retirements -= 1;
            handles.demotions -= usize::from(self.demoted);
            handles.retirements == 0 && !handles.retired
        });
        if has_failed {
            self.member.drain.on_retirement(None);
        }
    }
}

/// Checks that the group can commit this member's removal, or does not need to.
fn check(status: &Status, is_singleton: bool) -> Result<(), RetireError> {
    if is_dispensable(status, is_singleton) {
        return Ok(());
    }
    if status.leader.is_none() {
        return Err(RetireError::Unavailable(status.blocked.clone().unwrap_or(Blocked::NoLeader)));
    }
    let remaining = status.voters.len() - usize::from(is_voter(status));
    let missing = unreachable_voters(status);
    if remaining > 0 && 2 * missing.len() >= remaining {
        return Err(RetireError::WouldLoseQuorum(missing));
    }
    Ok(())
}

/// Returns true if the member has no vote and no data that another member has to take over.
fn is_dispensable(status: &Status, is_singleton: bool) -> bool {
    if is_only_voter(status) {
        status.log.index().is_zero() || is_singleton && status.bonds.is_empty()
    } else {
        status.replica.is_some()
            && !is_voter(status)
            && (!status.can_vote || status.lineage.is_none())
    }
}

fn is_voter(status: &Status) -> bool {
    status.voters.iter().any(|voter| Some(voter.replica) == status.replica)
}

fn is_only_voter(status: &Status) -> bool {
    status.voters.len() == 1 && is_voter(status)
}
