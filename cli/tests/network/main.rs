//! The commands for networks, as people and scripts run them, against real nodes on loopback.

#[cfg(unix)]
mod cluster;
mod commands;
#[cfg(unix)]
mod operating;
#[cfg(unix)]
mod runbook;
mod support;
mod troubles;
mod watching;
