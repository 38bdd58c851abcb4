//! Checks that peer entries are authentic, versions never decrease and leave messages are final.

use std::collections::BTreeMap;

use mosaik_proto::{
    Digest, PeerId,
    discovery::{PeerEntry, PeerEntryVersion},
    internal::sorted::{SortedMap, SortedSet},
    node::Event,
};

use crate::net::Process;

/// Compares the entries that processes see with those that their owners signed.
#[derive(Debug, Default)]
pub struct Versions {
    /// Two processes of a host may sign the same version, if the second raises its own above an
    /// entry of the first that was not the last.
    signed: SortedSet<(PeerId, PeerEntryVersion, Digest)>,
    seen: SortedMap<(Process, PeerId), PeerEntryVersion>,
    departed: BTreeMap<PeerId, PeerEntryVersion>,
    /// The highest version of a leave message, which is not the last if a clock was set back.
    highest_departure: BTreeMap<PeerId, PeerEntryVersion>,
    /// Pairs of a process and a peer that it removed because of a leave message.
    let_go: SortedSet<(Process, PeerId)>,
    /// Processes whose current step handles data from a peer.
    told: SortedSet<Process>,
}

impl Versions {
    /// A process is about to handle an event.
    pub fn event(&mut self, process: Process, event: &Event) {
        if matches!(event, Event::Data { .. }) {
            self.told.insert(process);
        } else {
            self.told.remove(&process);
        }
    }

    /// A host signed its entry.
    pub fn signed(&mut self, entry: &PeerEntry) {
        self.signed.insert((entry.id(), entry.update_version(), entry.digest()));
    }

    /// Records that a peer signed a leave message with this version.
    pub fn departed(&mut self, peer: PeerId, version: PeerEntryVersion) {
        self.departed.insert(peer, version);
        let highest = self.highest_departure.entry(peer).or_default();
        *highest = version.max(*highest);
        // Any earlier removal of this peer belongs to an earlier departure.
        self.let_go.retain(|(_, other)| *other != peer);
    }

    /// Returns true if a leave message of the peer supersedes the entry that the process knows.
    #[must_use]
    pub fn has_departed(&self, process: Process, peer: &PeerId) -> bool {
        let seen = self.seen.get(&(process, *peer)).copied().unwrap_or_default();
        self.highest_departure.get(peer).is_some_and(|highest| seen <= *highest)
    }

    /// Records that a process removed a peer. A removal caused by a message is final, since it
    /// requires a leave message (DISC-35). A removal by timeout (DISC-32) is not (DISC-38): the
    /// peer may return with the same version.
    pub fn gone(&mut self, process: Process, peer: PeerId) {
        // Removing an older version does not show that the latest leave message was received.
        let seen = self.seen.get(&(process, peer));
        let last = seen.is_some() && seen == self.departed.get(&peer);
        if last && self.told.contains(&process) {
            self.let_go.insert((process, peer));
        }
    }

    /// Checks an entry that a process added to its catalog.
    ///
    /// # Errors
    /// Fails if the entry is forged, older than one seen before, or superseded by a leave message.
    pub fn seen(&mut self, process: Process, entry: &PeerEntry) -> Result<(), String> {
        let (peer, version) = (entry.id(), entry.update_version());
        if !self.signed.contains(&(peer, version, entry.digest())) {
            return Err(format!("{process:?} sees {peer:?} in {version}, which it never signed"));
        }
        let before = self.seen.insert((process, peer), version).unwrap_or_default();
        if version < before {
            return Err(format!(
                "{process:?} saw the version of {peer:?} decrease from {before} to {version}"
            ));
        }
        let over = self.departed.get(&peer).is_some_and(|last| version <= *last);
        if over && self.let_go.contains(&(process, peer)) {
            return Err(format!(
                "{process:?} added {peer:?} at {version} again after its leave message"
            ));
        }
        Ok(())
    }
}
