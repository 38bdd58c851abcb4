//! The limits and timeouts of connections and their channels.

use core::time::Duration;

use super::ENTRY_BYTES;

/// The maximum admitted connections of one node. Each costs tens of KiB in the transport.
pub const LINKS: usize = 1_024;
/// One key may have a delegate connected for each this many connections of the limit.
pub(crate) const LINKS_PER_DELEGATE: usize = 4;
/// The highest connection limit that can be configured.
pub(crate) const LINKS_MOST: usize = 65_536;
/// The maximum connections in their handshake, at about 256 KiB each. One source address may use
/// half, which is enough for a few hundred processes of one host that start together.
pub const HANDSHAKES: usize = 512;
/// The highest limit on concurrent handshakes that can be configured.
pub(crate) const HANDSHAKES_MOST: usize = 4_096;
/// How long a connection attempt may wait before the node counts as having fallen behind.
pub(crate) const ACCEPT_WAIT: Duration = Duration::from_secs(1);
/// The most recent connection attempts that are never shed, so that a slow node still admits some.
pub(crate) const ACCEPT_BACKLOG: usize = 16;
/// How long connection attempts must wait without a break before the node refuses any for its load.
pub(crate) const ACCEPT_OVERLOAD: Duration = Duration::from_secs(10);
/// Time for the handshake of the transport, and again from there to admission.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest handshake timeout that an operator may set: a round trip around the earth must fit.
pub(crate) const HANDSHAKE_TIMEOUT_LEAST: Duration = Duration::from_millis(100);
/// The longest handshake timeout that an operator may set.
pub const HANDSHAKE_TIMEOUT_MOST: Duration = Duration::from_secs(60);
/// The maximum payload of a hello message: an entry and its header.
pub const HELLO_BYTES: u32 = ENTRY_BYTES as u32 + 256;
/// The lowest hello size limit that can be configured, which fits a peer record with a few
/// addresses and streams.
pub(crate) const HELLO_BYTES_LEAST: u64 = 1_024;
/// The maximum channels per connection. Each consumed stream needs one, and there may be thousands
/// in each direction.
pub const CHANNELS_PER_LINK: usize = 16 * 1_024;
/// The maximum channels per connection whose first byte has not arrived. Thousands of streams may
/// open theirs at once.
pub const UNNAMED_CHANNELS_PER_LINK: usize = 4 * 1_024;
/// The maximum bytes written to a channel that the transport has not accepted yet. A core never
/// exceeds it by more than one frame. It is enough to keep the transport busy until the core runs
/// again (0006-hot-path).
pub const CHANNEL_DEBT: u64 = 256 * 1024;
/// The maximum bytes of credit grants queued on one stream channel. It is twice what a driver may
/// send without reporting `Drained`, or a grant could wait forever.
pub(crate) const CREDIT_DEBT: u64 = 2 * DRAIN_REPORT;
/// The maximum bytes that a driver may send on a channel before it reports them as `Drained`.
pub const DRAIN_REPORT: u64 = 32 * 1024;
/// How long a link is challenged after a sign that its peer has restarted.
pub(crate) const CHALLENGE: Duration = Duration::from_secs(1);
/// The idle time after which a challenged link is pinged.
pub(crate) const CHALLENGE_PING_INTERVAL: Duration = Duration::from_millis(100);
/// How long the ping of a challenged link may be unanswered.
pub(crate) const CHALLENGE_TIMEOUT: Duration = Duration::from_millis(500);
/// First wait before a peer is dialled again; doubles up to [`REDIAL_MAX`].
pub const REDIAL_MIN: Duration = Duration::from_millis(250);
/// The longest backoff between dials to a peer that is still needed.
pub const REDIAL_MAX: Duration = Duration::from_secs(5);
/// Longest time between the starts of two unanswered dials to a group member or a seed, unless the
/// first dial is still running.
pub(crate) const REDIAL_URGENT: Duration = Duration::from_secs(1);
/// The time between two dials to a lost member at whose addresses another peer answers.
pub(crate) const REDIAL_REPLACED: Duration = Duration::from_secs(30);
/// The maximum seeds that are redialled at the urgent rate, and addresses tried per seed name.
pub(crate) const SEED_DIALS: usize = 32;
/// The maximum addresses that are tried for one peer.
pub const ADDRS_PER_PEER: usize = 16;
/// The maximum concurrent dials. Further dials are queued.
pub const DIALS: usize = 128;
/// The maximum concurrent dials to peers known only from gossip, so that fake peers cannot block
/// reconnects to known ones.
pub const STRANGER_DIALS: usize = 96;
/// A timer that fires later than this indicates that the node is short of processor time.
pub const LAG_MIN: Duration = Duration::from_millis(100);
/// The time that each sign of overload adds to that for which a node counts as overloaded.
pub(crate) const OVERLOAD_STEP: Duration = Duration::from_secs(3);
/// The longest time for which it does after the last sign.
pub(crate) const OVERLOAD_MAX: Duration = Duration::from_secs(20);
/// The answered outgoing handshakes at which such a node starts no further dial.
pub(crate) const PACED_HANDSHAKES: usize = 2;
/// The longest pause between two dials of such a node.
pub(crate) const DIAL_PAUSE_MAX: Duration = Duration::from_secs(4);
/// The most that these pauses add up to if each wanted peer is dialled once.
pub(crate) const DIAL_PAUSES_TOTAL: Duration = Duration::from_secs(120);
/// The maximum recently disconnected peers that are redialled ahead of unknown ones.
pub const LOST_PEERS: usize = LINKS;
/// The bytes that a connection must echo before it replaces a working one. They take several hundred
/// packets in each direction, which is more than firewalls inspect before they cut a flow.
pub(crate) const TRIAL_BYTES: u32 = 512 * 1024;
/// The maximum bytes in one frame of a trial.
pub(crate) const TRIAL_FRAME: u32 = 16 * 1024;
/// The bytes of a trial that may be sent before their echo has arrived.
pub(crate) const TRIAL_WINDOW: u32 = 192 * 1024;
/// The time for a trial, in addition to [`TRIAL_ROUND_TRIPS`].
pub(crate) const TRIAL_TIME: Duration = Duration::from_secs(1);
/// The round trips that a trial gets for its slow start.
pub(crate) const TRIAL_ROUND_TRIPS: u32 = 12;
/// The maximum replaced connections to one peer that stay open for their calls.
pub(crate) const DRAINING_LINKS: usize = 4;

/// The time without a round-trip sample after which a link is probed. The two ends of a quiet link
/// take turns to ping, so each has a sample sooner.
pub(crate) const RTT_STALE: Duration = Duration::from_secs(45);
/// The time until a probe checks a sample that deviates from the estimate.
pub(crate) const RTT_CONFIRM: Duration = Duration::from_secs(3);
/// The pause between probes while the estimate follows a change.
pub(crate) const RTT_FOLLOW: Duration = Duration::from_millis(100);
/// The deviation of a sample that never counts as a change.
pub(crate) const RTT_TOLERANCE: Duration = Duration::from_millis(2);
/// The time after which a keep-alive becomes a probe, on a path of at least [`RTT_EXACT_FROM`].
pub(crate) const RTT_EXACT: Duration = Duration::from_secs(45);
/// Slightly less than the time by which QUIC delays an acknowledgement.
pub(crate) const RTT_EXACT_FROM: Duration = Duration::from_millis(22);
/// The time for which all samples must be high before a path counts as longer.
pub(crate) const RTT_RISE: Duration = Duration::from_secs(8);
/// The traffic during [`RTT_RISE`] above which the delay may be the link's own queue.
pub(crate) const RTT_RISE_BYTES: u64 = 256 * 1024;
