//! Tests that run examples and nodes in child processes, which are killed, partitioned and
//! restarted.

#![cfg(unix)]

mod addresses;
mod bootstrap;
mod bulk_port;
mod chat_and_job_examples;
mod collections;
mod counter;
mod custom_driver;
mod data_dir;
mod dht_and_port_mapping;
mod eventual;
mod founding;
mod functions;
mod game_loop;
mod hostwatch;
mod mtu;
mod nat_traversal;
mod offline;
mod orders;
mod own_loop_guide;
mod private_nodes;
mod readme;
mod restart;
mod soak;
mod stop_signal;
mod tickets;
