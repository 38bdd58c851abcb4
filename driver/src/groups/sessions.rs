//! What the workers and locks of one member share: the renewal of their session, and their drain.

pub(crate) mod deleted_locks;
pub(crate) mod drain;
pub(crate) mod holders;
pub(crate) mod renewal;
