//! The limits and timeouts of peer records, the catalog and the search for peers.

use core::time::Duration;

/// The maximum size of a signed entry. A TDX quote is 5–8 kB, so several fit.
pub const ENTRY_BYTES: usize = 64 * 1024;
/// The maximum number of tags, streams, functions and groups (each) in one entry.
pub const ENTRY_LIST: usize = 1_024;
/// The maximum tickets in one peer record.
pub const ENTRY_TICKETS: usize = 64;
/// The maximum peers in the catalog, including those that have left.
pub const CATALOG_PEERS: usize = 16_384;
/// The maximum unsigned peer records that the application may insert.
pub const UNSIGNED_PEERS: usize = 4_096;
/// How long a leave message (tombstone) is kept, which is longer than any copy of the peer record
/// that it supersedes.
pub const TOMBSTONE_LIFE: Duration = Duration::from_secs(24 * 3600);
/// The age up to which a tombstone of an unknown peer is accepted.
pub(crate) const TOMBSTONE_ACCEPTED: Duration = Duration::from_secs(23 * 3600);
/// The age up to which a tombstone is offered to nodes that have no record of its peer. Each node
/// that joins has to fetch and verify all of these.
pub(crate) const TOMBSTONE_LISTED: Duration = Duration::from_secs(3600);
/// The maximum time by which a peer record's timestamp may be ahead of every known wall clock.
pub const DRIFT_MAX: Duration = Duration::from_secs(50);
/// The maximum connected peers whose wall clocks are compared with this node's.
pub const CLOCKS: usize = 32;
/// The maximum payload in bytes of a frame that carries peer records or their versions.
pub const SYNC_FRAME_BYTES: u32 = 128 * 1024;
/// The largest number of peers for which a node keeps a full mesh of connections.
pub const FULL_MESH_PEERS: usize = 32;
/// The number of connections to random peers, in addition to the ring neighbours, in a network
/// larger than [`FULL_MESH_PEERS`].
pub const RANDOM_LINKS: usize = 3;
/// How long a peer that cannot be reached any more stays in the catalog.
pub const SILENCE_MAX: Duration = Duration::from_secs(4);
/// The minimum first delay before redialling a peer that was removed as unreachable. The delay is
/// one second per known peer, up to [`REVIVE_MANY`], and doubles up to [`REVIVE_MAX`].
pub const REVIVE_MIN: Duration = Duration::from_secs(5);
/// The maximum first delay before such a redial, which keeps dead peers cheap in a large network.
pub const REVIVE_MANY: Duration = Duration::from_secs(60);
/// The longest backoff between redials of a peer that was removed as unreachable.
pub const REVIVE_MAX: Duration = Duration::from_secs(600);
/// The maximum failure reports from other peers that a node verifies per second, by dialling the
/// suspect.
pub const CHECKS_PER_SECOND: u32 = 64;
/// How long a checked peer is not checked again because of other peers' failure reports.
pub(crate) const CHECK_MEMORY: Duration = Duration::from_secs(10);
/// The redial interval after most connections were lost at once, which suggests a local outage.
pub(crate) const REVIVE_STORM: Duration = Duration::from_secs(10);
/// The maximum unreachable peers that are redialled concurrently.
pub const REVIVALS: usize = 32;
/// The timeout for redialling a peer that is marked down, or for dialling one found in an address
/// source.
pub const ATTEMPT: Duration = Duration::from_secs(8);
/// The maximum nodes of one network that are announced by mDNS. The others are discovered through
/// them.
pub const LAN_LISTED: usize = 8;
/// The maximum nodes of one network that a process remembers from mDNS announcements.
pub const LAN_KNOWN: usize = 64;
/// Nodes of one network that announce themselves in the DHT in one interval, on average.
pub(crate) const DHT_LISTED: usize = 16;
/// The maximum concurrent DHT lookups of peers.
pub const DHT_SOUGHT: usize = 32;
/// The closest DHT nodes that a lookup reads and a write goes to (K in BEP 5).
pub(crate) const DHT_HOLDERS: usize = 8;
/// The maximum DHT nodes that one lookup asks.
pub(crate) const DHT_ASKED: usize = 192;
/// The maximum DHT nodes that a lookup learns of from one response.
pub(crate) const DHT_REFERRALS: usize = 20;
/// The maximum announced addresses that one DHT lookup collects.
pub(crate) const DHT_ADDRS: usize = 1_024;
/// The announced addresses from which a node that may be unreachable adds none. libtorrent stores
/// 500, and then drops the announcements of reachable nodes too. A lookup then sees about 415.
pub(crate) const DHT_CROWDED: usize = 400;
/// The average time between two packets of a process to one DHT node. With the burst, that makes 36
/// within 10 s, where libtorrent bans an IP address at 50.
pub(crate) const DHT_PACKET_SPACING: Duration = Duration::from_millis(500);
/// The maximum burst of packets from a process to one DHT node.
pub(crate) const DHT_PACKETS_AT_ONCE: u32 = 16;
/// The requested lifetime of a port mapping, and the longest that is accepted.
pub(crate) const MAPPING_LEASE: Duration = Duration::from_secs(2 * 3_600);
/// The maximum peers from address sources that are dialled at once.
pub const HINTS: usize = 256;
/// The maximum candidates that a node keeps of one address source. It draws them from a larger set.
pub const CANDIDATES: usize = 512;
/// The untried candidates of a source that are dialled at once, and likewise its retries.
pub(crate) const CANDIDATE_DIALS: usize = 4;
/// The number to which the former grows while none of them answers. It covers all saved peers.
pub(crate) const CANDIDATE_DIALS_MAX: usize = 128;
/// The retries that run at once for the DHT, most of whose addresses may be behind NATs.
pub(crate) const DHT_RETRIES: usize = 16;
/// The longest backoff of a lone node that has few candidates.
pub(crate) const CANDIDATE_RETRY: Duration = Duration::from_secs(15);
/// How long the losses of peers are batched before the candidates are reviewed.
pub(crate) const CANDIDATE_REVIEW: Duration = Duration::from_secs(1);
/// The backoff of a listed peer that has another network or secret.
pub(crate) const FOREIGN_RETRY: Duration = Duration::from_secs(3600);
/// How long a refusal of this node's ticket counts unless it is repeated, which a retry does sooner.
pub(crate) const TICKET_REFUSAL_LIFE: Duration = Duration::from_secs(1200);
/// The maximum peers that the application may ask the node to stay connected to.
pub(crate) const DIALED_PEERS: usize = 4_096;
/// The maximum catalog records per second that one connection may make the node scan by starting
/// syncs.
pub const SYNC_WALK: u64 = 1024 * 1024;
/// The burst of new gossip items that one connection may deliver: two full catalogs.
pub const NEWS_AT_ONCE: u64 = 2 * CATALOG_PEERS as u64;
/// The new gossip items per second that one connection may deliver beyond [`NEWS_AT_ONCE`]. Each
/// costs a signature check, about 40 µs.
pub const NEWS_PER_SECOND: u64 = 4_096;
/// The maximum sync responses queued for one connection. More mean that the peer requests faster
/// than it reads.
pub(crate) const SYNC_MARKS: usize = 256;
/// Payload bytes at which a frame of catalog items or of versions is full enough to send.
pub(crate) const SYNC_BATCH: usize = 16 * 1024;
/// The catalog size from which a background sync starts by comparing fingerprints.
pub(crate) const SYNC_PROBE: usize = 64;
/// The maximum discovery timers that fire in one step. The others wait for the next step.
pub(crate) const TIMERS_PER_STEP: usize = 1_024;
/// How long a node without peers waits before it searches for its network on its own.
pub const LONELY_AFTER: Duration = Duration::from_secs(8);
/// Longest time that a search waits for peers that were found, or that sent stray packets. Longer
/// than a link takes to time out.
pub(crate) const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum connected peers with which a repeated search compares catalogs.
pub(crate) const SEARCH_ROUNDS: usize = 16;
/// Time that a new node on a fixed port waits for peers that are already dialling that port.
pub const LISTEN: Duration = Duration::from_millis(600);
/// How long a lone node that is its own only seed waits for peers to dial it before it bootstraps.
/// It covers the transport's keep-alive interval.
pub(crate) const LISTEN_AS_SEED: Duration = Duration::from_millis(1_500);
/// The maximum senders of stray packets, meant for an earlier process on this port, that the peer
/// search waits for.
pub const STRAYS: usize = 16;
/// The maximum group members whose addresses are saved in the data directory.
pub const SAVED_MEMBERS: usize = 64;
/// The maximum other peers whose addresses are saved there.
pub const SAVED_PEERS: usize = 32;
/// How long the search waits for a saved address to answer.
pub(crate) const SAVED_WAIT: Duration = Duration::from_millis(250);
/// The timeout of `sync_with`, from the call to its reply.
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a shutdown waits for leave messages to be delivered before closing connections.
pub(crate) const FAREWELL: Duration = Duration::from_secs(1);
