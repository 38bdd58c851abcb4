//! Limits of the flow-control windows that grow with the network path, and of their memory budget.

use core::time::Duration;

use super::{DRAIN_REPORT, SNAPSHOT_CHUNK};

/// Default memory budget of a node, in bytes: the bound on buffers that grow with the network path.
pub const MEMORY_BUDGET: u64 = 256 * 1024 * 1024;
/// The smallest memory budget that a node accepts, in bytes.
pub const MEMORY_BUDGET_MIN: u64 = 8 * 1024 * 1024;
/// Shortest time between two passes that take memory back from streams when the budget is short.
pub(crate) const RECLAIM_INTERVAL: Duration = Duration::from_secs(1);
/// The round-trip time from which windows grow. On faster paths the default windows suffice.
pub const LONG_PATH_RTT: Duration = Duration::from_millis(3);
/// The number of round-trip time samples after which a connection starts tracking a new minimum.
/// The previous minimum is kept for as many again.
pub(crate) const RTT_SAMPLES: u32 = 16;
/// Round trips of traffic that a grown window holds: one in flight, and the rest to cover retransmissions.
pub(crate) const WINDOW_ROUND_TRIPS: u32 = 4;
/// A measured throughput peak is remembered for one to two times this long.
pub(crate) const WINDOW_MEMORY: Duration = Duration::from_secs(2);
/// Bytes that a stream's window or replay buffer always gets, even if the memory budget is used up.
pub const WINDOW_BYTES_MIN: u64 = 16 * 1024;
/// Bytes up to which the window of a stream or of a call's stream grows, if the memory budget allows.
pub const WINDOW_BYTES_MAX: u64 = 512 * 1024 * 1024;
/// Bytes up to which the windows of Raft appends and of forwarded commands grow.
pub(crate) const APPEND_WINDOW_MAX: u64 = 64 * 1024 * 1024;
/// On a long path, a follower may have one append message in flight per this much round-trip time.
pub(crate) const APPEND_SPACING: Duration = Duration::from_micros(100);
/// The maximum append messages in flight to one follower on a high-latency path.
pub(crate) const APPENDS_IN_FLIGHT_MAX: usize = 4_096;
/// Bytes of entries that an append message may always carry, however slow the channel is.
pub(crate) const APPEND_BYTES_MIN: usize = 16 * 1024;
/// Transmission time of the appends that may wait in a bond's channel, ahead of heartbeats and votes.
pub(crate) const BOND_QUEUE_TIME: Duration = Duration::from_millis(50);
/// The bytes of appends that may always be queued in a member's channel. It exceeds what a driver
/// may send without reporting it.
pub(crate) const BOND_QUEUE_MIN: u64 = 2 * DRAIN_REPORT;
/// Snapshot chunks that one member may request at once.
pub(crate) const FETCH_ASKS_MAX: usize = 128 * 1024 * 1024 / SNAPSHOT_CHUNK;
/// Payload bytes up to which a request or response is sent ahead of larger ones and of streams.
pub(crate) const CALL_SMALL: usize = 4 * 1024;
/// Transmission time of the bulk data that may wait in the channel for calls, ahead of a small call.
pub const CALL_QUEUE_TIME: Duration = Duration::from_millis(5);
/// The bytes of bulk data that may always be queued in an RPC channel. It exceeds what a driver may
/// send without reporting it.
pub(crate) const CALL_QUEUE_MIN: u64 = DRAIN_REPORT + 1;
