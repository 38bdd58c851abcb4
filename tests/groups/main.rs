//! Integration tests of groups over real connections, with failing members, state machines and
//! storage.

mod background_commands;
mod basic_operations;
mod command_changes;
mod command_results;
mod durable;
mod fault_injection;
mod faults;
mod handover;
mod identity;
mod last_command;
mod leader;
mod members;
mod process_exit;
mod recovery;
mod reset;
mod singleton;
mod slow_state_machines;
mod snapshots;
mod status_api;
mod streamed_snapshots;
