//! The file in which a node keeps the peers that were denied at run time (LINK-51).

use bytes::Bytes;
use mosaik_proto::{PeerId, internal::sorted::SortedMap, wire};

use super::saved_file::Content;

/// The peers that were denied at run time, and not forgiven since.
#[derive(Debug, Default)]
pub(crate) struct DenyList {
    /// The peers in the file when it was last read.
    stored: Vec<PeerId>,
    /// Whether this run has last denied or forgiven a peer. These are kept apart, because a node
    /// that waits for its directory's lock reads the file again, which must not undo them.
    changes: SortedMap<PeerId, bool>,
}

impl DenyList {
    /// Denies or forgives peers. Returns true if the file may have to change.
    pub(crate) fn set(&mut self, peers: &[PeerId], is_denied: bool) -> bool {
        let mut has_changed = false;
        for peer in peers {
            has_changed |= self.changes.insert(*peer, is_denied) != Some(is_denied);
        }
        has_changed
    }

    pub(crate) fn peers(&self) -> Vec<PeerId> {
        let kept = self.stored.iter().filter(|peer| !self.changes.contains_key(*peer));
        let added = self.changes.iter().filter(|(_, is_denied)| **is_denied).map(|(peer, _)| peer);
        kept.chain(added).copied().collect()
    }
}

impl Content for DenyList {
    const FILE: &str = "denied";
    const AFTER_DELETION: &str = "deny the peers again";
    const WHILE_FAILING: &str = "a restart undoes the latest changes of the deny list";

    fn encode(&self) -> Bytes {
        wire::encode(&self.peers())
    }

    fn merge(&mut self, bytes: &[u8]) -> Option<()> {
        self.stored = wire::decode(bytes).ok()?;
        Some(())
    }
}
