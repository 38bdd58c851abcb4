//! Applies committed commands to the state machine, outside the event loop.

pub(super) mod blocking_limit;
mod commands;
pub(super) mod environment;
pub(super) mod erased;
pub(super) mod executor;
pub(super) mod initial_state;
pub(super) mod jobs;
mod last_state;
pub(super) mod latency;
pub(super) mod machine_lock;
mod maintenance_timers;
pub(super) mod panics;
pub(super) mod response_cache;
pub(super) mod runner;
pub(super) mod snapshot_stream;
mod time_slice;
mod watched_restore;
