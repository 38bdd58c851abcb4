//! Limits of links and bulk data over TCP.

use core::time::Duration;

use super::PING_INTERVAL;
use crate::time::Backoff;

/// The maximum size in bytes of a QUIC packet in a TCP connection. A packet cannot be interrupted,
/// so this is also how much a heartbeat may have to wait for.
pub const TCP_PACKET: u16 = 16_000;
/// The head start of the preferred transport in a dial. It covers two lost handshake packets.
pub(crate) const TCP_AFTER: Duration = Duration::from_millis(750);
/// The time without received bytes after which a TCP connection is closed. It is shorter than the
/// timeout of a link, so that the link continues on a new connection.
pub const TCP_SILENCE: Duration = PING_INTERVAL.saturating_mul(2);
/// The interval at which TCP connections are checked for expiry.
pub const TCP_CHECK: Duration = Duration::from_millis(250);
/// How long a response may take, beyond its round trips, before a spare connection is dialled. The
/// shortest wait lets a link recover before a follower gives up its leader (GRP-61).
pub(crate) const TCP_RESPONSE: Backoff =
    Backoff { min: Duration::from_millis(100), max: Duration::from_millis(1_600) };
/// A link that falls silent again within this time waits twice as long for the response.
pub(crate) const TCP_RELAPSE: Duration = Duration::from_secs(2);
/// The connections to other nodes behind the same address that a link replaces without a pause.
pub(crate) const TCP_BACKENDS: u32 = 32;
/// The smallest segment size, which IPv4 guarantees.
pub(crate) const TCP_SEGMENT_MIN: u16 = 536;
/// The numbers of stalls in a row at which segments are limited, and to how many bytes. The fifth
/// stall has had the longest wait of [`TCP_RESPONSE`]. The first size fits IPv6's minimum MTU.
pub(crate) const TCP_SEGMENTS: [(u32, u16); 2] = [(5, 1_220), (7, TCP_SEGMENT_MIN)];
/// The longest time between two stalls in a row.
pub(crate) const TCP_STALL_GAP: Duration = Duration::from_secs(5);
/// How long a handshake may take before smaller segments are tried. It is below [`TCP_SILENCE`].
pub(crate) const TCP_UNANSWERED: Duration = Duration::from_secs(2);
/// How long after the last failure new connections to an address keep their reduced segment size.
pub(crate) const TCP_SEGMENT_MEMORY: Duration = Duration::from_secs(3_600);
/// The maximum addresses whose stalls and segment sizes are remembered.
pub(crate) const TCP_SUSPECTS: usize = 1_024;
/// The shortest and the longest time for which a link stays on TCP before UDP is tried. Each failure
/// of UDP makes it four times as long. A link over UDP that lasts the longest time clears them.
pub(crate) const UDP_RETRY: Backoff =
    Backoff { min: Duration::from_secs(5), max: Duration::from_secs(600) };
/// How long UDP is dialled if it did not respond the last time. Where it is blocked, these dials are most
/// of an idle link's traffic. QUIC retransmits once within this time.
pub(crate) const UDP_PROBE: Duration = Duration::from_millis(600);
/// How long a link stays on a proxy before the peer's own addresses are dialled. The trial ends
/// before that of UDP begins, because a peer has only one at a time.
pub(crate) const PROXY_BYPASS_AFTER: Duration = Duration::from_secs(2);
/// The minimum bytes over which the loss of a link is measured.
pub(crate) const LOSS_SAMPLE: u64 = 48 * 1024;
/// A link tries TCP if UDP loses one of this many bytes.
pub(crate) const BYTES_PER_LOSS: u64 = 6;
/// The maximum TCP addresses in a peer record.
pub(crate) const TCP_ADDRS: usize = 8;

/// The round-trip time from which bulk data stays on UDP, whose congestion control fills long paths
/// better.
pub(crate) const BULK_RTT: Duration = Duration::from_millis(2);
/// Bulk data moves to TCP when a link sends this many bytes within [`BULK_SAMPLE_TIME`].
pub(crate) const BULK_SAMPLE_BYTES: u64 = 2 * 1024 * 1024;
/// With [`BULK_SAMPLE_BYTES`], this makes 16 MiB/s. Slower links have no use for TCP.
pub(crate) const BULK_SAMPLE_TIME: Duration = Duration::from_millis(125);
/// Bulk data stays on UDP if more than one of this many packets is lost.
pub(crate) const BULK_PACKETS_PER_LOSS: u64 = 200;
/// The maximum data in one record: a full batch and smaller frames before it.
pub const BULK_RECORD: usize = 112 * 1024;
/// The unacknowledged bytes of records from which a link sends no further ones.
pub const BULK_WINDOW: usize = 2 * 1024 * 1024;
/// The bytes that a connection for receiving counts as: its socket's buffer and its waiting records.
pub(crate) const BULK_RECEIVE_BUFFERS: usize = 2 * BULK_WINDOW;
/// A node's senders may take one of this many shares of its memory budget, and its receivers another.
pub(crate) const BULK_BUDGET_SHARES: u64 = 8;
/// The delivered bytes that are acknowledged at once. Fewer wait for [`BULK_ACK_DELAY`].
pub(crate) const BULK_ACK_BYTES: usize = BULK_WINDOW / 4;
/// The longest time for which an acknowledgement is held back.
pub(crate) const BULK_ACK_DELAY: Duration = Duration::from_millis(2);
/// The age of an unacknowledged record at which bulk data returns to UDP. It is below TCP's
/// shortest retransmission timeout on Linux.
pub(crate) const BULK_STALL: Duration = Duration::from_millis(150);
/// How long a sender waits for its connection to be established.
pub(crate) const BULK_INVITATION: Duration = Duration::from_secs(1);
/// The interval at which the rate over TCP is reviewed.
pub(crate) const BULK_PERIOD: Duration = Duration::from_secs(1);
/// The TCP connection is closed after a period with fewer bytes.
pub(crate) const BULK_IDLE_BYTES: u64 = 4 * 1024 * 1024;
/// The first and the longest pause before TCP is tried again after a failure.
pub(crate) const BULK_RETRY: Backoff =
    Backoff { min: Duration::from_secs(1), max: Duration::from_secs(64) };
/// The periods without a failure after which earlier failures are forgotten.
pub(crate) const BULK_GOOD_PERIODS: u32 = 10;
