//! Futures that wait for a collection to reach a state.

use std::{
    future::pending,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{Arc, Weak},
};

use futures_util::future::{Either, select};
use mosaik_driver::groups::{self, Blocked, GroupFuture, Index};

use crate::{Version, store_binding::Binding, store_handles::Generation};

/// Creates futures that resolve when a collection reaches a state.
///
/// The futures do not borrow the collection and are cancel safe. After the node has shut down, only
/// [`offline`](Self::offline) resolves.
#[derive(Clone, Debug)]
pub struct When(groups::When, Weak<Binding>, Option<Arc<Generation>>);

// The binding is only read, through locks that ignore poisoning.
impl UnwindSafe for When {}
impl RefUnwindSafe for When {}

impl When {
    pub(crate) fn new(when: &groups::When) -> Self {
        Self(when.clone(), Weak::new(), None)
    }

    pub(crate) fn in_store(when: &groups::When, binding: &Arc<Binding>) -> Self {
        Self(when.clone(), Arc::downgrade(binding), Some(Arc::clone(&binding.generation)))
    }

    /// Returns the conditions of the underlying group.
    pub(crate) const fn group(&self) -> &groups::When {
        &self.0
    }

    /// Returns `None` unless these are the conditions of an open collection in a store.
    pub(crate) fn binding(&self) -> Option<Arc<Binding>> {
        self.1.upgrade()
    }

    /// Returns the reason if the collection was deleted, or its types differ incompatibly from those
    /// in its store.
    pub(crate) fn blocked(&self) -> Option<Blocked> {
        if self.is_deleted() {
            return Some(Blocked::Deleted);
        }
        self.1.upgrade()?.mismatch().map(Blocked::Fenced)
    }

    #[doc(hidden)]
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.2.as_ref().is_some_and(|it| it.deleted().is_some()) || self.0.is_deleted()
    }

    /// Resolves with the applied index once the replica may have changed after this call. Writes to the
    /// other collections of a store do not wake it. The replica must not be locked.
    pub(crate) fn changed(&self) -> GroupFuture<Index> {
        self.binding().map_or_else(|| self.0.committed().changed(), |it| it.changed())
    }

    /// Like [`changed`](Self::changed), for what can make the collection [blocked](Self::blocked).
    fn redefined(&self) -> GroupFuture<Index> {
        self.binding().map_or_else(|| self.0.committed().changed(), |it| it.redefined())
    }

    /// Resolves once the content may have been replaced or deleted after this call, which no command
    /// of its own reports. A task that waits for particular commands has to wait for this too.
    pub(crate) fn replaced(&self) -> GroupFuture<()> {
        let Some(binding) = self.binding() else { return self.0.jumped() };
        let redefined = binding.redefined();
        Box::pin(async move { _ = redefined.await })
    }

    /// COL-56: resolves once a read does not have to build the collection's index.
    pub(crate) async fn indexed(&self) {
        let build = self.binding().and_then(|binding| binding.build_index());
        if let Some(ended) = build {
            ended.until(|ended| ended.then_some(())).await;
        }
    }

    /// Waits for `ready`, then stays pending forever if the collection is [blocked](Self::blocked).
    fn if_compatible(&self, ready: GroupFuture<()>) -> GroupFuture<()> {
        let this = self.clone();
        Box::pin(async move {
            ready.await;
            this.indexed().await;
            if this.blocked().is_some() {
                pending::<()>().await;
            }
        })
    }

    /// Resolves when reads return a committed state, which may be stale. Until then they panic, and their
    /// `try_` forms fail. A node that restarts from its data directory needs no quorum for this; a node
    /// without stored writes waits until it is [`online`](Self::online).
    pub fn loaded(&self) -> GroupFuture<()> {
        self.if_compatible(self.0.loaded())
    }

    /// Resolves when this node has caught up and the collection has a quorum. Never resolves if its
    /// types are incompatible with the data.
    pub fn online(&self) -> GroupFuture<()> {
        self.if_compatible(self.0.online())
    }

    /// Resolves when the collection is not [`online`](Self::online), immediately if it is offline
    /// now. Local reads keep working.
    pub fn offline(&self) -> GroupFuture<()> {
        self.until(groups::When::offline, |this| this.blocked().is_some())
    }

    /// Resolves when this node has learned that the collection, or its whole store, was deleted.
    pub fn deleted(&self) -> GroupFuture<()> {
        let is_deleted = |this: &Self| this.2.as_ref().is_some_and(|it| it.deleted().is_some());
        self.until(groups::When::deleted, is_deleted)
    }

    /// Resolves with the group's `event`, or once `has_ended` holds for a collection in a store.
    fn until(
        &self,
        event: fn(&groups::When) -> GroupFuture<()>,
        has_ended: fn(&Self) -> bool,
    ) -> GroupFuture<()> {
        if self.2.is_none() {
            return event(&self.0);
        }
        let this = self.clone();
        Box::pin(async move {
            loop {
                let changed = this.redefined();
                if has_ended(&this) {
                    return;
                }
                if let Either::Left(_) = select(event(&this.0), changed).await {
                    return;
                }
            }
        })
    }

    /// Resolves with the new version once the collection is loaded and has changed after this call. In a
    /// [`Store`](crate::Store), writes to other collections do not count, but a snapshot that this
    /// node installs does, because it does not say which collections were written.
    pub fn updated(&self) -> GroupFuture<Version> {
        let this = self.clone();
        let revision = |this: &Self| Some(this.binding()?.revision());
        let (mut changed, before) = (self.changed(), revision(self));
        Box::pin(async move {
            loop {
                let at = changed.await;
                changed = this.changed();
                this.readable().await;
                match revision(&this) {
                    // The gap before the first write changes nothing.
                    None if !at.is_zero() && at == this.0.start_index() => {}
                    None => return Version(at),
                    // A deleted collection has no last write, and `at` may be that of another one.
                    Some(now) if Some(now) != before && now.2.is_zero() => {
                        return Version(this.binding().map_or(at, |it| it.group.committed()));
                    }
                    // The write may be later than the one that woke this task.
                    Some(now) if Some(now) != before => return Version(at.max(now.2)),
                    Some(_) => {}
                }
            }
        })
    }

    /// Resolves once the local replica is [loaded](Self::loaded) and has applied all writes up to
    /// `version`, immediately if it already has.
    pub fn reaches(&self, version: impl Into<Version>) -> GroupFuture<()> {
        let reached = self.0.committed().reaches(version.into().0);
        let this = self.clone();
        self.if_compatible(Box::pin(async move {
            reached.await;
            this.readable().await;
        }))
    }

    /// COL-54: waits until the program can read, before it is notified of a change.
    pub(crate) async fn readable(&self) {
        if !self.0.confirm_loaded() {
            self.0.loaded().await;
        }
    }

    /// Returns true if the collection was deleted, or its types are incompatible with the store's.
    #[doc(hidden)]
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        self.blocked().is_some()
    }
}
