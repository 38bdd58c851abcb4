//! Tests of `mosaik http`.

mod access;
mod certificates;
mod client;
mod expiry;
mod idempotency;
mod limits;
#[cfg(target_os = "linux")]
mod memory;
mod other_clients;
mod proxies;
mod requests;
mod serving;
mod starting;
mod streams;
mod tls;
mod tokens;
mod webhooks;
