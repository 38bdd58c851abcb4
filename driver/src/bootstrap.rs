//! Finds a node's first peers: in address books, by DNS, in the Mainline DHT, and among the group
//! members saved before a restart.

pub(crate) mod address_book;
#[cfg(feature = "dht")]
pub(crate) mod dht;
pub(crate) mod dns;
mod listed_peers;
pub(crate) mod loop_handler;
pub(crate) mod saved_members;
pub(crate) mod seed;
