//! The state to which a state machine returns when its member's log is discarded.

use super::{
    erased::{ErasedMachine, ErasedSync},
    panics::guarded,
};
use crate::groups::state_machine::Image;

/// The source of an empty state machine.
pub(crate) enum InitialState {
    /// The result of `StateMachine::fresh`.
    Fresh(Box<dyn ErasedMachine>),
    /// A snapshot of the state machine that the group was joined with, if `fresh` returned `None`.
    /// It is serialized only when it is needed.
    Snapshot(Image),
    Serialized(Vec<u8>),
    Unknown,
}

impl InitialState {
    /// Captures the state of a machine that has applied nothing.
    pub(crate) fn of(machine: &dyn ErasedMachine, sync: &dyn ErasedSync) -> Self {
        let snapshot = || {
            let image = sync.has_snapshots().then(|| guarded(|| sync.freeze(machine)))?;
            image.ok()?.ok().map(Self::Snapshot)
        };
        machine.fresh().map(Self::Fresh).or_else(snapshot).unwrap_or(Self::Unknown)
    }

    pub(crate) const fn is_known(&self) -> bool {
        !matches!(self, Self::Unknown)
    }

    /// Creates an empty state machine with the configuration of `current`.
    pub(super) fn create(
        &mut self,
        current: &dyn ErasedMachine,
        sync: &dyn ErasedSync,
    ) -> Option<Box<dyn ErasedMachine>> {
        match std::mem::replace(self, Self::Unknown) {
            Self::Fresh(machine) => {
                *self =
                    guarded(|| machine.fresh()).ok().flatten().map_or(Self::Unknown, Self::Fresh);
                Some(machine)
            }
            Self::Snapshot(image) => {
                let bytes = guarded(|| image.into_pieces().collect::<Vec<_>>().concat()).ok()?;
                *self = Self::Serialized(bytes);
                self.create(current, sync)
            }
            Self::Serialized(bytes) => {
                let machine = guarded(|| sync.restore_from(current, &mut &bytes[..]));
                *self = Self::Serialized(bytes);
                machine.ok()?.ok()
            }
            Self::Unknown => None,
        }
    }
}
