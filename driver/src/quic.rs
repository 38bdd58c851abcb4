//! The QUIC transport, which works with any async runtime.
//!
//! A *link* is a QUIC connection to a peer, and a *channel* is a bidirectional stream on it. An
//! adapter for a runtime calls [`start()`] to run a node on this transport.
//!
//! # Theory of operation
//!
//! A node's event loop polls `quinn-proto` and the UDP sockets directly (`transport/quic/direct.rs`,
//! ADR 0012). A packet is received, handled and answered in one iteration of the loop, without a
//! task switch.
//!
//! ```text
//!  UDP sockets ◄──► QUIC engine ──► received data ─────────────────► node
//!                        ▲                                            │
//!                        └── send window ◄── scheduler ◄── channels ◄─┘
//! ```
//!
//! **Scheduling.** When a link's send window is full, channels with a backlog take equal turns
//! (deficit round robin). A channel that sends little skips the queue, so heartbeats and small
//! calls do not wait behind bulk data.
//!
//! **Windows.** A link's send window follows its congestion window, and its receive window follows
//! the rate of incoming data. Growth above the minimum comes out of a quarter of the node's memory
//! budget, and is returned when the link no longer needs it. `CongestionControl` selects the
//! congestion controller.
//!
//! **TCP.** Where UDP gets no response, a TCP connection carries a link's packets. On a LAN, one
//! carries the bulk data of a link over UDP (`docs/spec/tcp.md`).
//!
//! **Authentication.** Both sides use TLS 1.3 with raw ed25519 keys, and the public key is the
//! [`PeerId`](mosaik_proto::PeerId). A dial tries the peer's addresses 100 ms apart, and
//! the first handshake with the expected key wins. The dialler finishes its handshake first, so
//! only the peer's hello message confirms that the link was accepted. Session resumption and early
//! data are disabled.
//!
//! **Handshake limits.** An incoming connection holds a permit until the node admits it or it
//! closes. [`LinkLimits`](mosaik_proto::links::LinkLimits) limits the permits in total and per
//! source. Once half are taken, senders must first validate their address with a QUIC Retry. A
//! dialler that gets no permit is refused with [`BUSY`](mosaik_proto::wire::CloseCode::BUSY).
//!
//! **Timeouts.** An idle link sends a packet every [`PING_INTERVAL`](mosaik_proto::limits::PING_INTERVAL), and a link times out after
//! [`LINK_TIMEOUT`](mosaik_proto::limits::LINK_TIMEOUT) without receiving one. Detection can take 1.5 s longer, because the first
//! keep-alive restarts the idle timer. Links through a relay use longer times. In a network of
//! ten or more nodes, links that only carry gossip are pinged less often; see
//! [`KeepAlive`](mosaik_proto::links::KeepAlive). Socket errors count as packet loss, so interfaces
//! may disappear and return. A socket that fails persistently is rebound.
//!
//! **Closing.** A close carries a [`CloseCode`](mosaik_proto::wire::CloseCode) and its name.
//!
//! # Limits per link
//!
//! | Limit | Value |
//! |---|---|
//! | Channels that the peer may open | 32, doubling with use up to [`CHANNELS_PER_LINK`](mosaik_proto::limits::CHANNELS_PER_LINK) |
//! | Receive window of a channel | limited by the link's window |
//! | Receive window of the link | at least 16 MiB |
//! | Before admission | 16 channels, and a receive window of 192 KiB |
//! | Unacknowledged bytes | up to three congestion windows, at least 64 KiB; 128 KiB more for channels that send little |

pub(crate) mod start;

pub use self::start::start;
pub use crate::transport::quic::*;
