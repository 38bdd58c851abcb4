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
/// Time in which handlers that refuse for good are asked again: what they know of us may be old.
pub const CALL_GRACE: Duration = Duration::from_secs(1);
/// First wait before handlers that all refused are asked again.
pub const CALL_AGAIN_MIN: Duration = Duration::from_millis(10);
/// Longest wait before handlers that all refused are asked again.
pub const CALL_AGAIN_MAX: Duration = Duration::from_secs(1);
/// Time after which a line without calls is closed.
pub const LINE_IDLE: Duration = Duration::from_secs(60);
/// Answers that a node keeps for calls with keys.
pub const ANSWERS_KEPT: usize = 64 * 1_024;
/// Bytes of these answers.
pub const ANSWERS_KEPT_BYTES: usize = 16 * 1_024 * 1_024;
