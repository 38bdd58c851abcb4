//! End-to-end tests that run the CLI against real nodes on loopback.

mod absent_nodes;
#[cfg(unix)]
mod backup_access;
#[cfg(unix)]
mod cluster;
mod commands;
mod corrupt;
#[cfg(unix)]
mod deleting;
mod diagnosis;
#[cfg(unix)]
mod diskless;
#[cfg(unix)]
mod eventual;
mod inspection;
mod local_inspection;
mod mistakes;
mod names_and_queues;
#[cfg(unix)]
mod operating;
#[cfg(unix)]
mod permissions;
#[cfg(unix)]
mod pipes;
mod private_nodes;
#[cfg(unix)]
mod remote;
#[cfg(unix)]
mod retiring;
#[cfg(unix)]
mod runbook;
mod secrets;
mod usage;
mod verdicts;
