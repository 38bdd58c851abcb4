//! Rewrites the headline tables and the chart from the stored figures.

use std::process::ExitCode;

use mosaik_bench_results::{load, publish};

fn main() -> ExitCode {
    match load().and_then(|records| publish(&records)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
