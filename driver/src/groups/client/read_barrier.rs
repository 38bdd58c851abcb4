//! The read barrier that makes a local read linearizable.

use std::{future::poll_fn, sync::Arc};

use mosaik_proto::groups::{Blocked, Index, Status};

use super::{
    Client,
    read_queue::{ReadOutcome, Refused},
};
use crate::groups::member::view::View;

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
    let status = || client.published.view.read(|view| Arc::clone(&view.status));
    if status().blocked == Some(Blocked::Founders) {
        return Ok(());
    }
    // Only the leader reports the founders. A follower is online, and its read times out.
    let is_new = |status: &Status| {
        status.committed.is_zero() && matches!(status.blocked, None | Some(Blocked::Founders))
    };
    match sync(client).await {
        Err(SyncError::Unavailable(_)) if is_new(&status()) => Ok(()),
        synced => synced.map(drop),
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
            Ok(client.published.applied.read(|at| at.index()))
        }
        ReadOutcome::Ended => Err(closed()),
        _ => Err(SyncError::Unavailable(view.read(View::blocked).unwrap_or(Blocked::NoLeader))),
    }
}
