//! What the workers and locks of one member share: the renewal of their session, and their drain.

mod admin;
pub(super) mod drain;
pub(super) mod renewal;
