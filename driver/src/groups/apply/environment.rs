//! The environment in which the executor runs a state machine.

use std::sync::Arc;

use metrics::{Gauge, SharedString};
use mosaik_proto::{
    NetworkId,
    groups::{Cursor, Input, LimitsInput},
    internal::admission::ContentSize,
    raft::LogIndex,
    time::Instant,
};
use mosaik_storage::internal::Background;

use super::{jobs::Jobs, panics::guarded};
use crate::{
    groups::{
        client::Client,
        member::{outbox::Outbox, view::Published},
        persist::snapshots::Snapshots,
        sessions::{drain::Drain, renewal::Renewal},
    },
    runtime::clock::Clock,
};

/// The clock, and the parts of the member to which a running state machine reports its progress.
pub(crate) struct Environment {
    pub(crate) network: NetworkId,
    /// The name of the group in metrics.
    pub(crate) name: SharedString,
    pub(crate) clock: Clock,
    pub(crate) background: Background,
    pub(crate) out: Arc<Outbox>,
    pub(crate) published: Arc<Published>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) callers: Arc<Client>,
    pub(crate) renewal: Arc<Renewal>,
    pub(crate) drain: Arc<Drain>,
    pub(crate) jobs: Arc<Jobs>,
    /// The gauge for the log index of the last applied command.
    pub(crate) committed: Gauge,
}

impl Environment {
    /// The node's monotonic time.
    pub(crate) fn now(&self) -> Instant {
        self.clock.mono()
    }

    /// Publishes that the state machine has applied another `bytes` of log, up to the entry
    /// `through`.
    pub(crate) fn applied(&self, at: Cursor, through: LogIndex, bytes: usize) {
        self.published.applied(at);
        self.committed.set(at.index().0 as f64);
        self.out.applied(through, bytes);
        mosaik_os::internal::allocator::record_turnover(bytes as u64);
        self.snapshots.store.space.on_turnover(bytes as u64);
    }

    /// GRP-109: reports the live size if it has changed, or is that of a snapshot.
    pub(crate) fn report_size(
        &self,
        size: impl FnOnce() -> Option<ContentSize>,
        at_snapshot: bool,
    ) {
        let Ok(Some(size @ ContentSize { bytes, entries, .. })) = guarded(size) else { return };
        if at_snapshot {
            self.out.report(LimitsInput::Content { size, at_snapshot });
        }
        self.snapshots.store.space.set_content(bytes);
        self.snapshots.store.space.set_footprint(bytes, entries);
        if self.snapshots.store.space.set_live(bytes) || at_snapshot {
            self.out.report(LimitsInput::LiveSize { bytes, at_snapshot });
        }
    }

    /// Reads a snapshot chunk for another member, on a blocking thread because it may be on disk.
    pub(crate) fn read_chunk(&self, read: u64, last: LogIndex, chunk: u64) {
        let (snapshots, out) = (Arc::clone(&self.snapshots), Arc::clone(&self.out));
        self.background.run(move || {
            let data = snapshots.chunk(last, chunk);
            out.report(Input::Chunk { read, data });
        });
    }

    /// Publishes that the state machine was reset to its empty state. Returns true if it was loaded.
    pub(crate) fn reset(&self) -> bool {
        self.out.reset();
        self.published.reset()
    }
}
