//! Tells the driver how much memory the applied entries take, and frees it on request (MEM-28).

use super::{log_on_disk::LogOnDisk, reclaim::Reclaim};
use crate::{
    admission::{NodeRoom, is_charge_outdated, kept_tail_bytes},
    groups::{LimitsOutput, context::Cx, member::LocalMember},
    raft::{Log, RaftCore},
};

/// One member's part of the budget of its node.
#[derive(Debug, Default)]
pub(super) struct LogTail {
    /// The bytes that are never evicted, or `None` without a memory limit.
    kept: Option<u64>,
    /// The evictable bytes that the driver knows of.
    charged: u64,
}

impl LogTail {
    pub(super) fn on_memory(&mut self, own: Option<NodeRoom>) {
        self.kept = own.map(|own| kept_tail_bytes(own.content));
    }

    /// Reports the evictable bytes if they have changed.
    #[inline]
    pub(super) fn report(
        &mut self,
        member: &LocalMember,
        disk: &LogOnDisk,
        reclaim: &Reclaim,
        cx: &mut Cx<'_>,
    ) {
        let Some(kept) = self.kept else { return };
        let bytes = member.cluster.raft().map(RaftCore::log).map_or(0, |log| {
            let weight = match disk.can_read() {
                true => log.loaded_weight().saturating_sub(unapplied(member, log)),
                false => covered(member, log) + overdue(member, reclaim),
            };
            (weight * log.memory_per_weight()).saturating_sub(kept)
        });
        if is_charge_outdated(self.charged, bytes) {
            self.charged = bytes;
            cx.report(member.config.id, LimitsOutput::EvictableTail { bytes });
        }
    }

    /// Frees all but `keep` of the evictable bytes. The other parts do so at the end of the step.
    pub(super) fn evict(
        &mut self,
        keep: u64,
        member: &mut LocalMember,
        disk: &mut LogOnDisk,
        reclaim: &mut Reclaim,
    ) {
        self.charged = keep;
        let Some((kept, raft)) = self.kept.zip(member.cluster.raft()) else { return };
        let log = raft.log();
        let weight = keep.saturating_add(kept) / log.memory_per_weight();
        let tail = weight.saturating_add(unapplied(member, log));
        if let Some(snapshot) = member.snapshots.last() {
            member.snapshots.local.shorten_tail(log.before_at_most(tail).min(snapshot));
        }
        if disk.can_read() {
            disk.unload_once(tail);
        } else if reclaim.garbage.overdue_bytes() > weight {
            reclaim.garbage.hasten();
        }
    }
}

/// Returns the garbage that an eviction frees. A halted or failed member takes no snapshot.
fn overdue(member: &LocalMember, reclaim: &Reclaim) -> u64 {
    if member.serves() { reclaim.garbage.overdue_bytes() } else { 0 }
}

fn unapplied(member: &LocalMember, log: &Log) -> u64 {
    log.weight_after(member.commands.dispatched())
}

/// Returns the weight of the entries that the snapshot covers.
fn covered(member: &LocalMember, log: &Log) -> u64 {
    member.snapshots.last().map_or(0, |last| log.weight() - log.weight_after(last))
}
