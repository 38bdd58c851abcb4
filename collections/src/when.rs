//! Waiting for what becomes of a collection.

use mosaik_driver::groups::{self, GroupFuture};

use crate::Version;

/// Makes futures that resolve when a collection is in some state. They hold no borrow of its handle, and never
/// resolve once the node ended, but for [`offline`](Self::offline).
#[derive(Clone, Debug)]
pub struct When(groups::When);

impl When {
    pub(crate) fn new(when: &groups::When) -> Self {
        Self(when.clone())
    }

    /// Resolves when reads return a committed state, which may be stale. Until then the collection may look
    /// empty or incomplete. A node that restarts from its data directory needs no quorum for this; a node
    /// without stored writes waits until it is [`online`](Self::online).
    pub fn loaded(&self) -> GroupFuture<()> {
        self.0.loaded()
    }

    /// Resolves when this node has caught up and the collection has a quorum.
    pub fn online(&self) -> GroupFuture<()> {
        self.0.online()
    }

    /// Resolves when that is not so, at once if it is not. What is here can be read all the same.
    pub fn offline(&self) -> GroupFuture<()> {
        self.0.offline()
    }

    /// Resolves with the next version that is another than at the call.
    pub fn updated(&self) -> GroupFuture<Version> {
        let changed = self.0.committed().changed();
        Box::pin(async move { Version(changed.await) })
    }

    /// Resolves when this version is here, at once if it is: then reads see whatever was written until it.
    pub fn reaches(&self, version: impl Into<Version>) -> GroupFuture<()> {
        let reached = self.0.committed().reaches(version.into().0);
        Box::pin(async move {
            reached.await;
        })
    }
}
