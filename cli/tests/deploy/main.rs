//! Runs the tutorial and the files `deploy/kv.*` on hosts made of Linux namespaces.

#![cfg(target_os = "linux")]

mod console;
#[path = "../../../tests/support/example.rs"]
mod example;
mod host;
mod kubernetes;
mod manifest;
#[allow(dead_code, reason = "other test binaries use the rest")]
#[path = "../../../tests/support/process.rs"]
mod process;
mod stateful_set;
mod systemd;
mod tutorial;
