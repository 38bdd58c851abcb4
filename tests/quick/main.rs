//! The quick tests, which the README runs: a smoke test of each feature, over real sockets.
//!
//! They use neither the simulator, the CLI nor an example, which take long to build. A new feature
//! adds one test here. Its other cases belong in the package `mosaik-tests`.

mod access;
mod collections;
mod connectivity;
mod functions;
mod groups;
mod nodes;
mod processes;
mod runtimes;
mod streams;
mod telemetry;
