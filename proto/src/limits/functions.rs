//! Limits of functions and calls.

use core::time::Duration;

use super::ITEM_BYTES;

/// An encoded argument or result of a function.
pub const CALL_BYTES: usize = ITEM_BYTES;
/// Bytes of one part of it; parts of several calls take turns.
pub const CALL_PART: usize = 32 * 1024;
/// Announced bytes of unfinished arguments that a node keeps for each peer that calls it.
pub const CALLS_HELD: usize = 8 * CALL_BYTES;
/// Bytes of a stream of a call that are under way or wait for the application. A larger item comes in several steps.
pub const FLOW_WINDOW: u64 = 512 * 1024;
/// Calls of one peer that run or wait here at once.
pub const CALLS_PER_PEER: usize = 16 * 1_024;
/// Calls of a node that wait for an answer.
pub const CALLS: usize = 64 * 1_024;
/// Handlers of one function that a caller knows.
pub const HANDLERS: usize = 256;
/// Time for which a permanent refusal is retried, because the handler may have a stale entry of ours.
pub const CALL_GRACE: Duration = Duration::from_secs(1);
/// First wait before handlers that all refused are asked again.
pub const CALL_AGAIN_MIN: Duration = Duration::from_millis(10);
/// Longest wait before handlers that all refused are asked again.
pub const CALL_AGAIN_MAX: Duration = Duration::from_secs(1);
/// Time after which a line without calls is closed.
pub const LINE_IDLE: Duration = Duration::from_secs(60);
/// Responses that a node caches for keyed calls.
pub const ANSWERS_KEPT: usize = 64 * 1_024;
/// Bytes of these responses.
pub const ANSWERS_KEPT_BYTES: usize = 16 * 1_024 * 1_024;
/// Keys of finished calls that a node remembers, as a handler and as a caller. A retry with an older key runs again.
pub const KEYS_KEPT: usize = 256 * 1_024;
/// A keyed call is stopped after this many times its timeout, unless the handler sets its own limit.
pub const KEYED_TIMEOUTS: u32 = 3;
/// The least run time that this default allows.
pub const KEYED_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// Calls of one peer and function that wait at a handler for a slot, or `max_concurrent` if that is more.
pub const CALLS_QUEUED: usize = 16;
/// Bytes of all requests that wait for a slot on one node.
pub const CALLS_QUEUED_BYTES: usize = 8 * CALL_BYTES;
/// Longest wait for a slot at a handler. The call then returns to its caller, which may know a free handler.
pub const CALL_QUEUE_WAIT: Duration = Duration::from_millis(500);
/// Longest interval at which a caller with a backlog tries more calls at full handlers.
pub const CALL_PROBE_MAX: Duration = Duration::from_millis(100);
/// Least time between two trial calls to a handler that is avoided for its failures.
pub const CALL_TRIAL_INTERVAL: Duration = Duration::from_secs(1);
/// Least number of other calls between two such trial calls.
pub const CALL_TRIAL_CALLS: u64 = 20;
/// The end of a graceful shutdown that is kept for delivering items, however long calls take. At most half of its time.
pub const DELIVERY_RESERVE: Duration = Duration::from_secs(1);
