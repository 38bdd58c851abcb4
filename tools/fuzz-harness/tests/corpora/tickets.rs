//! The fuzz target `tickets`.

use std::fs;

use mosaik_fuzz_harness::tickets as fuzz;

use crate::{corpus, replay};

#[test]
fn no_corpus_input_panics() {
    replay("tickets", fuzz::tickets);
}

#[test]
fn no_seed_input_panics() {
    fuzz::seeds().iter().for_each(|seed| fuzz::tickets(seed));
    fuzz::tickets(&[]);
}

/// Regenerates the seeds of the fuzzer's corpus. This is not a test.
#[test]
#[ignore = "changes the corpus"]
fn write_seeds() {
    fs::create_dir_all(corpus("tickets")).expect("a folder");
    for (at, seed) in fuzz::seeds().iter().enumerate() {
        fs::write(corpus("tickets").join(format!("seed-{at}")), seed).expect("a file");
    }
}
