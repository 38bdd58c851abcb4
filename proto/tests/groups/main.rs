//! Tests the groups core in a deterministic simulation of links, disks, state machines and crashes.
#![allow(clippy::unwrap_used, reason = "tests")]

mod bootstrap;
mod cluster;
mod cluster_merges;
mod cluster_queries;
mod commands;
mod copied_storage;
mod deaths;
mod delayed_bootstrap;
mod deletion;
mod divergent_logs;
mod eventual;
mod formation;
mod index_gaps;
mod invariants;
mod joining_and_leaving;
mod kept_replicas;
mod lifecycle;
#[cfg(mosaik_mutants)]
mod mutants;
mod outdated_peers;
mod random_faults;
mod readiness;
mod rejections;
mod reluctant_leaders;
mod restarts;
mod slow_followers;
mod snapshots;
mod split_brain;
mod state_machine;
mod status_reports;
mod storage_faults;
mod stored_data;
mod traces;
mod voter_choice;
mod writer_liveness;

const SECOND: std::time::Duration = std::time::Duration::from_secs(1);
/// RAFT-41: the time for which a diskless newcomer on another host has no vote, and one heartbeat.
const PROBATION: std::time::Duration = std::time::Duration::from_millis(10_500);
