//! Replays the corpus of the fuzz target `tickets`. See `docs/internals/fuzzing.md`.

#[path = "../../../tools/fuzz/src/tickets.rs"]
mod fuzz;

use std::{fs, path::PathBuf};

fn corpus() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../tools/fuzz", "corpus", "tickets"].iter().collect()
}

#[test]
fn no_corpus_input_panics() {
    let listing = fs::read_dir(corpus()).expect("the target has a corpus");
    let mut paths: Vec<_> = listing.map(|file| file.expect("a readable folder").path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    for path in paths {
        println!("{}", path.display());
        fuzz::tickets(&fs::read(&path).expect("a readable input"));
    }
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
    fs::create_dir_all(corpus()).expect("a folder");
    for (at, seed) in fuzz::seeds().iter().enumerate() {
        fs::write(corpus().join(format!("seed-{at}")), seed).expect("a file");
    }
}
