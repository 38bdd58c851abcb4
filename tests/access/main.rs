//! Tests of who has access, and for how long.

mod administrator;
mod calls;
mod creation;
mod deny_list;
mod exchanges;
mod json_clients;
mod nodes;
mod parties;
mod queues_and_locks;
mod repeated_guards;
mod restarts;
mod second_handles;
mod table;
mod topics;
