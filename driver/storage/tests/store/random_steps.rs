//! Property tests: after random steps and crashes, the store must match the model.

use mosaik_storage::{InMemoryLogStore, LogStore, Wal};
use mosaik_testkit::size;
use proptest::prelude::*;

use crate::{
    model::{Durable, Model, Step, found, steps, without_restarts},
    sim_disk::{Rng, SimDisk},
};

/// A small segment, which a few steps fill; its first pages take 12 KiB.
pub(crate) const SEGMENT: u64 = 16 * 1024;

pub(crate) fn wal(disk: &SimDisk) -> Wal {
    Wal::on(Box::new(disk.view())).with_segment_bytes(SEGMENT)
}

/// Returns a new disk, a loaded store on it, and the model of that store.
pub(crate) fn empty_store() -> (SimDisk, Wal, Model) {
    let disk = SimDisk::default();
    let mut store = wal(&disk);
    store.load().unwrap();
    (disk, store, Model::default())
}

/// The states that a crash may leave, oldest first, beginning with the last durable one.
#[derive(Debug)]
pub(crate) struct PossibleStates(pub(crate) Vec<Model>);

impl PossibleStates {
    pub(crate) fn push(&mut self, model: &Model, durable: Durable) {
        if durable == Durable::Yes {
            self.0.clear();
        }
        self.0.push(model.clone());
    }
}

/// Opens the store again after a crash. STORE-01: it must hold one of the possible states.
pub(crate) fn reopen(disk: &SimDisk, possible: &PossibleStates) -> (Wal, Model) {
    let mut store = wal(disk);
    let loaded = store.load().unwrap_or_else(|error| panic!("{error}"));
    let model = found(&mut store, &loaded).unwrap_or_else(|error| panic!("{error}"));
    assert!(possible.0.contains(&model), "found {model:#?}\nwhich is none of {:#?}", possible.0);
    (store, model)
}

fn run(steps: &[Step]) {
    let (disk, mut store, mut model) = empty_store();
    let mut possible = PossibleStates(vec![model.clone()]);
    for step in steps {
        match step {
            Step::Reopen => {
                // Closing makes everything durable.
                drop(store);
                possible.push(&model, Durable::Yes);
                (store, model) = reopen(&disk, &possible);
            }
            Step::Crash { seed } => {
                disk.fail_at(0, crate::sim_disk::Fault::Crash);
                drop(store);
                disk.crash(&mut Rng(*seed));
                (store, model) = reopen(&disk, &possible);
                possible.push(&model, Durable::Yes);
            }
            step => {
                let durable = model.step(step, &mut store).unwrap();
                possible.push(&model, durable);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: size::pick(48, 192), ..ProptestConfig::default() })]

    /// STORE-01: a crash leaves everything that was durable, and whole writes after it.
    #[test]
    fn a_crash_leaves_a_prefix_with_all_durable_writes(steps in steps()) {
        run(&steps);
    }

    #[test]
    fn the_memory_store_matches_the_model(steps in steps()) {
        let mut store = InMemoryLogStore::default();
        store.load().unwrap();
        let mut model = Model::default();
        model.run(without_restarts(&steps), &mut store);
        let loaded = store.load().unwrap();
        prop_assert_eq!(found(&mut store, &loaded).unwrap(), model);
    }
}
