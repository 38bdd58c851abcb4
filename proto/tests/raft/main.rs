//! Tests the Raft core in a deterministic simulation of links, disks and crashes.
#![allow(clippy::unwrap_used, reason = "tests")]

mod cluster;
mod commit_notifications;
mod elections;
mod encoding;
mod invariants;
mod membership_changes;
#[cfg(mosaik_mutants)]
mod mutants;
mod proposals;
mod random_faults;
mod rules;
mod scenarios;
mod spare_voters;
mod zero_delay_cluster;

const SECOND: std::time::Duration = std::time::Duration::from_secs(1);
