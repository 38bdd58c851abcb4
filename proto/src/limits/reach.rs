//! The limits and timeouts of NAT traversal and relays.

use core::time::Duration;

use super::{DIALS, DRAIN_REPORT};
use crate::time::Backoff;

/// The time that a direct dial gets before a connected peer is also asked to coordinate hole
/// punching.
pub(crate) const INTRODUCTION_AFTER: Duration = Duration::from_millis(250);
/// The timeout of a hole-punching introduction, in addition to four round trips to the introducer.
pub const INTRODUCTION: Duration = Duration::from_secs(1);
/// The maximum hole-punching introductions that one connection attempt requests.
pub(crate) const INTRODUCTIONS_PER_ATTEMPT: usize = 6;
/// The average interval at which one peer may request or forward hole-punching introductions.
pub(crate) const INTRODUCTION_SPACING: Duration = Duration::from_millis(50);
/// The burst of introductions that one peer may request; a joining node needs one for each dial.
pub(crate) const INTRODUCTIONS_AT_ONCE: u32 = 2 * DIALS as u32;
/// The maximum connected peers that are considered for coordinating hole punching.
pub(crate) const INTRODUCERS: usize = 16;
/// The number of relays that a node behind a NAT advertises, so that one may fail.
pub const VIA_PEERS: usize = 2;
/// The maximum public addresses that a node accepts as its own: two uplinks per IP family.
pub(crate) const PUBLIC_ADDRS: usize = 4;
/// How long both ends dial in one round of hole punching.
pub const ROUND: Duration = Duration::from_secs(2);
/// The maximum addresses that each end dials in one round of hole punching.
pub(crate) const ROUND_ADDRS: usize = 8;
/// The head start of the end that leads a round of hole punching.
pub(crate) const ROUND_LEAD: Duration = Duration::from_millis(100);
/// The pause between two rounds of hole punching, because Linux keeps a NAT entry for 30 s. It
/// doubles from the third round on.
pub(crate) const ROUND_QUIET: Duration = Duration::from_secs(35);
/// The longest pause between two rounds of hole punching.
pub(crate) const ROUND_QUIET_MAX: Duration = Duration::from_secs(600);
/// The pauses between the direct dials of a peer whose link is relayed.
pub(crate) const DIRECT_RETRY: Backoff = Backoff { min: Duration::from_secs(5), max: ROUND_QUIET };
/// The time that hole punching gets before a relay is tried in parallel.
pub(crate) const RELAY_AFTER: Duration = Duration::from_millis(700);
/// The maximum peer pairs that a node introduces or relays for at once. It exceeds the number of
/// pairs in a full mesh.
pub(crate) const RELAY_PAIRS: usize = 1_024;
/// The maximum relayed or introduced pairs per connected peer.
pub(crate) const RELAY_PAIRS_PER_PEER: usize = 256;
/// The default rate limit in bytes per second for the traffic that a node relays for others.
pub(crate) const RELAY_RATE: u64 = 16 * 1024 * 1024;
/// The burst in bytes that a relay may forward above its rate limit.
pub const RELAY_BURST: u64 = 4 * 1024 * 1024;
/// The maximum bytes queued in all relay tunnels of a node, shared equally. A share is never less
/// than twice [`DRAIN_REPORT`].
pub(crate) const RELAY_DEBT: u64 = 4 * DRAIN_REPORT * RELAY_PAIRS as u64;
/// The maximum bytes queued in one direction of a relay tunnel. Further packets are dropped.
pub const TUNNEL_DEBT: u64 = 512 * 1024;
/// The maximum size in bytes of a packet in a relay tunnel.
pub const TUNNEL_PACKET: u32 = 6_000;
/// The timeout of a dial through a relay tunnel.
pub(crate) const TUNNEL_DIAL: Duration = Duration::from_secs(5);
/// The average interval at which one peer may request reachability checks or report address
/// changes.
pub(crate) const CHECK_SPACING: Duration = Duration::from_secs(1);
/// First wait before an address that did not pass its check is checked again.
pub(crate) const RECHECK_MIN: Duration = Duration::from_secs(10);
/// Longest wait between two checks of an address.
pub(crate) const RECHECK_MAX: Duration = Duration::from_secs(30 * 60);
/// The average interval between updates of a node's entry caused by the addresses that peers
/// observe.
pub(crate) const ADVERT_SPACING: Duration = Duration::from_secs(15);
/// The burst of such entry updates, which covers detecting a NAT, finding relays and passing a
/// check.
pub(crate) const ADVERTS_AT_ONCE: u32 = 6;
/// How long a node redials a peer after losing the connection's local address. A connection that
/// survives longer is working.
pub(crate) const STALE_MAX: Duration = Duration::from_secs(7);
/// How long a subscription is still reported as connected while its connection is being replaced.
pub(crate) const MOVE_GRACE: Duration = Duration::from_secs(3);
/// How far the wall clock must jump ahead of the monotonic clock to indicate that the host was
/// suspended.
pub const SLEEP_MIN: Duration = Duration::from_secs(5);
