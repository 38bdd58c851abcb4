//! Finds the holders of locks in a deleted replica, and shows their leases to its successor (GRP-149).

use std::{sync::Mutex, time::Duration};

use mosaik_proto::{
    PeerId,
    ids::{GroupId, UniqueId},
    internal::DeletedLease,
};

use crate::{
    groups::apply::jobs::Callback,
    sync::watch::{Watched, lock},
};

/// The lease of the caller that holds a lock.
#[derive(Clone, Copy, Debug)]
pub struct LockLease {
    /// Identifies the lock within its group.
    pub lock: UniqueId,
    /// The fencing token.
    pub token: u64,
    /// The holder, unless it is a client.
    pub member: Option<PeerId>,
    /// The time for which a renewal lasts.
    pub time: Duration,
}

/// A member's part in the deletion of locks with their group.
#[derive(Default)]
pub(crate) struct DeletedLocks {
    /// The leases that the core has last reported for this group.
    pub(crate) withheld: Watched<Vec<DeletedLease>>,
    search: Mutex<Option<Search>>,
}

/// The progress of a search for leases within one step of the core.
enum Search {
    Requested {
        is_current: bool,
    },
    /// It has to follow the last commands of the step.
    BeforeReset(Callback),
}

impl DeletedLocks {
    pub(crate) fn on_replica_deleted(&self, is_current: bool) {
        *lock(&self.search) = Some(Search::Requested { is_current });
    }

    /// Returns what has to run before the state machine is reset.
    pub(crate) fn before_reset(&self) -> Option<Callback> {
        match lock(&self.search).take()? {
            Search::BeforeReset(callback) => Some(callback),
            Search::Requested { .. } => None,
        }
    }

    /// Calls `then` with the leases of this member's deleted replica, whose guards have ended.
    pub(crate) fn search(
        &self,
        me: PeerId,
        group: GroupId,
        key: UniqueId,
        find: Option<impl FnOnce() -> Vec<LockLease> + Send + 'static>,
        then: impl FnOnce(Vec<DeletedLease>) + Send + 'static,
    ) {
        let requested = lock(&self.search).take();
        let Some((Search::Requested { is_current }, find)) = requested.zip(find) else {
            return then(Vec::new());
        };
        let convert = move |it: LockLease| {
            let lease = DeletedLease::new(&key, public_id(&group, it.lock), it.token, it.time);
            match it.member {
                Some(member) if member == me => Some(lease.released()),
                Some(_) => is_current.then_some(lease),
                None => is_current.then(|| lease.of_client()),
            }
        };
        let callback = move || then(find().into_iter().filter_map(convert).collect());
        *lock(&self.search) = Some(Search::BeforeReset(Callback(Box::new(callback))));
    }
}

/// Returns an id of a lock that tells a node outside its group nothing.
pub(in crate::groups) fn public_id(group: &GroupId, lock: UniqueId) -> UniqueId {
    group.derive("mosaik deleted lock").derive(lock.as_bytes())
}
