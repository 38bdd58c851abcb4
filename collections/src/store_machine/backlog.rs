//! The commands that a replica applies while it is converted in the background.

use std::{
    sync::{Arc, Mutex},
    vec::Vec,
};

use mosaik_driver::{
    groups::Index,
    internal::{Watched, lock},
};

/// Becomes true when a conversion has ended.
pub(crate) type Ended = Arc<Watched<bool>>;

/// The commands that the raw replica has applied, and the typed one has not. It ends with its conversion.
#[derive(Default)]
pub(super) struct Backlog {
    commands: Mutex<Vec<(Index, Vec<u8>)>>,
    pub(super) ended: Ended,
}

impl Backlog {
    pub(super) fn push(&self, at: Index, command: &[u8]) {
        lock(&self.commands).push((at, command.into()));
    }

    pub(super) fn take(&self) -> Vec<(Index, Vec<u8>)> {
        std::mem::take(&mut lock(&self.commands))
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.ended.change(|ended| *ended = true);
    }
}
