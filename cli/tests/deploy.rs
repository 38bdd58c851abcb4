//! Runs the tutorial and the files `deploy/kv.*` on hosts made of Linux namespaces.

#![cfg(target_os = "linux")]

mod console;
mod host;
mod kubernetes;
mod manifest;
mod stateful_set;
mod systemd;
mod tutorial;
