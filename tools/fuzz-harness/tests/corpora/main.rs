//! Replays the fuzz corpora in `tools/fuzz/corpus/<target>/`. See `docs/internals/fuzzing.md`.

mod cores;
mod quotes;
mod tickets;

use std::{fs, path::PathBuf};

fn corpus(target: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../fuzz", "corpus", target].iter().collect()
}

/// Runs a fuzz target on every input in its corpus. A failure shows the input's file name.
fn replay(target: &str, run: mosaik_fuzz_harness::Body) {
    let folder = corpus(target);
    let listing = fs::read_dir(&folder).expect("every target has a corpus");
    let mut paths: Vec<_> = listing.map(|file| file.expect("a readable folder").path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{} is empty", folder.display());
    for path in paths {
        println!("{}", path.display());
        run(&fs::read(&path).expect("a readable input"));
    }
}
