//! Joins a network as a guest: the connection options, the guest's identity, its node, and the members that it trusts.

mod guest;
mod key_claim;
mod key_pool;
mod members;
mod new_key;
mod options;

#[cfg(unix)]
pub(crate) use self::key_claim::OUTER_ID;
pub(crate) use self::{
    guest::Guest,
    key_claim::Claim,
    key_pool::Stay,
    members::Members,
    options::{DEFAULT_NETWORK, DEFAULT_TIMEOUT, Identity, Options},
};
