//! Decides which channel of a link may hand data to QUIC next.
//!
//! QUIC interleaves the streams whose data it holds, but it holds only one send window. When that
//! is full, channels with a backlog take turns of equal size (deficit round robin). A channel that
//! has sent little in the current round skips the queue and gets a higher stream priority, as
//! sparse flows do in FQ-CoDel (RFC 8290). That puts heartbeats, votes, credit and small calls
//! ahead of bulk data without knowing what a channel carries.

use std::collections::VecDeque;

use mosaik_proto::ids::ChannelId;

/// Bytes that a channel may send per round ahead of the queue, and the smallest turn in it.
pub(super) const QUANTUM: usize = 16 * 1024;

/// The shortest round, in quanta. A channel is sparse while it uses less than one of them.
const ROUND_QUANTA: usize = 8;

/// The send queue of a link.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    /// Channels with a backlog; the first one has the turn. It may name closed channels.
    pub(super) queue: VecDeque<ChannelId>,
    round: u64,
    /// Bytes that the link has sent in this round.
    sent: usize,
}

/// The scheduling state of a channel.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub(super) state: State,
    /// Bytes left of the channel's turn.
    pub(super) deficit: usize,
    /// True while the channel's stream has the higher priority.
    pub(super) prioritized: bool,
    round: u64,
    /// Bytes that the channel has sent in `round`.
    sent: usize,
}

/// What a channel is waiting for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    /// The channel is not waiting: QUIC has accepted all its data.
    #[default]
    Idle,
    /// The channel is waiting for its turn in [`Scheduler::queue`].
    Queued,
    /// The channel is waiting for flow control credit from the peer.
    Blocked,
}

impl Scheduler {
    /// Returns the bytes that a channel may still send ahead of the queue in this round.
    pub(super) const fn allowance(&self, share: &Share) -> usize {
        if share.round == self.round { QUANTUM.saturating_sub(share.sent) } else { QUANTUM }
    }

    /// Records that a channel has sent `bytes`.
    pub(super) fn charge(&mut self, share: &mut Share, bytes: usize) {
        if share.round != self.round {
            (share.round, share.sent) = (self.round, 0);
        }
        share.sent += bytes;
        self.sent += bytes;
        if self.sent >= QUANTUM * self.queue.len().max(ROUND_QUANTA) {
            (self.round, self.sent) = (self.round + 1, 0);
        }
    }
}
