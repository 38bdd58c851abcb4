//! Admitted links as siblings see them, and the reasons for which links end and dials fail.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::{
    ids::{LinkId, PeerId, Side},
    wire::CloseCode,
};

/// Why a link or a channel went down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownReason {
    /// The other end closed it with this code.
    Closed(CloseCode),
    /// We closed it with this code.
    Local(CloseCode),
    /// Nothing was heard for too long.
    Timeout,
    /// The other end lost its state, or the transport failed.
    Lost,
    /// The other end finished its direction (channels only).
    Finished,
}

impl DownReason {
    /// True if another link between the same two processes is about to take over (REACH-16).
    pub(crate) const fn is_move(self) -> bool {
        matches!(self, Self::Closed(CloseCode::MOVED) | Self::Local(CloseCode::MOVED))
    }
}

/// Why a dial failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// No address is known for the peer.
    #[error("no address is known for the peer")]
    NoAddress,
    /// Nobody answered in time.
    #[error("nobody answered in time")]
    Timeout,
    /// Somebody answered who is not the peer.
    #[error("another peer answered at that address")]
    WrongPeer,
    /// The other end closed the connection with this code.
    #[error("the peer closed the connection: {0}")]
    Closed(CloseCode),
    /// The local transport could not dial.
    #[error("the transport could not dial")]
    Transport,
}

/// The admitted links, one per peer: a read-only view for siblings.
#[derive(Clone, Debug, Default)]
pub struct Paths {
    pub(crate) by_peer: BTreeMap<PeerId, Path>,
}

/// An admitted link.
#[derive(Clone, Copy, Debug)]
pub struct Path {
    /// The link.
    pub link: LinkId,
    /// The smoothed round-trip time.
    pub rtt: Duration,
    /// The end that dialled.
    pub side: Side,
}

impl Paths {
    /// The link to a peer, if one is admitted.
    #[must_use]
    pub fn get(&self, peer: &PeerId) -> Option<&Path> {
        self.by_peer.get(peer)
    }

    /// The round-trip time to a peer, if there is a link.
    #[must_use]
    pub fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.by_peer.get(peer).map(|path| path.rtt)
    }

    /// All admitted links in the order of their peers.
    pub fn iter(&self) -> impl Iterator<Item = (&PeerId, &Path)> {
        self.by_peer.iter()
    }

    /// The number of admitted links.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_peer.len()
    }

    /// True if there is no link.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_peer.is_empty()
    }

    /// Adds or removes a path by hand: for tests of siblings.
    pub fn set(&mut self, peer: PeerId, path: Option<Path>) {
        match path {
            Some(path) => self.by_peer.insert(peer, path),
            None => self.by_peer.remove(&peer),
        };
    }
}
