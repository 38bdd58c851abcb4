//! Limits of functions and calls.

use core::time::Duration;

use super::ITEM_BYTES;

/// The maximum size in bytes of an encoded request or response.
pub const CALL_BYTES: usize = ITEM_BYTES;
/// The size in bytes of the parts that a large request or response is split into for interleaving.
pub const CALL_PART: usize = 32 * 1024;
/// The maximum announced bytes of partly received requests per calling peer.
pub const CALLS_HELD: usize = 8 * CALL_BYTES;
/// The maximum bytes of layouts that one end of an RPC channel keeps. Both ends must agree (FUN-25).
pub(crate) const LAYOUTS_HELD: usize = 1024 * 1024;
/// The default flow-control window in bytes of a call's stream. A larger item is sent in several
/// steps.
pub const FLOW_WINDOW: u64 = 512 * 1024;
/// The maximum calls from one peer that may be running or waiting on this node.
pub(crate) const CALLS_PER_PEER: usize = 16 * 1_024;
/// The maximum pending outgoing calls of one node.
pub const CALLS: usize = 64 * 1_024;
/// The maximum handlers that a caller tracks for its function.
pub const HANDLERS: usize = 256;
/// The maximum functions without a caller whose handlers' failures a node remembers.
pub(crate) const IDLE_FUNCTIONS: usize = 256;
/// Time for which a permanent refusal is retried, because the handler may have a stale entry of ours.
pub const CALL_GRACE: Duration = Duration::from_secs(1);
/// The initial backoff before a call that every handler refused is retried.
pub(crate) const CALL_AGAIN_MIN: Duration = Duration::from_millis(10);
/// The maximum backoff before a call that every handler refused is retried.
pub const CALL_AGAIN_MAX: Duration = Duration::from_secs(1);
/// The time after which an idle RPC channel is closed.
pub const LINE_IDLE: Duration = Duration::from_secs(60);
/// The maximum responses that a node caches for calls with an idempotency key.
pub(crate) const ANSWERS_KEPT: usize = 64 * 1_024;
/// The maximum total bytes of cached responses to keyed calls.
pub(crate) const ANSWERS_KEPT_BYTES: usize = 16 * 1_024 * 1_024;
/// The least time for which a node remembers the idempotency key of a finished call, as a handler and as a caller.
pub const CALL_KEY_RETENTION: Duration = Duration::from_secs(10 * 60);
/// The most recent keys that a node remembers for longer than [`CALL_KEY_RETENTION`], while it has room for them.
pub const KEYS_KEPT: usize = 256 * 1_024;
/// The memory of a key at its caller and its handler together. One node may be both.
pub const CALL_KEY_BYTES: u64 = 430;
/// The keys that a caller and a handler each have room for, however little memory is left.
pub const CALL_KEYS_MIN: usize = 1_024;
/// The keys that a caller and a handler each have room for if the node knows no memory limit.
pub(crate) const CALL_KEYS_DEFAULT: usize = 8 * 1_024 * 1_024;
/// The maximum keys that a caller or a handler forgets in one step.
pub(crate) const CALL_KEYS_SWEPT: usize = 1_024;
/// The least time between two steps that forget keys.
pub(crate) const CALL_KEYS_SWEEP_INTERVAL: Duration = Duration::from_millis(10);
/// A keyed call is stopped after this many times its timeout, unless the handler sets its own limit.
pub(crate) const KEYED_TIMEOUTS: u32 = 3;
/// The minimum default time limit of a keyed call.
pub(crate) const KEYED_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// Calls of one peer and function that wait at a handler for a slot, or `max_concurrent` if that is more.
pub(crate) const CALLS_QUEUED: usize = 16;
/// The maximum total bytes of the requests that are queued at one node's handlers.
pub(crate) const CALLS_QUEUED_BYTES: usize = 8 * CALL_BYTES;
/// Longest wait for a slot at a handler. The call then returns to its caller, which may know a free handler.
pub(crate) const CALL_QUEUE_WAIT: Duration = Duration::from_millis(500);
/// Longest interval at which a caller with a backlog tries more calls at full handlers.
pub(crate) const CALL_PROBE_MAX: Duration = Duration::from_millis(100);
/// Least time between two trial calls to a handler that is avoided for its failures.
pub(crate) const CALL_TRIAL_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum number of other calls between two trial calls to a failing handler.
pub(crate) const CALL_TRIAL_CALLS: u64 = 20;
/// The longest pause between a call that has hung and the next trial call.
pub(crate) const CALL_TRIAL_PAUSE_MAX: Duration = Duration::from_secs(30);
/// A handler is unresponsive after a silence of this many response times.
pub(crate) const CALL_SILENCE_FACTOR: u32 = 4;
/// The shortest silence after which a handler is unresponsive.
pub(crate) const CALL_SILENCE_MIN: Duration = Duration::from_secs(1);
/// The silence that shows a hang before a handler's first response.
pub(crate) const CALL_FIRST_SILENCE: Duration = Duration::from_secs(5);
/// The wait after which an abandoned call counts against a handler that has not responded yet.
pub(crate) const CALL_FIRST_MISS: Duration = Duration::from_millis(10);
/// The silence of a node with pending calls after which it is probed, and the time between probes, on a link without latency.
pub(crate) const CALL_LIVENESS_INTERVAL: Duration = Duration::from_millis(150);
/// The most by which the round-trip time that spaces probes exceeds the link's minimum.
pub(crate) const CALL_LIVENESS_QUEUEING: Duration = Duration::from_millis(15);
/// The unanswered probes after which calls avoid a node.
pub(crate) const CALL_LIVENESS_PROBES: u32 = 3;
/// The unanswered probes after which an upload that the node has started is given up. Its outcome is
/// then unknown, so they outlast a pause of a second.
pub(crate) const CALL_UPLOAD_PROBES: u32 = 7;
/// The maximum probes that are written to a node without a response.
pub(crate) const CALL_LIVENESS_BACKLOG: u32 = 32;
/// The time at the end of a graceful shutdown that is reserved for delivering items; at most half
/// of its timeout.
pub const DELIVERY_RESERVE: Duration = Duration::from_secs(1);
