//! Lets a collection be read only in a loaded state: the present one, or the last before a reset (COL-54).

use std::sync::Arc;

use mosaik_proto::groups::Index;

use super::{
    apply::{
        erased::{ErasedMachine, typed},
        machine_lock::MachineLock,
    },
    member::LocalMember,
    state_machine::StateMachine,
};
use crate::sync::{READ_AFTER_OPEN, watch::lock};

/// The state that a read gets.
enum Source {
    Present,
    Last(Arc<dyn ErasedMachine>),
}

impl<M: StateMachine> MachineLock<M> {
    /// Calls `f` with a loaded state and the index of the last applied command, if there is such a state.
    #[inline]
    pub(crate) fn read_loaded<R>(
        &self,
        member: &LocalMember,
        f: impl FnOnce(&M, Index) -> R,
    ) -> Option<R> {
        // A reset holds the lock, so it cannot come between the check and the read.
        let state = self.read();
        let source =
            if member.published.is_readable() { Source::Present } else { find(self, member)? };
        let machine = match &source {
            Source::Present => &state.machine,
            Source::Last(machine) => typed(&**machine),
        };
        Some(f(machine, state.applied.index()))
    }
}

#[cold]
fn find(machines: &MachineLock<dyn ErasedMachine>, member: &LocalMember) -> Option<Source> {
    let published = &member.published;
    let (has_loaded, is_deleted) = published.view.read(|view| (view.has_loaded, view.deleted));
    let is_early = !has_loaded && member.now() < member.opened_at + READ_AFTER_OPEN;
    if is_deleted || !is_early && published.confirm_loaded() {
        return Some(Source::Present);
    }
    has_loaded.then(|| lock(&machines.last).clone().map_or(Source::Present, Source::Last))
}
