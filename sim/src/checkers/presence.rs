//! Checks that a node never removes a connected peer from its catalog (INV-DISC-5).

use mosaik_proto::{PeerId, internal::sorted::SortedSet};

use crate::net::Process;

/// Tracks connections and checks that no connected peer is removed from a catalog.
#[derive(Debug, Default)]
pub struct Presence {
    linked: SortedSet<(Process, PeerId)>,
}

impl Presence {
    /// An admitted link from a process to a peer comes up or goes down.
    pub fn path(&mut self, process: Process, peer: PeerId, up: bool) {
        if up {
            self.linked.insert((process, peer));
        } else {
            self.linked.remove(&(process, peer));
        }
    }

    /// Checks a peer's removal from a catalog. `departed` is true if it sent a leave message.
    ///
    /// # Errors
    /// Fails if the peer is still connected and sent no leave message.
    pub fn gone(&self, process: Process, peer: PeerId, departed: bool) -> Result<(), String> {
        if departed || !self.linked.contains(&(process, peer)) {
            return Ok(());
        }
        Err(format!("{process:?} removed {peer:?} while still connected to it"))
    }

    /// Discards the state of a process that has exited.
    pub fn ended(&mut self, process: Process) {
        self.linked.retain(|(of, _)| *of != process);
    }
}
