//! Every bound, with its unit and its reason. A queue whose limit is not here is a defect.

mod collections;
mod functions;
mod groups;
mod operations;
mod storage;
mod streams;

use core::time::Duration;

pub use self::{collections::*, functions::*, groups::*, operations::*, storage::*, streams::*};

// --- node -------------------------------------------------------------------------------------

/// Internal events that one step may pass between siblings before we call it a loop.
pub const HOPS: usize = 100_000;
/// Requests of the application that may wait for their reply at once.
pub const REQUESTS: usize = 4_096;

/// Refusals that each core remembers, and logs, to answer why a peer is missing.
pub const REFUSALS: usize = 1_024;
/// Peers that an answer to "why" lists for one stream or group.
pub const FINDINGS: usize = 64;
/// Streams, functions and groups that a node lists in a report; further ones are counted.
pub const REPORT_TOPICS: usize = 8_192;
/// Topics of a report that the event loop fills in before it turns to other work.
pub const REPORT_TOPICS_PER_TURN: usize = 16;
/// Reports that a node makes at once; further watchers wait.
pub const REPORTS: usize = 8;

// --- links ------------------------------------------------------------------------------------

/// Admitted links of one node. A link costs tens of KiB in the transport.
pub const LINKS: usize = 1_024;
/// The most admitted links that an operator may allow.
pub const LINKS_MOST: usize = 65_536;
/// Links that are not admitted yet. Bounds what strangers can make us hold, at about 256 KiB each.
/// One source can have half of them: enough for a few hundred processes of one host that start at
/// once.
pub const HANDSHAKES: usize = 512;
/// The most links in their handshake that an operator may allow.
pub const HANDSHAKES_MOST: usize = 4_096;
/// Time for the handshake of the transport, and again from there to admission.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest handshake timeout that an operator may set: a round trip around the earth must fit.
pub const HANDSHAKE_TIMEOUT_LEAST: Duration = Duration::from_millis(100);
/// The longest handshake timeout that an operator may set.
pub const HANDSHAKE_TIMEOUT_MOST: Duration = Duration::from_secs(60);
/// Payload of a hello: an entry, and what stands before it.
pub const HELLO_BYTES: u32 = ENTRY_BYTES as u32 + 256;
/// The lowest limit on hellos that an operator may set: an entry with some addresses and streams.
pub const HELLO_BYTES_LEAST: u64 = 1_024;
/// Channels of one link: one for each stream that one end consumes from the other, which may be
/// thousands each way.
pub const CHANNELS_PER_LINK: usize = 16 * 1_024;
/// Channels of one link whose first byte has not arrived. Thousands of streams open theirs at once.
pub const UNNAMED_CHANNELS_PER_LINK: usize = 4 * 1_024;
/// Bytes handed to a channel and not yet drained by the transport. A core never exceeds it by more
/// than one frame. Enough for the transport not to run dry until the core's next turn (0006-hot-path).
pub const CHANNEL_DEBT: u64 = 256 * 1024;
/// Bytes of grants on one stream channel that the transport has not taken. Twice what a driver may
/// keep to itself before it reports `Drained`, or a grant could wait for ever.
pub const CREDIT_DEBT: u64 = 2 * DRAIN_REPORT;
/// Bytes that a driver may have drained from a channel without reporting them.
pub const DRAIN_REPORT: u64 = 32 * 1024;
/// First wait before a peer is dialled again; doubles up to [`REDIAL_MAX`].
pub const REDIAL_MIN: Duration = Duration::from_millis(250);
/// Longest wait between dials while somebody wants the peer.
pub const REDIAL_MAX: Duration = Duration::from_secs(5);
/// Longest time between the starts of two unanswered dials to a group member or a seed, unless the
/// first dial is still running.
pub const REDIAL_URGENT: Duration = Duration::from_secs(1);
/// Seeds that are dialled that often, and addresses of one seed name that are tried.
pub const SEED_DIALS: usize = 32;
/// Addresses tried for one peer.
pub const ADDRS_PER_PEER: usize = 16;
/// Peers with a dial in progress. Others wait their turn.
pub const DIALS: usize = 128;
/// Dials in progress to peers that we know from hearsay alone: invented ones must not keep us from
/// coming back to those whom we know.
pub const STRANGER_DIALS: usize = 96;
/// Peers whose link was lost and that are therefore dialled before strangers.
pub const LOST_PEERS: usize = LINKS;

// --- reach ------------------------------------------------------------------------------------

/// Time for a direct dial before a neighbour is asked for an introduction as well.
pub const INTRODUCTION_AFTER: Duration = Duration::from_millis(250);
/// Time for an introduction, besides four round trips to the introducer.
pub const INTRODUCTION: Duration = Duration::from_secs(1);
/// Introductions that one attempt to reach a peer asks for.
pub const INTRODUCTIONS_PER_ATTEMPT: usize = 6;
/// Average time between two introductions that one neighbour may ask for or bring.
pub const INTRODUCTION_SPACING: Duration = Duration::from_millis(50);
/// Introductions that one neighbour may ask for in a burst: a node that joins calls all that it dials.
pub const INTRODUCTIONS_AT_ONCE: u32 = 2 * DIALS as u32;
/// Neighbours among which introducers are chosen.
pub const INTRODUCERS: usize = 16;
/// Relays that a node behind a NAT names in its entry: one may leave.
pub const VIA_PEERS: usize = 2;
/// Addresses of NATs that a node believes in: two uplinks for each family.
pub const PUBLIC_ADDRS: usize = 4;
/// How long both ends dial in a round.
pub const ROUND: Duration = Duration::from_secs(2);
/// Addresses that each end dials in a round.
pub const ROUND_ADDRS: usize = 8;
/// Head start of the end that leads a round.
pub const ROUND_LEAD: Duration = Duration::from_millis(100);
/// Silence between two rounds: Linux keeps a port that an early packet took for 30 s. Doubles from the third round on.
pub const ROUND_QUIET: Duration = Duration::from_secs(35);
/// Longest silence between two rounds.
pub const ROUND_QUIET_MAX: Duration = Duration::from_secs(600);
/// Time for a round before the relay is tried beside it.
pub const RELAY_AFTER: Duration = Duration::from_millis(700);
/// Pairs that a node introduces or relays at a time: more than a full mesh has.
pub const RELAY_PAIRS: usize = 1_024;
/// Pairs of one neighbour.
pub const RELAY_PAIRS_PER_PEER: usize = 256;
/// Bytes per second that a node relays for others, unless its operator says otherwise.
pub const RELAY_RATE: u64 = 16 * 1024 * 1024;
/// Bytes that a relay passes on at once, above its rate.
pub const RELAY_BURST: u64 = 4 * 1024 * 1024;
/// Bytes that wait in all tunnels of a node, in equal shares; a share is never less than twice [`DRAIN_REPORT`].
pub const RELAY_DEBT: u64 = 4 * DRAIN_REPORT * RELAY_PAIRS as u64;
/// Bytes that wait in one direction of a tunnel. Further packets are dropped.
pub const TUNNEL_DEBT: u64 = 512 * 1024;
/// Bytes of a packet in a tunnel.
pub const TUNNEL_PACKET: u32 = 6_000;
/// Time for a dial through a tunnel.
pub const TUNNEL_DIAL: Duration = Duration::from_secs(5);
/// Average time between two checks or changes of address with which one neighbour makes work for a node.
pub const CHECK_SPACING: Duration = Duration::from_secs(1);
/// First wait before an address that did not pass its check is checked again.
pub const RECHECK_MIN: Duration = Duration::from_secs(10);
/// Longest wait between two checks of an address.
pub const RECHECK_MAX: Duration = Duration::from_secs(30 * 60);
/// Average time between two changes of a node's entry that come of what peers see.
pub const ADVERT_SPACING: Duration = Duration::from_secs(15);
/// Such changes in a burst: a NAT is seen, relays are found, a check passes.
pub const ADVERTS_AT_ONCE: u32 = 6;
/// How long a node dials beside a link whose address it lost. A link that lasts longer has a path.
pub const STALE_MAX: Duration = Duration::from_secs(7);
/// How long a subscription stays listed while its link is replaced by another.
pub const MOVE_GRACE: Duration = Duration::from_secs(3);
/// Lead of the wall clock over the monotonic one from which a host is taken to have slept.
pub const SLEEP_MIN: Duration = Duration::from_secs(5);

// --- discovery --------------------------------------------------------------------------------

/// A signed entry with everything in it. A TDX quote is 5–8 kB, so several fit.
pub const ENTRY_BYTES: usize = 64 * 1024;
/// Tags, streams, functions and groups that one entry lists, each.
pub const ENTRY_LIST: usize = 1_024;
/// Tickets in one entry.
pub const ENTRY_TICKETS: usize = 64;
/// Peers in the catalog, tombstones included.
pub const CATALOG_PEERS: usize = 16_384;
/// Unsigned entries that the application inserted.
pub const UNSIGNED_PEERS: usize = 4_096;
/// How long a tombstone is kept: longer than any copy of the entry that it ends.
pub const TOMBSTONE_LIFE: Duration = Duration::from_secs(24 * 3600);
/// An entry whose date is further ahead than this of every wall clock that we know of is refused.
pub const DRIFT_MAX: Duration = Duration::from_secs(50);
/// Linked peers whose wall clocks are compared with ours.
pub const CLOCKS: usize = 32;
/// Payload of one control frame that carries catalog items or their versions.
pub const SYNC_FRAME_BYTES: u32 = 128 * 1024;
/// The most peers to all of whom a node keeps a link, only because it knows them.
pub const FULL_MESH_PEERS: usize = 32;
/// Links to random peers (besides the neighbours on the ring) beyond [`FULL_MESH_PEERS`].
pub const RANDOM_LINKS: usize = 6;
/// How long a peer that cannot be reached any more stays in the catalog.
pub const SILENCE_MAX: Duration = Duration::from_secs(4);
/// Shortest first wait before a peer that was given up is dialled again: a second for each peer that
/// is known, from here up to [`REVIVE_MANY`]; doubles up to [`REVIVE_MAX`].
pub const REVIVE_MIN: Duration = Duration::from_secs(5);
/// Longest first wait: in a large network the deaths of an hour must not cost much.
pub const REVIVE_MANY: Duration = Duration::from_secs(60);
/// Longest wait between dials to a peer that was given up.
pub const REVIVE_MAX: Duration = Duration::from_secs(600);
/// Suspicions of others that a node checks per second, by dialling the suspect itself.
pub const CHECKS_PER_SECOND: u32 = 64;
/// A peer is not checked again on hearsay, whatever its outcome, for this long.
pub const CHECK_MEMORY: Duration = Duration::from_secs(10);
/// Wait between dials to peers given up while most links were lost at once: it was probably us.
pub const REVIVE_STORM: Duration = Duration::from_secs(10);
/// Peers that were given up and are tried again at the same time.
pub const REVIVALS: usize = 32;
/// How long one attempt to revive a peer, or to reach one that an address book names, may take.
pub const ATTEMPT: Duration = Duration::from_secs(8);
/// Nodes of one network that are announced on a local network; the others are found through them.
pub const LAN_LISTED: usize = 8;
/// Announced nodes of one network that a process remembers.
pub const LAN_KNOWN: usize = 64;
/// Nodes of one network that announce themselves in the DHT in one interval, on average.
pub const DHT_LISTED: usize = 16;
/// Addresses from one look-up in the DHT that are tried.
pub const DHT_TRIED: usize = 64;
/// Peers whose records a node looks for in the DHT at a time.
pub const DHT_SOUGHT: usize = 32;
/// Lifetime that a port mapping is asked for, and the longest that is believed.
pub const MAPPING_LEASE: Duration = Duration::from_secs(2 * 3_600);
/// Peers named by address books that are tried at once.
pub const HINTS: usize = 256;
/// Peers that the application asked to stay in touch with.
pub const DIALED_PEERS: usize = 4_096;
/// Catalog records that one link may make us walk per second by starting sync rounds.
pub const SYNC_WALK: u64 = 1024 * 1024;
/// Items new to us that one link may bring at once: two whole catalogs.
pub const NEWS_AT_ONCE: u64 = 2 * CATALOG_PEERS as u64;
/// New items per second that one link may bring beyond [`NEWS_AT_ONCE`]. Each costs a signature
/// check, about 40 µs.
pub const NEWS_PER_SECOND: u64 = 4_096;
/// Answers that wait for one link's transport: beyond it the link asks faster than it reads.
pub const SYNC_MARKS: usize = 256;
/// Payload bytes at which a frame of catalog items or of versions is full enough to send.
pub const SYNC_BATCH: usize = 16 * 1024;
/// Catalog records from which on a sync that nobody waits for begins with a fingerprint.
pub const SYNC_PROBE: usize = 64;
/// Timers of discovery that one step serves; the others wait for the next step.
pub const TIMERS_PER_STEP: usize = 1_024;
/// Age at which a node that is still alone starts to look for its network by itself.
pub const LONELY_AFTER: Duration = Duration::from_secs(8);
/// Longest time that a search waits for peers that were found, or that sent stray packets. Longer
/// than a link takes to time out.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that a new node on a fixed port waits for peers that are already dialling that port.
pub const LISTEN: Duration = Duration::from_millis(600);
/// The same for a lone node that is its own only seed. Covers the transport's keep-alive interval.
pub const LISTEN_AS_SEED: Duration = Duration::from_millis(1_500);
/// Sources of stray packets that a search waits for.
pub const STRAYS: usize = 16;
/// Group members whose addresses are saved in the data directory.
pub const SAVED_MEMBERS: usize = 64;
/// Time for `sync_with`, from the call to its reply.
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that a shutdown gives to farewells before links are cut.
pub const FAREWELL: Duration = Duration::from_secs(1);
