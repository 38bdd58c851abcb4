//! Faults that are triggered after a number of messages on a network path.

use std::{mem, time::Duration};

use crate::net::HostId;

/// The traps that are set in a world whose faults are `F`.
#[derive(Debug)]
pub(crate) struct Traps<F>(Vec<Trap<F>>);

#[derive(Debug)]
struct Trap<F> {
    path: (HostId, HostId),
    left: u64,
    faults: Vec<(Duration, F)>,
}

impl<F> Default for Traps<F> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<F> Traps<F> {
    /// Adds faults that the `count`-th message from now on `path` triggers.
    pub(crate) fn set(&mut self, path: (HostId, HostId), count: u64, faults: Vec<(Duration, F)>) {
        self.0.push(Trap { path, left: count.max(1), faults });
    }

    /// Returns true if all faults have been triggered.
    pub(crate) const fn are_sprung(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts a message that arrived along a path. Returns the faults that it sets off, each after its delay.
    pub(crate) fn count(&mut self, path: Option<(HostId, HostId)>) -> Vec<(Duration, F)> {
        let mut faults = Vec::new();
        for trap in self.0.iter_mut().filter(|trap| Some(trap.path) == path) {
            trap.left -= 1;
            if trap.left == 0 {
                faults.append(&mut mem::take(&mut trap.faults));
            }
        }
        self.0.retain(|trap| trap.left > 0);
        faults
    }
}
