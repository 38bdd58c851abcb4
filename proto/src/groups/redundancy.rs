//! The state of redundancy checks (GRP-73): those that this member runs, and those that it answers.
//!
//! A connection outlives its peer by seconds, and an idle disk shows no fault. A check therefore
//! counts only the voters that store something after it began.

use alloc::vec::Vec;

use crate::{
    ids::{PeerId, RequestId},
    raft::{LogIndex, Ticket},
    support::sorted::SortedMap,
    time::Instant,
};

/// A check that this member runs. The driver limits their number.
#[derive(Debug)]
pub(super) struct Check {
    pub(super) request: RequestId,
    /// Increases with each check, so a response also counts for all earlier ones.
    pub(super) id: u64,
    pub(super) until: Instant,
    /// The voters that were asked, and whether each has responded.
    pub(super) voters: SortedMap<PeerId, bool>,
}

/// The checks that this member answers. Those that arrive together share one disk write.
#[derive(Debug, Default)]
pub(super) struct Responses {
    /// The latest check of each member, if it arrived after the running response began.
    waiting: SortedMap<PeerId, u64>,
    running: Option<(Stage, SortedMap<PeerId, u64>)>,
}

impl Responses {
    pub(super) fn push(&mut self, peer: PeerId, id: u64) {
        self.waiting.insert(peer, id);
    }

    /// Drops a member's checks. Its next process numbers them from the start again.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.waiting.remove(peer);
        if let Some((_, checks)) = &mut self.running {
            checks.remove(peer);
        }
    }

    /// Returns true if checks wait and no response is running.
    pub(super) fn is_due(&self) -> bool {
        self.running.is_none() && !self.waiting.is_empty()
    }

    pub(super) fn stage(&self) -> Option<Stage> {
        self.running.as_ref().map(|(stage, _)| *stage)
    }

    /// Moves the running response to its next stage, or starts one for the waiting checks.
    pub(super) fn advance(&mut self, stage: Stage) {
        let checks = self.running.take().map(|(_, checks)| checks);
        self.running = Some((stage, checks.unwrap_or_else(|| core::mem::take(&mut self.waiting))));
    }

    /// Ends the running response, and returns the checks that it answers.
    pub(super) fn finish(&mut self) -> Vec<(PeerId, u64)> {
        self.running.take().into_iter().flat_map(|(_, checks)| checks).collect()
    }
}

/// What a response waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The read index with this id.
    ReadIndex(u64),
    /// The log is committed here up to this entry.
    Commit(LogIndex),
    /// This write, which follows those of the entries, is durable.
    Write(Ticket),
}
