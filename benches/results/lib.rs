//! The headline figures of `benches/peers`, and the tables and the chart that show them.
//!
//! `headline.tsv` stores the value of each round. [`publish`] writes the tables in
//! `docs/reference/performance.md` and the chart `docs/images/performance.svg` from it, and
//! `cargo run -p mosaik-bench-results` does so without measuring.

mod chart;
mod comparison;
mod files;
mod layout;
mod markers;
mod records;
mod statistics;
mod steady;
mod tables;

pub use files::{load, publish, repository, save};
pub use records::{Record, Records, Run};
pub use statistics::percentile;
