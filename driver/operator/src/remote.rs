//! Remote administration (`docs/spec/administration.md`).
//!
//! A node serves one streaming function to its administrators. A request names one of four
//! commands. The node runs that command as the CLI would in its data directory, with a console that
//! forwards everything to the administrator.

mod client;
mod gate;
mod observer;
mod relay;
mod server;
mod wire;

pub use self::{
    client::{Error, Remote, SHUT_OUT},
    gate::Administrators,
    observer::{Ending, Observer},
    relay::IDLE,
    server::{BACKUPS, Service, serve},
    wire::FUNCTION,
};
