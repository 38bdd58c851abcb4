//! The statistics of the benchmarks in `benches/peers`.

mod statistics;

pub use statistics::percentile;
