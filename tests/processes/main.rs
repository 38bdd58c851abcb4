//! Examples and nodes in processes of their own, which are killed, cut off and started again.

#![cfg(unix)]

#[path = "../common/mod.rs"]
mod common;
#[path = "../support/scratch.rs"]
mod scratch;
#[path = "../support/mod.rs"]
mod support;

mod addresses;
mod collections;
mod counter;
mod custom_driver;
mod functions;
mod home;
mod hostwatch;
mod offline;
mod reach;
mod readme;
mod rendezvous;
mod restart;
mod rooms;
mod soak;
mod tickets;
