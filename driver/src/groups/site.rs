//! The surroundings of a machine at work.

use std::sync::Arc;

use metrics::Gauge;
use mosaik_proto::{
    NetworkId,
    groups::{Cursor, Input},
    raft::LogIndex,
    time::Instant,
};

use super::{callers::Callers, jobs::Jobs, outgoing::Outgoing, snapshots::Snapshots, view::Shown};
use crate::{background::Background, clock::Clock};

/// The surroundings of a machine at work: the time, and everybody who hears of what it did.
pub(crate) struct Site {
    pub(super) network: NetworkId,
    pub(super) clock: Clock,
    pub(super) background: Background,
    pub(super) out: Arc<Outgoing>,
    pub(super) shown: Arc<Shown>,
    pub(super) snapshots: Arc<Snapshots>,
    pub(super) callers: Arc<Callers>,
    pub(super) jobs: Arc<Jobs>,
    /// The metric of the last command that was applied.
    pub(super) committed: Gauge,
}

impl Site {
    /// The node's monotonic time.
    pub(super) fn now(&self) -> Instant {
        self.clock.mono()
    }

    /// Notes that the machine applied everything up to `through`, `bytes` more than before as the
    /// core counts them.
    pub(super) fn applied(&self, at: Cursor, through: LogIndex, bytes: usize) {
        self.shown.applied(at);
        self.committed.set(at.index().0 as f64);
        self.out.applied(through, bytes);
    }

    /// Reads a chunk for another member: from a disk, perhaps.
    pub(super) fn read_chunk(&self, read: u64, last: LogIndex, chunk: u64) {
        let (snapshots, out) = (Arc::clone(&self.snapshots), Arc::clone(&self.out));
        self.background.run(move || {
            let data = snapshots.chunk(last, chunk);
            out.report(Input::Chunk { read, data });
        });
    }

    /// The machine begins anew.
    pub(super) fn reset(&self) {
        self.out.reset();
        self.shown.reset();
    }
}
