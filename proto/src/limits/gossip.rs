//! The limits and timeouts of gossip and failure detection in large networks.

use core::time::Duration;

/// The largest number of peers for which all connections keep the default keep-alive, and failures
/// are detected without alarms.
pub(crate) const SMALL_NETWORK_PEERS: usize = 8;
/// The minimum time between two batches of announcements.
pub(crate) const ANNOUNCE_BATCH: Duration = Duration::from_millis(10);
/// The longest time between two batches, which a burst of changes reaches after about a second.
pub(crate) const ANNOUNCE_BATCH_MAX: Duration = Duration::from_millis(150);
/// The maximum items in one pull request. A connection has one request outstanding.
pub(crate) const PULL_ITEMS: usize = 256;
/// How long a pull request may be unanswered before other connections are asked for its items.
pub const PULL_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum buckets of a catalog digest.
pub const DIGEST_BUCKETS: usize = 256;
/// The average interval at which a node compares its catalog with that of a random neighbour.
pub const REPAIR_INTERVAL: Duration = Duration::from_secs(120);
/// How long a node waits for its contacts to serve a redirected join, before it asks the seed again.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node's own dial must be unanswered after an alarm, before it marks the peer down.
pub const CHECK_TIMEOUT: Duration = Duration::from_millis(3_500);
/// The maximum suspected peers for which alarms start a dial. The remaining dial slots stay free
/// for live peers.
pub(crate) const CHECKS_AT_ONCE: usize = 64;
/// The redials of peers marked down that a node may start in a burst.
pub const REDIALS_AT_ONCE: u32 = 16;
/// The average interval between such redials in a whole network. Each node waits this long for
/// every node that it sees, up to [`REDIAL_SPACING_MAX`].
pub(crate) const REDIAL_SPACING: Duration = Duration::from_secs(20);
/// The longest average interval between one node's redials of peers marked down.
pub const REDIAL_SPACING_MAX: Duration = Duration::from_secs(300);
/// How long a peer that is marked down is remembered and redialled.
pub const DOWN_LIFE: Duration = Duration::from_secs(24 * 3600);

/// The idle time after which a connection is pinged.
pub const PING_INTERVAL: Duration = Duration::from_millis(1_500);
/// The idle time after which a connection that no failure detector depends on is pinged. NATs drop
/// a mapping after 30 s or more.
pub const QUIET_PING_INTERVAL: Duration = Duration::from_secs(20);
/// How long a connection may be unresponsive before it times out.
pub const LINK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a ping may be unanswered before the connection is reported as silent.
pub(crate) const SILENT_AFTER: Duration = Duration::from_millis(700);
