//! The requirements of what several handles of a node share: a member, a replica or a producer (TKT-24).

use std::{
    any::TypeId,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    discovery::{PeerEntry, PeerInfo},
    streams::Predicate,
};

use super::{Shared, catch_panics::guarded};
use crate::sync::watch::lock;

/// The most predicates that handles can add to one member or producer. Every check runs them all.
const PREDICATES: usize = 1_024;

/// A `require` predicate that remembers its closure, so that two can be compared.
#[derive(Clone, Debug)]
pub struct Check {
    code: TypeId,
    has_captures: bool,
    test: Arc<Predicate>,
}

impl Check {
    /// Wraps a predicate.
    pub fn new<F: Fn(&PeerInfo) -> bool + Send + Sync + 'static>(test: F) -> Self {
        let test = Arc::new(Predicate::new(test));
        Self { code: TypeId::of::<F>(), has_captures: size_of::<F>() > 0, test }
    }

    /// Returns true if the peer satisfies all of `checks`.
    pub fn all(checks: &[Self], peer: &PeerInfo) -> bool {
        checks.iter().all(|check| check.test.accepts(peer))
    }

    /// Captured values cannot be compared, so a closure that has any equals only its clones.
    pub fn is_same(&self, other: &Self) -> bool {
        self.code == other.code && (!self.has_captures || Arc::ptr_eq(&self.test, &other.test))
    }
}

/// The predicates that a core evaluates. Clones share them, so later handles can add to them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checks(Arc<Mutex<Vec<Check>>>);

impl Checks {
    pub(crate) fn new(checks: Vec<Check>) -> Self {
        Self(Arc::new(Mutex::new(checks)))
    }

    /// Returns the predicate for the core, in which a panic rejects the peer.
    pub(crate) fn predicate(&self, shared: &Arc<Shared>) -> Predicate {
        if lock(&self.0).is_empty() {
            return Predicate::everybody();
        }
        let this = self.clone();
        Predicate::new(guarded(shared, move |peer| Check::all(&this.list(), peer)))
    }

    /// Applies the predicates of a later handle, or returns false if that handle must be refused.
    /// Runs the application's code, so the caller must hold no lock.
    pub(crate) fn adopt(&self, later: &Self, shared: &Arc<Shared>) -> bool {
        let (applied, mut added) = (self.list(), later.list());
        added.retain(|new| !applied.iter().any(|it| it.is_same(new)));
        if added.is_empty() {
            return true;
        }
        // The core may take a second to check its peers again, and the handle can write at once. So
        // only predicates that exclude no admitted peer are added, to decide on future ones.
        let (before, after) = (self.predicate(shared), later.predicate(shared));
        let excludes = |entry: &PeerEntry| {
            let peer = PeerInfo::new(entry.clone(), None);
            before.accepts(&peer) && !after.accepts(&peer)
        };
        let is_compatible = applied.len() + added.len() <= PREDICATES
            && added.iter().all(|new| applied.iter().any(|it| it.code == new.code))
            && !shared.catalog().peers().any(excludes);
        if is_compatible {
            lock(&self.0).extend(added);
        }
        is_compatible
    }

    /// Copies the predicates, because the application's code must not run under the lock.
    fn list(&self) -> Vec<Check> {
        lock(&self.0).clone()
    }
}
