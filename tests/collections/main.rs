//! Integration tests of collections over real connections.

mod accessors;
mod backup;
mod basic_operations;
mod clones;
#[cfg(unix)]
pub(crate) mod closed;
mod cluster;
mod config;
mod damage;
mod deletion;
mod deployment_helpers;
mod error_causes;
mod eventual;
mod failure_scopes;
mod full_queue;
mod incidents;
mod late_tickets;
mod leases;
mod locks;
mod logs;
#[cfg(unix)]
mod lost_directory;
mod map_transactions;
mod map_versions;
mod membership;
mod migration;
mod queues;
mod readiness;
mod recovery;
mod replication;
mod rollouts;
mod space;
mod start_order;
mod store_lifetimes;
mod store_watches;
mod stores;
mod tickets;
mod total_loss;
mod type_changes;
mod undecodable;
mod watch_backlog;
mod watching;
mod write_order;
