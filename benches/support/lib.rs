//! Code that the benchmarks share, also those in separate workspaces.

#![allow(missing_debug_implementations, reason = "no benchmark prints these types")]

#[cfg(feature = "timing")]
pub mod allocations;
#[cfg(feature = "nodes")]
pub mod cluster;
#[cfg(feature = "nodes")]
pub mod connection;
#[cfg(feature = "counter")]
pub mod counter;
#[cfg(feature = "nodes")]
pub mod etcd;
#[cfg(feature = "nodes")]
pub mod etcd_cluster;
#[cfg(feature = "nodes")]
pub mod load;
#[cfg(feature = "nodes")]
pub mod options;
pub mod process;
#[cfg(feature = "nodes")]
pub mod program;
#[cfg(feature = "timing")]
pub mod raft_cluster;
#[cfg(feature = "timing")]
pub mod raft_rows;
pub mod report;
#[cfg(feature = "nodes")]
pub mod runtime;
#[cfg(feature = "timing")]
pub mod steps;
#[cfg(feature = "timing")]
pub mod timing;
#[cfg(feature = "nodes")]
pub mod usage;
