//! The limits and timeouts of the protocol cores, each with its unit and its reason.

mod collections;
mod discovery;
mod eventual;
mod functions;
mod gossip;
mod groups;
mod links;
mod node;
mod operations;
mod reach;
mod secrets;
mod storage;
mod streams;
mod windows;

pub use self::{
    collections::*, discovery::*, eventual::*, functions::*, gossip::*, groups::*, links::*,
    node::*, operations::*, reach::*, secrets::*, storage::*, streams::*, windows::*,
};
