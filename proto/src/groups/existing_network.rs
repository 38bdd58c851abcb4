//! Whether this node has found the network that it was told exists (GRP-164, GRP-165).

use crate::{
    discovery::{Abilities, PeerEntry},
    ids::PeerId,
    support::sorted::SortedSet,
    time::Instant,
};

/// The nodes that have stored commands.
///
/// A peer counts only while it is in the catalog. Otherwise nodes that restart in turn beyond a
/// partition would each have seen data, although none is left on their side.
#[derive(Debug, Default)]
pub(super) struct ExistingNetwork {
    /// True once a member of this node has had commands.
    has_commands: bool,
    /// At most [`CATALOG_PEERS`](crate::limits::CATALOG_PEERS), and this node.
    nodes: SortedSet<PeerId>,
    /// From when these nodes count.
    from: Instant,
}

impl ExistingNetwork {
    pub(super) fn is_found(&self, now: Instant) -> bool {
        (self.has_commands || !self.nodes.is_empty()) && self.from <= now
    }

    /// Notes that a member of this node has commands. Returns true the first time.
    pub(super) const fn on_commands(&mut self) -> bool {
        !core::mem::replace(&mut self.has_commands, true)
    }

    /// Notes a node's current record. If it is the first with commands, it counts `from` then.
    pub(super) fn on_record(&mut self, node: PeerId, entry: Option<&PeerEntry>, from: Instant) {
        if !entry.is_some_and(has_commands) {
            self.nodes.remove(&node);
            return;
        }
        if self.nodes.is_empty() && !self.has_commands {
            self.from = from;
        }
        self.nodes.insert(node);
    }
}

fn has_commands(entry: &PeerEntry) -> bool {
    let abilities = entry.abilities();
    if abilities.has(Abilities::KNOWN_DATA) {
        return abilities.has(Abilities::HAS_COMMANDS);
    }
    // A custom driver does not say, and would create its groups regardless.
    entry.has_stores() || !entry.groups().is_empty() || entry.hidden_groups().next().is_some()
}
