//! The quick tests: each core, driven alone through its public events and actions.

#[path = "cores/main.rs"]
mod cores;
