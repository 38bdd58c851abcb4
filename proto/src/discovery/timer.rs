//! The timers of discovery, which share one queue.

use crate::ids::{LinkId, PeerId, RequestId};

/// Identifies a discovery timer by what happens when it fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Triggers the first step, even if no event arrives.
    Start,
    /// Re-sign and gossip this node's record.
    Announce,
    /// Supersede a conflicting version of this node's record.
    Raise,
    /// Recompute the common time from the peers' clocks.
    Clocks,
    /// Search for peers, because this node has been alone for too long.
    Seek,
    /// The search stops waiting for peers.
    Search,
    /// Recompute the neighbours in the gossip overlay.
    Overlay,
    /// Stop waiting for the leave message to be delivered.
    Leave,
    /// A `sync_with` request timed out.
    Request(RequestId),
    /// A sync round timed out.
    Round(LinkId),
    /// Sync with a connection whose gossip was dropped by the rate limit.
    Repair(LinkId),
    /// Sync with a random neighbour.
    PeriodicRepair,
    /// Start the first round on a connection whose dialler has not.
    Activate(LinkId),
    /// The next batch of announcements may be sent.
    Batch,
    /// A pull request timed out.
    Pull(LinkId),
    /// Gossip a record that was held back, because its peer may have been redirected.
    Relay(PeerId),
    /// No contact has served a redirected join.
    Join,
    /// Stop watching a connection that was probed.
    Probe(LinkId),
    /// Start the checks of alarms that had to wait.
    Backlog,
    /// Add a redial to the budget.
    Budget,
    /// A peer has been down for so long that it is dropped.
    Forget(PeerId),
    /// Dial a neighbour with a smaller id that has not dialled this node.
    DelayedDial(PeerId),
    /// The deadline of a suspected peer has passed.
    Silence(PeerId),
    /// Allow another check of a gossiped suspicion about this peer.
    Checked(PeerId),
    /// Redial a peer that is marked down.
    Redial(PeerId),
    /// The redial of a peer that is marked down timed out.
    Redialled(PeerId),
    /// The dial of a peer from an address source timed out.
    Hint(PeerId),
    /// A peer's record has not been updated for `purge_after`.
    Purge(PeerId),
    /// A peer's tombstone has expired.
    Tombstone(PeerId),
    /// Recheck a peer's zone tickets, which may have become valid.
    Member(PeerId),
    /// Review the candidates of the address sources.
    Candidates,
}
