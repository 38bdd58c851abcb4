//! The read barrier that makes a local read linearizable.

use std::future::poll_fn;

use mosaik_proto::groups::{Blocked, Index};

use super::{
    cell::GroupCell,
    reads::{Refused, Verdict},
    view::View,
};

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

/// Waits until everything that is committed now is applied on this member.
pub(super) async fn sync(cell: &GroupCell) -> Result<Index, SyncError> {
    let (mut place, first) = cell.callers.reads.join().map_err(|refused| match refused {
        Refused::Ended => SyncError::Closed,
        Refused::Full => SyncError::Busy,
    })?;
    if first {
        cell.out.announce();
    }
    let view = &cell.shown.view;
    match poll_fn(|cx| place.poll(cx)).await {
        Verdict::Ready if view.read(View::fenced).is_none() => {
            Ok(cell.shown.applied.read(|at| at.index()))
        }
        Verdict::Ended => Err(SyncError::Closed),
        _ => Err(SyncError::Unavailable(view.read(View::blocked).unwrap_or(Blocked::NoLeader))),
    }
}
