//! End-to-end tests of the commands that use a service's data.

#![cfg(unix)]

mod commands;
mod connecting;
mod following;
#[path = "../network/support.rs"]
#[expect(dead_code, reason = "shared with the target `network`")]
mod host;
mod http;
mod importing;
mod service;
mod support;
