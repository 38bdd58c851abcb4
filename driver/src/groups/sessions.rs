//! What the workers and locks of one member share: the renewal of their session, and their drain.

mod admin;
pub(super) mod drain;
mod holders;
pub(super) mod renewal;
