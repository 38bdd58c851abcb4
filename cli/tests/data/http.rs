//! Tests of `mosaik http`.

mod client;
mod limits;
mod other_clients;
mod proxies;
mod requests;
mod serving;
mod starting;
mod streams;
