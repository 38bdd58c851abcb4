//! Nodes in simulated worlds, and the checkers that judge them.

mod canaries;
mod canaries_groups;
mod collections;
mod conformance;
mod cuts;
mod determinism;
mod discovery;
mod faults;
mod functions;
mod groups;
mod jobs;
mod leases;
mod level2;
mod lifecycle;
mod mutants;
mod quic;
mod reach;
mod single;
mod slow;
mod soak;
mod streams;
mod workers;
