//! Keeps the replica of an empty collection in a store for as long as a handle reads it.

use std::{
    sync::{Arc, Mutex, PoisonError},
    vec::Vec,
};

use mosaik_driver::internal::lock;
use mosaik_proto::collections::store::Part;

use crate::{store_binding::Binding, store_machine::StoreMachine};

/// The replicas that one handle and its clones have read (COL-17).
pub(crate) struct PartReader {
    binding: Arc<Binding>,
    first: Part,
    /// The ids that the collection has moved to, which happens with changed types or a deletion.
    later: Mutex<Vec<Part>>,
}

impl PartReader {
    pub(crate) fn new(binding: Arc<Binding>) -> Self {
        let first = binding.group.read(|machine| {
            let part = binding.part(machine);
            machine.handles().add_reader(part);
            part
        });
        Self { binding, first, later: Mutex::default() }
    }

    /// Returns the id to read.
    pub(crate) fn part(&self, machine: &StoreMachine) -> Part {
        let part = self.binding.part(machine);
        if part != self.first {
            let later = &mut *lock(&self.later);
            if !later.contains(&part) {
                later.push(part);
                machine.handles().add_reader(part);
            }
        }
        part
    }
}

impl Drop for PartReader {
    fn drop(&mut self) {
        let later = self.later.get_mut().unwrap_or_else(PoisonError::into_inner);
        self.binding.group.read(|machine| {
            for part in later.drain(..).chain([self.first]) {
                machine.handles().remove_reader(part);
                machine.drop_if_unused(part);
            }
        });
    }
}
