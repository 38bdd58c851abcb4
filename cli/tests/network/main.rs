//! The commands for networks, as people and scripts run them, against real nodes on loopback.

mod commands;
mod support;
mod troubles;
mod watching;
