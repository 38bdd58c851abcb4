//! The wait of `open` for a replica to load (COL-54).

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::select};
use mosaik_driver::{
    groups::{Blocked, GroupFuture},
    internal::LocalMember,
};
use mosaik_proto::limits;

use crate::{OpenError, SyncError, When};

/// The time between two looks at the progress of a replica.
const INTERVAL: Duration = Duration::from_millis(250);

/// The future of `open`.
pub(crate) type Opening<T> = GroupFuture<Result<T, OpenError>>;

pub(crate) fn opening<T: Send + Sync + 'static>(opened: Opening<()>, handle: T) -> Opening<T> {
    Box::pin(async move { opened.await.map(|()| handle) })
}

/// COL-54: waits until a replica is loaded, for as long as that makes progress.
pub(crate) fn opened(member: &Arc<LocalMember>, when: &When) -> Opening<()> {
    let (member, when) = (Arc::clone(member), when.clone());
    Box::pin(async move {
        let (group, mut progressed) = (when.group(), member.now());
        loop {
            let failed = group.blocked_is(|why| why.is_some_and(is_lasting));
            let ended = select(select(group.loaded(), group.closed()), failed);
            select(ended, pin!(member.pause(INTERVAL))).await;
            let is_loaded = group.confirm_loaded();
            match when.blocked().or_else(|| member.status().blocked.clone()) {
                // A store that fails after it was loaded leaves the content readable.
                Some(Blocked::StoreFailed(_)) if is_loaded => return Ok(()),
                Some(why) if is_lasting(&why) => return Err(OpenError::NotLoaded(why)),
                _ if is_loaded => return Ok(()),
                _ if group.closed().now_or_never().is_some() => {
                    return Err(OpenError::Unavailable(SyncError::Closed));
                }
                None | Some(Blocked::Loading | Blocked::CatchingUp) => progressed = member.now(),
                // Otherwise a member without memory would wait forever for what it cannot apply.
                Some(why) if member.is_replaying() && why != Blocked::MemoryFull => {
                    progressed = member.now();
                }
                Some(_) if member.now() < progressed + limits::OPEN => {}
                Some(why) => return Err(OpenError::NotLoaded(why)),
            }
        }
    })
}

/// Returns true if waiting does not help.
const fn is_lasting(why: &Blocked) -> bool {
    matches!(
        why,
        Blocked::Deleted
            | Blocked::Fenced(_)
            | Blocked::NameTaken
            | Blocked::StoreFailed(_)
            | Blocked::Timing(_)
            | Blocked::TooManyGroups
    )
}
