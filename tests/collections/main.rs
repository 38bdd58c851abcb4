//! Collections over real links.

#[path = "../common/mod.rs"]
mod common;

mod backup;
mod kinds;
mod leases;
mod sharing;
mod stores;
mod tickets;
mod transactions;
mod watching;
