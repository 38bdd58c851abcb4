//! Limits of what a node reports to its operator.

use core::time::Duration;

/// How long a group's problem must last before it is logged. Starts, restarts and elections take less.
pub const PROBLEM_GRACE: Duration = Duration::from_secs(5);
/// How long a wait for seeds lasts before it is a warning. An operator starts new hosts one by one.
pub const SEED_GRACE: Duration = Duration::from_mins(5);
/// How long after its start a node is unready because of a stored group that the program has not
/// opened. The store of a collection that was removed from the program is never opened.
pub const OPEN_GRACE: Duration = Duration::from_secs(60);
/// How long a retiring member waits for a quorum, and for a successor if it is the only voter.
pub const RETIRE_WAIT: Duration = Duration::from_secs(5);
/// Notices of a group that are buffered for a slow subscriber.
pub const GROUP_NOTICES: usize = 256;
/// The largest request or response on the local control channel.
pub const CONTROL_MESSAGE_BYTES: usize = 32 << 20;
/// The longest time that one request occupies the control channel.
pub const CONTROL_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which the control channel is polled while it is in use.
pub const CONTROL_POLL_MIN: Duration = Duration::from_millis(10);
/// The interval at which an idle node polls its control channel.
pub const CONTROL_POLL_MAX: Duration = Duration::from_millis(500);
