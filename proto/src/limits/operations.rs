//! Limits of what a node reports to its operator.

/// Notices of a group that are buffered for a slow subscriber.
pub const GROUP_NOTICES: usize = 256;
