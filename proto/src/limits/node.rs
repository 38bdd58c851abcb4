//! The limits of a node, its diagnostics and its reports.

use core::time::Duration;

/// The maximum internal events that one step may route between cores; more indicate an endless
/// loop.
pub const HOPS: usize = 100_000;
/// The maximum application requests that may be pending at once.
pub const REQUESTS: usize = 4_096;

/// The maximum refusals that each core remembers, to explain why a peer is not connected, and
/// that it logs in a burst.
pub const REFUSALS: usize = 1_024;
/// The maximum characters in the description of a difference between two peers' types.
pub(crate) const DIFFERENCE_CHARS: usize = 2_048;
/// The average interval between the log lines about refusals after such a burst.
pub(crate) const REFUSAL_LOG_SPACING: Duration = Duration::from_secs(60);
/// The maximum peers that a `why` diagnosis lists for one stream or group.
pub const FINDINGS: usize = 64;
/// The maximum streams, functions and groups that a status report lists. Further ones are only
/// counted.
pub const REPORT_TOPICS: usize = 8_192;
/// The report entries that the event loop fills in before it yields to other work.
pub const REPORT_TOPICS_PER_TURN: usize = 16;
/// The longest name for which a similar one is suggested. Each byte costs about 50 hashes.
pub(crate) const NEAR_NAME_BYTES: usize = 48;
/// The maximum status reports that a node builds concurrently. Further requests wait.
pub const REPORTS: usize = 8;
