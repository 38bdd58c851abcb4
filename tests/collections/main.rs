//! Collections over real links.

#[path = "../common/mod.rs"]
mod common;
#[path = "../support/scratch.rs"]
mod scratch;

mod backup;
mod cluster;
mod config;
mod kinds;
mod leases;
mod membership;
mod order;
mod recovery;
mod sharing;
mod stores;
mod tickets;
mod transactions;
mod versions;
mod watching;
