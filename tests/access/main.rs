//! Tests of who has access, and for how long.

mod administrator;
mod calls;
mod creation;
mod exchanges;
mod ignored_guards;
mod json_clients;
mod nodes;
mod parties;
mod queues_and_locks;
mod table;
mod topics;
