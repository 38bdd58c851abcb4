//! The quick tests: a selection from `cli.rs` that covers every group of commands.

#![allow(dead_code, reason = "some helpers serve only the tests that are left out")]

mod common;
mod host;
mod manual;
mod tdx;
mod ticket;

#[cfg(unix)]
mod data {
    mod commands;
    mod following;
    mod http {
        mod client;
        mod requests;
        mod serving;
        mod streams;
    }
    mod locking;
    mod rights;
    mod scripting;
    mod service;
    mod serving;
    mod support;
}

mod network {
    #[cfg(unix)]
    mod cluster;
    mod commands;
    mod diagnosis;
    #[cfg(unix)]
    mod operating;
    #[cfg(unix)]
    mod pipes;
    #[cfg(unix)]
    mod remote;
    mod secrets;
}
