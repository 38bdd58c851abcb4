//! Taking snapshots of the state machine, so that the log can be compacted (GRP-40, GRP-41).
//!
//! ```text
//!   leader: the log is long ──► Control::Mark in the log ──► every member that applies this
//!                                                              marker takes a snapshot there
//!   every member: snapshot done ──► the stored log starts after the marker; Raft keeps a tail
//! ```

use alloc::boxed::Box;

use bytes::Bytes;

use super::{
    fetch::Effect,
    header,
    retention::Bounds,
    serving::{Request, Serving},
};
use crate::{
    Digest,
    core::Outbox,
    groups::{GroupConfig, Output, SnapshotHead, bonds::frames::Manifest},
    ids::PeerId,
    limits,
    raft::{Log, LogIndex, Snapshot, Term},
};

/// A member's current snapshot, and the one being taken.
#[derive(Debug, Default)]
pub(in crate::groups) struct LocalSnapshots {
    /// True if the state machine supports snapshots.
    enabled: bool,
    /// The log size in bytes that triggers a snapshot.
    after: u64,
    tail: u64,
    /// The snapshot that can be read from the host.
    held: Option<Manifest>,
    /// The index up to which the log is kept only for members that catch up.
    floor: LogIndex,
    /// The snapshot being taken, and the length of its header.
    in_progress: Option<(Box<Snapshot>, u32)>,
    /// The index of this leader's snapshot marker that is not applied yet.
    marked: Option<LogIndex>,
    /// The number of consecutive failures to take a snapshot.
    failures: u64,
    serving: Serving,
}

impl LocalSnapshots {
    /// Creates the state of a member that has no snapshot.
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self {
            enabled: config.snapshots,
            after: config.snapshot_after,
            tail: config.log_tail,
            ..Self::default()
        }
    }

    /// Adopts the snapshot that the stored log starts from.
    pub(in crate::groups) fn loaded(&mut self, snapshot: Snapshot, stored: &SnapshotHead) {
        let head = stored.head.len() as u32;
        let SnapshotHead { bytes, digest, .. } = *stored;
        self.held = Some(Manifest { term: Term(0), snapshot, head, bytes, digest });
    }

    /// Clears all snapshot state, because this member has left its cluster.
    pub(in crate::groups) fn reset(&mut self) {
        (self.held, self.in_progress, self.marked, self.failures) = (None, None, None, 0);
        self.floor = LogIndex(0);
    }

    /// Returns the last entry of the snapshot that can be fetched from this member.
    pub(super) fn last(&self) -> Option<LogIndex> {
        self.held.as_ref().map(|held| held.snapshot.last.index)
    }

    /// Returns the index up to which the log may be compacted if no member needs it.
    pub(super) const fn floor(&self) -> LogIndex {
        self.floor
    }

    /// Keeps the entries up to `through`, which the snapshot must cover, only for members that catch up.
    pub(in crate::groups) fn shorten_tail(&mut self, through: LogIndex) {
        self.floor = self.floor.max(through);
    }

    /// GRP-101: returns the limits of the log that is kept for members that catch up.
    pub(super) fn bounds(&self) -> Bounds {
        let snapshot = self.held.as_ref().map_or(0, |held| held.bytes);
        let most = self.max_log_while_serving().saturating_add(self.tail);
        Bounds { last: self.last().unwrap_or_default(), snapshot, tail: self.tail, most }
    }

    /// The snapshot that can be fetched from this member.
    #[cfg(test)]
    pub(super) const fn held(&self) -> Option<&Manifest> {
        self.held.as_ref()
    }

    // --- markers ---------------------------------------------------------------------------

    /// GRP-40: returns `true` if this leader should append a snapshot marker. `fetched` is true if
    /// a member is fetching the current snapshot, and would have to start again.
    pub(super) fn wants_marker(&self, log: &Log, fetched: impl FnOnce() -> bool) -> bool {
        if !self.enabled || self.marked.is_some() || self.in_progress.is_some() {
            return false;
        }
        if self.held.is_none() && log.base().index > LogIndex(0) && self.failures == 0 {
            // Without a snapshot, no member could get the compacted entries.
            return true;
        }
        // After a failure, the next snapshot waits for a longer log.
        let kept = self.tail + self.after / 8 * self.failures.min(8);
        let more = |after| log.weight_after(self.floor) > kept + after;
        more(self.due()) && (more(self.max_log_while_serving()) || !fetched())
    }

    /// Returns true if a marker would start a snapshot now, and the last one did not fail.
    pub(super) const fn is_ready(&self) -> bool {
        self.enabled && self.marked.is_none() && self.in_progress.is_none() && self.failures == 0
    }

    /// Returns the log size in bytes that triggers a snapshot. It balances a joining member's
    /// restore time against its replay time, and limits write amplification.
    fn due(&self) -> u64 {
        let held = self.held.as_ref().map_or(0, |held| held.bytes);
        if self.after == limits::SNAPSHOT_AFTER_BYTES && held > self.after {
            // Geometric growth keeps all snapshots together near 5/3 of the final size.
            return held.saturating_add(held / 2).min(self.log_limit() / 2);
        }
        self.after.min(limits::SNAPSHOT_AFTER_LEAST_BYTES.max(held / 2))
    }

    /// The log size at which proposals are refused.
    pub(in crate::groups) fn log_limit(&self) -> u64 {
        let held = self.held.as_ref().map_or(0, |held| held.bytes);
        limits::LOG_BYTES.saturating_add(held.saturating_mul(3))
    }

    /// GRP-100: returns how far the log may grow while a member catches up. Writes that are slower
    /// than its link add less than the snapshot's size during a fetch; the rest is for the time in
    /// which the snapshot is written and installed.
    fn max_log_while_serving(&self) -> u64 {
        let trips = self.after.max(limits::FETCH_WINDOW as u64) * limits::SNAPSHOT_PATIENCE;
        let bytes = self.held.as_ref().map_or(0, |held| held.bytes);
        trips.max(self.due()).max(bytes.saturating_add(bytes / 3)).min(self.log_limit() / 4 * 3)
    }

    /// Records that a snapshot marker was appended at this index.
    pub(super) fn marked(&mut self, at: LogIndex) {
        self.marked = Some(at);
    }

    pub(in crate::groups) const fn is_marked(&self) -> bool {
        self.marked.is_some()
    }

    /// Drops the pending snapshot marker if the log was truncated at or before it.
    pub(in crate::groups) fn truncated(&mut self, from: LogIndex) {
        self.marked = self.marked.filter(|at| *at < from);
    }

    /// Drops the pending snapshot marker, because this member is no longer the leader.
    pub(super) fn on_step_down(&mut self) {
        self.marked = None;
    }

    // --- creation --------------------------------------------------------------------------

    /// GRP-41: asks the host to take a snapshot at the marker that is applied next. `idle` is false
    /// while a snapshot is being fetched.
    pub(super) fn take_snapshot(
        &mut self,
        snapshot: Snapshot,
        sessions: &[u8],
        idle: bool,
        out: &mut Outbox<Effect>,
    ) {
        if self.marked.is_some_and(|at| at <= snapshot.last.index) {
            self.marked = None;
        }
        if !self.enabled || !idle || self.in_progress.is_some() {
            return;
        }
        let Some(head) = header::encode(&snapshot, sessions) else {
            tracing::error!(
                "cannot take a snapshot: the client session table exceeds the size limit"
            );
            self.failures += 1;
            return;
        };
        let snapshot = Box::new(snapshot);
        self.in_progress = Some((snapshot.clone(), head.len() as u32));
        out.push(Effect::Output(Output::TakeSnapshot { snapshot, head }));
    }

    /// Counts a marker as a failed snapshot, so that a leader does not append the next one at once.
    pub(in crate::groups) fn skip_marker(&mut self, at: LogIndex) {
        self.marked = self.marked.filter(|marked| *marked > at);
        self.failures += 1;
    }

    /// Returns `true` while the host is taking a snapshot.
    pub(super) const fn is_taking(&self) -> bool {
        self.in_progress.is_some()
    }

    /// Handles a completed snapshot, and returns the index up to which Raft may compact the log.
    pub(super) fn on_snapshot_taken(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        log: &Log,
    ) -> Option<LogIndex> {
        let (requested, head) = self.in_progress.take_if(|(it, _)| **it == *snapshot)?;
        self.failures = 0;
        let last = requested.last;
        self.held = Some(Manifest { term: Term(0), snapshot: *requested, head, bytes, digest });
        self.floor = last.index.min(log.before_tail(self.tail));
        Some(self.floor)
    }

    /// Records that taking a snapshot failed. The log is not compacted.
    pub(in crate::groups) fn on_snapshot_failed(&mut self, at: LogIndex) {
        if self.in_progress.take_if(|(requested, _)| requested.last.index == at).is_some() {
            self.failures += 1;
        }
    }

    /// Adopts a fetched and installed snapshot, which can now be served to others.
    pub(super) fn installed(&mut self, manifest: Manifest) {
        self.in_progress = None;
        self.held = Some(manifest);
    }

    // --- serving ---------------------------------------------------------------------------

    /// Queues a member's request for the manifest or for a chunk.
    pub(super) fn on_request(&mut self, from: PeerId, request: Request, out: &mut Outbox<Effect>) {
        self.serving.ask(from, request, out);
    }

    /// Passes on a chunk that the host read, or could not read.
    pub(super) fn on_read(&mut self, read: u64, data: Option<Bytes>, out: &mut Outbox<Effect>) {
        if self.serving.on_read(read, data, self.held.as_ref(), out) {
            // GRP-46: a snapshot that cannot be read is not offered any more.
            self.held = None;
        }
    }

    /// Drops the requests of a member whose channel closed.
    pub(super) fn lost(&mut self, peer: PeerId) {
        self.serving.lost(peer);
    }

    /// Responds to pending requests as far as possible. `term` is the current Raft term, and `undrained`
    /// returns the unsent bytes in a member's channel.
    pub(super) fn serve(
        &mut self,
        term: Term,
        undrained: impl Fn(PeerId) -> u64,
        out: &mut Outbox<Effect>,
    ) {
        self.serving.pump(self.held.as_ref(), term, undrained, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{Kind, Lineage, Position, ReplicaId, Run, StorageId, sole};

    /// A log with so many bytes of entries, 64 KiB each.
    fn log(bytes: u64) -> Log {
        let mut log = Log::default();
        while log.weight() <= bytes {
            let data = Bytes::from_static(&[0; 64 * 1024]);
            let run = Run::empty(Term(1), log.last().index.next(), Kind::Control);
            log.append(Run { data, ..run });
        }
        log
    }

    fn with(snapshots: bool) -> LocalSnapshots {
        let id = Digest::from("it");
        LocalSnapshots::new(&GroupConfig { snapshots, ..GroupConfig::new(id, id) })
    }

    fn snapshot(last: u64) -> Snapshot {
        let replica = ReplicaId { peer: PeerId::from_bytes([1; 32]), id: StorageId([1; 16]) };
        let last = Position { term: Term(1), index: LogIndex(last) };
        Snapshot { lineage: Lineage([1; 16]), last, membership: sole(replica), commands: 1 }
    }

    fn take_snapshot(snapshots: &mut LocalSnapshots, last: u64) -> bool {
        let mut out = Outbox::new();
        snapshots.take_snapshot(snapshot(last), b"sessions", true, &mut out);
        out.len() == 1
    }

    fn taken(snapshots: &mut LocalSnapshots, last: u64, log: &Log) -> Option<u64> {
        snapshots
            .on_snapshot_taken(&snapshot(last), 10_000, Digest::from("it"), log)
            .map(|index| index.0)
    }

    const ENOUGH: u64 = limits::SNAPSHOT_AFTER_LEAST_BYTES + limits::LOG_TAIL_BYTES;

    #[test]
    fn grp_40_snapshots_of_a_growing_state_add_up_linearly() {
        let (mut snapshots, mut bytes, mut written) = (with(true), 0, 0);
        while bytes < 5_000_000_000 {
            bytes += snapshots.due();
            written += bytes;
            assert!(
                written < bytes / 3 * 5 + 4 * limits::SNAPSHOT_AFTER_BYTES,
                "{written} for {bytes}"
            );
            snapshots.loaded(
                snapshot(1),
                &SnapshotHead { head: Bytes::new(), bytes, digest: "it".into() },
            );
        }
    }

    /// GRP-40: a long log triggers one snapshot marker at a time, and later while a member is
    /// fetching.
    #[test]
    fn grp_40_a_long_log_triggers_a_marker() {
        let (short, long) = (log(ENOUGH / 2), log(ENOUGH));
        let mut snapshots = with(true);
        assert!(
            !snapshots.wants_marker(&short, || false) && snapshots.wants_marker(&long, || false)
        );
        assert!(!snapshots.wants_marker(&long, || true));
        let longest =
            log(limits::SNAPSHOT_AFTER_BYTES * limits::SNAPSHOT_PATIENCE + limits::LOG_TAIL_BYTES);
        assert!(
            snapshots.wants_marker(&longest, || true),
            "a fetch delays the marker only up to a limit"
        );
        snapshots.marked(LogIndex(700));
        assert!(!snapshots.wants_marker(&long, || false));
        snapshots.truncated(LogIndex(701));
        assert!(!snapshots.wants_marker(&long, || false));
        snapshots.truncated(LogIndex(700));
        assert!(snapshots.wants_marker(&long, || false), "the marker was truncated");
        snapshots.marked(LogIndex(700));
        assert!(take_snapshot(&mut snapshots, 700));
        assert!(!snapshots.wants_marker(&long, || false), "a snapshot is being taken");
    }

    /// GRP-40: a few commands do not trigger a new snapshot of a large state.
    #[test]
    fn grp_40_a_large_snapshot_serves_for_longer() {
        let mut snapshots = with(true);
        let bytes = 4 * limits::SNAPSHOT_AFTER_LEAST_BYTES;
        let digest = Digest::from("it");
        snapshots.loaded(snapshot(10), &SnapshotHead { head: Bytes::new(), bytes, digest });
        assert!(!snapshots.wants_marker(&log(ENOUGH), || false));
        assert!(snapshots.wants_marker(&log(ENOUGH + bytes / 2), || false));
    }

    /// GRP-49: a state machine without snapshots keeps its whole log.
    #[test]
    fn grp_49_without_snapshots_there_are_no_markers() {
        let mut snapshots = with(false);
        let longest =
            log(limits::SNAPSHOT_AFTER_BYTES * limits::SNAPSHOT_PATIENCE + limits::LOG_TAIL_BYTES);
        assert!(!snapshots.wants_marker(&longest, || false));
        assert!(!take_snapshot(&mut snapshots, 500));
    }

    /// GRP-40: a leader that has no snapshot for entries that its log lacks makes a new one.
    #[test]
    fn grp_40_a_compacted_log_without_a_snapshot_triggers_a_marker() {
        let mut compacted = log(ENOUGH / 2);
        compacted.compact(LogIndex(10));
        let mut snapshots = with(true);
        assert!(snapshots.wants_marker(&compacted, || false));
        snapshots.loaded(
            snapshot(10),
            &SnapshotHead { head: Bytes::new(), bytes: 9, digest: Digest::from("it") },
        );
        assert!(!snapshots.wants_marker(&compacted, || false));
    }

    /// GRP-41: after a snapshot, Raft keeps only a tail of the log.
    #[test]
    fn grp_41_a_tail_of_the_log_stays() {
        let long = log(ENOUGH);
        let last = long.last().index.0;
        let mut snapshots = with(true);
        assert_eq!(taken(&mut snapshots, last, &long), None, "no snapshot was requested");
        assert!(take_snapshot(&mut snapshots, last));
        assert!(!take_snapshot(&mut snapshots, last), "one at a time");
        let kept = taken(&mut snapshots, last, &long);
        let mut shorter = long.clone();
        shorter.compact(LogIndex(kept.unwrap()));
        let tail = limits::LOG_TAIL_BYTES..limits::LOG_TAIL_BYTES + 128 * 1024;
        assert!(tail.contains(&shorter.weight()));
        assert_eq!(snapshots.held().unwrap().snapshot, snapshot(last));
        // The snapshot marker is older than the retained tail of the log.
        assert!(take_snapshot(&mut snapshots, 20));
        assert_eq!(taken(&mut snapshots, 20, &long), Some(20));
    }

    /// GRP-41: a failed snapshot changes nothing, and is retried when the log has grown.
    #[test]
    fn grp_41_a_failed_snapshot_changes_nothing() {
        let long = log(ENOUGH);
        let mut snapshots = with(true);
        assert!(take_snapshot(&mut snapshots, 500));
        snapshots.on_snapshot_failed(LogIndex(499));
        assert!(snapshots.is_taking(), "the failure was of a different snapshot");
        snapshots.on_snapshot_failed(LogIndex(500));
        assert!(!snapshots.is_taking() && snapshots.held().is_none());
        assert!(!snapshots.wants_marker(&long, || false));
        assert!(snapshots.wants_marker(&log(ENOUGH + limits::LOG_TAIL_BYTES), || false));
        assert_eq!(taken(&mut snapshots, 500, &long), None, "a late report");
    }

    /// No snapshot is taken while another is being fetched.
    #[test]
    fn no_snapshot_is_taken_during_a_fetch() {
        let mut snapshots = with(true);
        snapshots.marked(LogIndex(500));
        let mut out = Outbox::new();
        snapshots.take_snapshot(snapshot(500), b"", false, &mut out);
        assert!(out.is_empty() && !snapshots.is_taking());
        assert!(snapshots.wants_marker(&log(ENOUGH), || false), "another marker is due");
    }

    /// The snapshots of a previous cluster are dropped.
    #[test]
    fn a_new_lineage_starts_without_snapshots() {
        let long = log(ENOUGH);
        let mut snapshots = with(true);
        assert!(take_snapshot(&mut snapshots, 20));
        snapshots.reset();
        assert_eq!(taken(&mut snapshots, 20, &long), None);
        assert!(snapshots.held().is_none());
    }
}
