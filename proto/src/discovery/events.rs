//! The events and actions of the discovery core.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{
    EndpointAddr, PeerEntry, PeerEntryVersion, Presence, Refused, SearchEvent, SearchStatus,
    SignedPeerEntry, Tombstone,
};
use crate::{
    ids::{LinkId, PeerId, RequestId, Side},
    support::paths::{DownReason, LinkRole, Paths},
    time::{Instant, Now},
    wire::CloseCode,
};

/// The read-only environment of one step of [`DiscoveryCore`](super::DiscoveryCore).
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The monotonic and the wall clock.
    pub now: Now,
    /// The established connections and their round-trip times.
    pub paths: &'a Paths,
}

/// An input event for [`DiscoveryCore`](super::DiscoveryCore).
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Input {
    /// A deadline may have passed.
    Timeout,
    /// This node's record was signed, either initially or after a change.
    Local(SignedPeerEntry),
    /// A connection to a peer was established and admitted.
    Connected { peer: PeerId, link: LinkId, side: Side, entry: SignedPeerEntry },
    /// An admitted connection closed and was not replaced.
    Disconnected { peer: PeerId, link: LinkId, reason: DownReason },
    /// An attempt to connect to a wanted peer failed. The links core keeps retrying. `foreign` is
    /// true if the authenticated peer reported that it is in a different network.
    Unreachable { peer: PeerId, foreign: bool },
    /// A discovery frame arrived on the control channel of an admitted connection. Its kind is one
    /// of those in `docs/spec/discovery.md`, and its size has been checked.
    Frame { peer: PeerId, link: LinkId, kind: u8, payload: Bytes },
    /// The transport accepted bytes from the control channel's send queue. Each [`Output::Send`]
    /// counts with its payload and [`HEADER_LEN`](crate::wire::HEADER_LEN).
    Drained { link: LinkId, bytes: u32 },
    /// An address source reported peers of this network.
    Found(Vec<EndpointAddr>),
    /// The application submitted a command. `request` is the id of the request, which is answered
    /// by one [`Output::Reply`].
    Command { request: RequestId, command: Command },
    /// The application cancelled this request.
    Cancel(RequestId),
    /// The node is shutting down, and sends this leave message to its peers.
    Depart(Tombstone),
    /// A connection has not answered a ping in time (true), or has received a packet again (false).
    Silent(LinkId, bool),
    /// This node's network changed, so peers that were given up are dialled again (REACH-14).
    Retry,
    /// The zones that this node belongs to, replacing the previous list.
    Zones(Vec<Presence>),
    /// Progress of the search that precedes the bootstrap of a group.
    Search(SearchEvent),
    /// Asks for an [`Output::Search`], if the status of the search has changed.
    #[doc(hidden)]
    ReviewSearch,
    /// The host was suspended for this long, which the monotonic clock has not counted (DISC-45).
    Suspended(Duration),
}

/// A command from the application to discovery.
#[derive(Clone, Debug)]
pub enum Command {
    /// Keeps connections to these peers. Completes immediately.
    Dial(Vec<EndpointAddr>),
    /// Exchanges catalogs with this peer. Completes when both sides have merged.
    SyncWith(EndpointAddr),
    /// Merges a signed record obtained out of band. Completes immediately.
    Feed(SignedPeerEntry),
    /// Stores an unsigned record on this node only. Completes immediately.
    Insert(PeerEntry),
    /// Removes an unsigned record. Completes immediately.
    Remove(PeerId),
    /// Removes all unsigned records. Completes immediately.
    ClearUnsigned,
}

/// The reason why a discovery command failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The peer did not answer in time. Nothing changed; trying again may help.
    #[error("the peer could not be reached in time")]
    Unreachable,
    /// The connection closed during the sync. Some records may have been merged.
    #[error("the connection to the peer closed during the sync")]
    LinkLost,
    /// The node is shutting down.
    #[error("the network is shutting down")]
    ShuttingDown,
    /// Too many requests are pending. Nothing changed.
    #[error("too many discovery requests are pending")]
    Busy,
}

/// An action that [`DiscoveryCore`](super::DiscoveryCore) asks another core or the driver to perform.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Output {
    /// Asks the links core to keep a connection to this peer. Repeating it updates the addresses.
    /// `addrs` are addresses to try in addition to those in the peer's record.
    Want { peer: PeerId, addrs: Vec<core::net::SocketAddr> },
    /// Tells the links core that discovery no longer needs a connection to this peer.
    Unwant(PeerId),
    /// Asks the links core to send a frame on a control channel.
    Send { link: LinkId, kind: u8, payload: Bytes },
    /// Asks the links core to close a connection.
    Close { link: LinkId, code: CloseCode },
    /// Asks the links core to close the connection to a leaving peer once its channels have closed.
    Retire(LinkId),
    /// Tells the other cores that this peer's record was added, changed or removed.
    Changed(PeerId),
    /// Asks the driver to update the application's view of the catalog.
    Publish(Change),
    /// Asks the driver to complete a request.
    Reply { request: RequestId, result: Result<(), CommandError> },
    /// Asks the driver to re-sign this node's record with a higher version. `above` is the version
    /// that the new one must exceed.
    Raise { above: PeerEntryVersion },
    /// Asks the driver to advertise this node in its address sources and to search them for peers.
    Seek,
    /// Tells the node that the leave message was sent, so connections may be closed.
    Departed,
    /// Asks the driver to update a metric.
    Count(Counter),
    /// Tells the links core what a connection is needed for (DISC-43).
    Role(LinkId, LinkRole),
    /// Asks for an [`Input::ReviewSearch`] once all other outputs have been handled. The other cores
    /// then know the peers that a search has found before they learn of its end.
    #[doc(hidden)]
    SearchDue,
    /// Tells the other cores what they have to wait for before they bootstrap.
    #[doc(hidden)]
    Search(Box<SearchStatus>),
}

/// A metric update from discovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// A peer record or tombstone was rejected. Already known versions are not counted.
    Refused(Refused),
}

/// A change to the application's view of the catalog.
#[derive(Clone, Debug)]
pub enum Change {
    /// This version of a peer's signed record is now visible.
    Entry {
        /// The peer's record.
        entry: SignedPeerEntry,
        /// When this node last saw the version increase. `purge_after` counts from this time.
        since: Instant,
        /// The event to emit to the application's listeners, if any.
        news: Option<News>,
    },
    /// A peer's signed record is no longer visible.
    Gone {
        /// The id of the peer.
        peer: PeerId,
        /// True if the application's listeners should get a departure event.
        departed: bool,
    },
    /// An unsigned record was inserted.
    Unsigned(PeerEntry),
    /// A peer's unsigned record was removed.
    UnsignedGone(PeerId),
}

/// The kind of discovery event to emit for a peer record.
#[doc(alias = "discovery event")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    /// The peer was not visible before.
    Discovered,
    /// The peer's record changed.
    Updated,
}
