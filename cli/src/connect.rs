//! Joins a network as a guest: the connection options, the guest's identity, and its node.

mod guest;
mod key_pool;
mod options;

pub(crate) use self::{
    guest::Guest,
    key_pool::Stay,
    options::{DEFAULT_NETWORK, DEFAULT_TIMEOUT, Identity, Options},
};
