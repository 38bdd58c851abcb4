//! Collections over real links.

#[path = "../common/mod.rs"]
mod common;
#[path = "../support/scratch.rs"]
mod scratch;

mod backup;
mod cluster;
mod config;
mod deployments;
mod kinds;
mod leases;
mod membership;
mod order;
mod recovery;
mod sharing;
mod store_watches;
mod stores;
mod tickets;
mod transactions;
mod type_changes;
mod undecodable;
mod versions;
mod watching;
