//! Wakes only the tasks that a write concerns (COL-48).

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Mutex, Weak},
};

use mosaik_driver::{
    groups::GroupFuture,
    internal::{Watched, lock},
};
use mosaik_proto::{collections::store::Part, ids::StoreId};

use crate::{catalog, pruning::prune};

/// The events for which the tasks of one node wait, by their subjects. Each fires once.
#[derive(Debug)]
pub(crate) struct Waiters<S = Subject>(Mutex<HashMap<S, Weak<Watched<()>>>>);

/// What a task waits for in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Subject {
    /// A write to this content.
    Content(Part),
    /// The declaration or the deletion of a collection with this name.
    Name(StoreId),
}

impl<S> Default for Waiters<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S: Eq + Hash> Waiters<S> {
    /// Resolves at the first [`wake`](Self::wake) after this call.
    pub(crate) fn listen(&self, subject: S) -> GroupFuture<()> {
        let events = &mut *lock(&self.0);
        let event = events.get(&subject).and_then(Weak::upgrade).unwrap_or_else(|| {
            let event = Arc::default();
            prune(events, |it| it.strong_count() > 0);
            events.insert(subject, Arc::downgrade(&event));
            event
        });
        let listener = event.listen();
        Box::pin(async move {
            listener.await;
            drop(event);
        })
    }

    pub(crate) fn wake(&self, subject: S) {
        let event = lock(&self.0).remove(&subject);
        if let Some(event) = event.and_then(|it| it.upgrade()) {
            event.change(|()| ());
        }
    }
}

impl Waiters {
    /// Wakes those that wait for the name that a key of the catalog begins with.
    pub(crate) fn wake_name(&self, key: &[u8]) {
        if let Some(name) = catalog::name_id(key) {
            self.wake(Subject::Name(name));
        }
    }
}
