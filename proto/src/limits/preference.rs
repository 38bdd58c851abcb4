//! The limits of ranking producers and handlers.

use core::time::Duration;

/// The interval at which a ranking that can change without an event is evaluated, and round trips
/// are measured.
pub(crate) const RANK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a consumer reacts to an event, so that a burst of events costs one review.
pub(crate) const RANK_DELAY: Duration = Duration::from_millis(10);
/// The next-best peers that stay connected, ready for a failover.
pub(crate) const STANDBYS: usize = 4;
/// The time for which a better peer is awaited while it is being dialled.
pub(crate) const RANK_DIAL_GRACE: Duration = Duration::from_secs(2);
/// The time for which a peer is skipped after its first failure. It doubles with each further one.
pub(crate) const RANK_RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest time for which a peer that failed is skipped.
pub(crate) const RANK_RETRY_MAX: Duration = Duration::from_secs(30);
/// The other peers that are measured at a time.
pub(crate) const SURVEYS: usize = 8;
/// The surveys at a time that dial a peer again. This bounds the handshakes of an idle node.
pub(crate) const SURVEY_REDIALS: usize = 2;
/// The length of a survey: a dial, and enough samples to move the median.
pub(crate) const SURVEY_TIME: Duration = Duration::from_secs(4);
/// The samples whose median is a peer's round-trip time, so that two outliers have no effect.
pub(crate) const RANK_SAMPLES: usize = 5;
/// A peer in use is ranked as if it were faster by one part in this many, and by [`RANK_MARGIN`].
pub(crate) const RANK_MARGIN_PARTS: u32 = 5;
/// Differences of round-trip times below this come from scheduling, not from the path.
pub(crate) const RANK_MARGIN: Duration = Duration::from_millis(2);
/// Handlers whose distances differ by at most one part in this many are equally near.
pub(crate) const RANK_DISTANCE_PARTS: u32 = 100;
/// The time for which a peer in use is ranked by its lowest round-trip time.
pub(crate) const RANK_MEMORY_MIN: Duration = Duration::from_secs(8);
/// The limit of that time, which doubles whenever a switch is undone.
pub(crate) const RANK_MEMORY_MAX: Duration = Duration::from_secs(512);
/// The time after which an unused channel for measuring round trips is closed.
pub(crate) const RTT_PROBE_IDLE: Duration = Duration::from_secs(3);
