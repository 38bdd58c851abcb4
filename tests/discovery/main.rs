//! Integration tests of discovery over real connections: joining, leaving and admission.

mod admission;
mod bootstrap;
mod candidates;
mod catalog_sync;
mod corridors;
mod departure;
mod link_cleanup;
mod loopback;
mod manual_entries;
mod peer_search;
mod private_nodes;
mod relay;
mod round_trips;
mod secrets;
mod seeds;
mod tcp;
mod zones;
