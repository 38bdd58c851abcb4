//! Nodes in simulated worlds, and the checkers that judge them.

mod checkers;
mod collections;
mod conformance;
mod determinism;
mod discovery;
mod faults;
mod full_link;
mod functions;
mod group_checkers;
mod groups;
mod interruptions;
mod jobs;
mod latency_bounds;
mod leases;
mod level2;
mod lifecycle;
mod mutants;
mod nat_traversal;
mod quic;
mod slow_consumers;
mod soak;
mod streams;
mod support;
mod targeted_faults;
mod workers;
