//! Runs the guides and the files in `deploy/` on hosts made of Linux namespaces.

#![cfg(target_os = "linux")]

mod console;
mod environment;
mod host;
mod kubernetes;
mod manifest;
mod own_program;
mod stateful_set;
mod systemd;
mod tutorial;
mod without_rust;
