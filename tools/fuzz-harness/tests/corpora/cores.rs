//! The fuzz targets for the protocol cores.

use std::fs;

use mosaik_fuzz_harness as fuzz;

use crate::{corpus, replay};

#[test]
fn every_input_of_the_corpora_is_survived() {
    for (target, run) in fuzz::TARGETS {
        replay(target, run);
    }
}

#[test]
fn every_seed_is_survived() {
    for (target, run) in fuzz::TARGETS {
        let seeds = fuzz::seeds(target);
        assert!(!seeds.is_empty(), "{target}");
        seeds.iter().for_each(|seed| run(seed));
        run(&[]);
    }
}

/// Writes the seed inputs into the corpus folders. This is a tool, not a test.
#[test]
#[ignore = "changes the corpora"]
fn write_seeds() {
    for (target, _) in fuzz::TARGETS {
        fs::create_dir_all(corpus(target)).expect("a folder");
        for (at, seed) in fuzz::seeds(target).iter().enumerate() {
            fs::write(corpus(target).join(format!("seed-{at}")), seed).expect("a file");
        }
    }
}
