//! Removes deleted data from the disk, by replacing the log that holds it with a snapshot (GRP-134).

use core::{mem::replace, time::Duration};

use crate::{
    groups::{context::Cx, member::LocalMember},
    limits,
    raft::LogIndex,
    time::Instant,
};

/// The deleted data that this member still stores. One snapshot serves all deletions before it.
#[derive(Debug, Default)]
pub(super) struct Erasure {
    /// True if the state machine has deleted data since the last poll.
    reported: bool,
    pending: Option<Pending>,
    /// A snapshot without the data. The log up to this entry has yet to be released.
    covered: Option<LogIndex>,
    /// The tenure and the snapshot at the last poll.
    tenure: u64,
    held: Option<LogIndex>,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    /// The end of the log at the last deletion. Only a later marker is sure to begin a new segment.
    after: LogIndex,
    due: Instant,
}

impl Erasure {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending.map(|pending| pending.due)
    }

    pub(super) const fn on_deleted(&mut self) {
        self.reported = true;
    }

    /// Returns true if a snapshot is due, and does so again after each further delay until there is one.
    pub(super) fn poll(&mut self, member: &mut LocalMember, live: u64, cx: &mut Cx<'_>) -> bool {
        let tenure = member.cluster.tenure();
        if replace(&mut self.tenure, tenure) != tenure {
            // The indexes belong to another log.
            self.reported |= self.pending.take().is_some() | self.covered.take().is_some();
        }
        if !self.reported && self.pending.is_none() && self.covered.is_none() {
            return false;
        }
        let Some(end) = member.cluster.raft().map(|raft| raft.log().last().index) else {
            self.reported |= self.pending.take().is_some();
            return false;
        };
        let next = cx.now() + delay(live, member.cluster.leads());
        let held = member.snapshots.last();
        let is_new = replace(&mut self.held, held) != held;
        if let Some(pending) = self.pending.as_mut().filter(|_| is_new) {
            // The snapshot is recent, so whatever it does not cover is too.
            pending.due = next;
            self.covered = held;
        }
        self.pending.take_if(|pending| held > Some(pending.after));
        if replace(&mut self.reported, false) {
            let due = self.pending.map_or(next, |pending| pending.due);
            self.pending = Some(Pending { after: end, due });
        }
        self.release_log(member, cx);
        let Some(pending) = self.pending.as_mut().filter(|pending| pending.due <= cx.now()) else {
            return false;
        };
        pending.due = next;
        true
    }

    /// Returns true while deleted data waits for a snapshot.
    pub(super) const fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Returns true while the log that a snapshot has replaced is still kept.
    pub(super) const fn is_releasing(&self) -> bool {
        self.covered.is_some()
    }

    /// Shortens the tail that is kept after a snapshot to the entries in memory, so that it holds no file.
    fn release_log(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        let (Some(covered), Some(raft)) = (self.covered, member.cluster.raft()) else { return };
        if raft.log().releasable(covered) >= covered {
            self.covered = None;
            return;
        }
        let through = raft.log().last_unloaded().min(covered);
        member.snapshots.local.shorten_tail(through);
        member.compact_log(None, cx);
    }
}

/// Returns how long deletions are collected. The leader's timer comes first.
fn delay(live: u64, leads: bool) -> Duration {
    let own = limits::ERASURE_DELAY + Duration::from_secs(live / limits::ERASURE_BYTES_PER_SECOND);
    if leads { own } else { own + limits::GARBAGE_DELAY }
}
