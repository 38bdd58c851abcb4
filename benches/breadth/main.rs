//! The processor time of each feature through Rust, the JSON client, HTTP and the CLI, at a usual size
//! and at ten times that.
//!
//! `cargo bench --bench breadth [-- [--seconds S] FILTER…]`
//!
//! One node without storage has the data, and serves it. A second node in the same process has the
//! JSON client, `mosaik http` is a process, and each use of the CLI is one. A figure is the time of all
//! of them together, so other load on the machine changes it little. It needs Linux.
//!
//! A *gap* is the larger of two factors: by which an operation costs more at ten times the size, and by
//! which a path costs more than it must. That is the sum of the cost in Rust, of as many of the path's
//! cheapest requests, and for a bulk operation of parsing its JSON once. The output ends with the largest.
//!
//! `MOSAIK_BIN` names the `mosaik` program. Without it, the benchmark builds the program with cargo.

mod collections;
mod messaging;
mod paths;
mod queues;
mod ranking;
mod scene;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use mosaik_bench_support::options;

use crate::{paths::Paths, ranking::Row};

#[derive(Parser)]
struct Options {
    /// Run only the rows whose name contains one of these words
    filters: Vec<String>,
    /// Processor time of each measurement
    #[arg(long, default_value_t = 0.15)]
    seconds: f64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Some(Options { filters, seconds }) = options::parse() else { return Ok(()) };
    let time = Duration::try_from_secs_f64(seconds)?;
    let paths = Paths::start().await?;
    let mut rows = Vec::new();
    println!("{}", ranking::HEADER);
    for case in [collections::CASES, queues::CASES, messaging::CASES].concat() {
        if !filters.is_empty() && !filters.iter().any(|word| case.name.contains(word)) {
            continue;
        }
        let usual = paths.measure(&case, case.size, time).await.context(case.name)?;
        let tenfold = paths.measure(&case, 10 * case.size, time).await.context(case.name)?;
        let row = Row { case, usual, tenfold };
        println!("{row}");
        rows.push(row);
    }
    ranking::print_gaps(&rows);
    Ok(())
}
