//! The read barrier that makes a local read linearizable.

use std::future::poll_fn;

use mosaik_proto::groups::{Blocked, Index, Status};

use super::{
    Client,
    read_queue::{ReadOutcome, Refused},
};
use crate::groups::member::view::{Load, View};

/// A member could not confirm that its state is current. Local reads may be stale.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SyncError {
    /// No quorum confirmed the read in time, or this member cannot serve reads.
    #[error("linearizable read failed: {0}")]
    Unavailable(Blocked),
    /// Too many linearizable reads are waiting.
    #[error("linearizable read failed: too many reads are waiting; retry later")]
    Busy,
    /// The node has left the group or has shut down.
    #[error("linearizable read failed: this node has left the group or has shut down")]
    Closed,
}

/// Like [`sync`], for an operation that may treat a new group as empty while it lacks its founders.
pub(crate) async fn sync_unless_new(client: &Client) -> Result<(), SyncError> {
    index_unless_new(client).await.map(drop)
}

/// Like [`sync`], but returns `None` for a group without commands that lacks its founders.
pub(crate) async fn index_unless_new(client: &Client) -> Result<Option<Index>, SyncError> {
    let view = &client.published.view;
    if view.read(|view| !view.status.online && may_lack_founders(client, &view.status)) {
        return Ok(None);
    }
    match sync(client).await {
        Err(SyncError::Unavailable(_))
            if view.read(|view| may_lack_founders(client, &view.status)) =>
        {
            Ok(None)
        }
        synced => synced.map(Some),
    }
}

/// Waits until this member has applied every write that was committed before the call.
pub(crate) async fn sync(client: &Client) -> Result<Index, SyncError> {
    let view = &client.published.view;
    let closed = || {
        let deleted = view.read(|view| view.deleted);
        if deleted { SyncError::Unavailable(Blocked::Deleted) } else { SyncError::Closed }
    };
    let joined = client.reads.join();
    if joined.is_err() {
        client.published.budget.proceed().await;
    }
    let (mut waiter, first) = joined.map_err(|refused| match refused {
        Refused::Ended => closed(),
        Refused::Full => SyncError::Busy,
    })?;
    if first {
        client.out.notify();
    }
    match poll_fn(|cx| waiter.poll(cx)).await {
        ReadOutcome::Ready if view.read(View::fenced).is_none() => {
            // A barrier can pass before the status says that the member is online.
            view.change_if(|view| std::mem::replace(&mut view.load, Load::Done) != Load::Done);
            client.published.confirm_loaded();
            Ok(client.published.applied.read(|at| at.index()))
        }
        ReadOutcome::Ended => Err(closed()),
        _ => Err(SyncError::Unavailable(view.read(|view| {
            let is_new = may_lack_founders(client, &view.status);
            view.blocked().unwrap_or(if is_new { Blocked::Founders } else { Blocked::NoLeader })
        }))),
    }
}

/// GRP-38: returns true if only missing founders can keep a read from succeeding. A leader reports
/// them, or the refusal that keeps them away. A follower is online without them.
fn may_lack_founders(client: &Client, status: &Status) -> bool {
    client.has_founders
        && status.leader.is_some()
        && status.log.index().is_zero()
        && matches!(status.blocked, None | Some(Blocked::Founders | Blocked::Refused { .. }))
}
