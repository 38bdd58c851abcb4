//! Tracks whether any connected peer depends on a vote that ends with this process (NODE-05).

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use mosaik_proto::{groups::Output, ids::GroupId};

/// The groups in which this node is diskless, has bonds, and may be counted as a voter.
#[derive(Default)]
pub(crate) struct DisklessVoters {
    groups: BTreeSet<GroupId>,
    flag: Arc<AtomicBool>,
}

impl DisklessVoters {
    /// Follows an output of a diskless member.
    pub(super) fn on_output(&mut self, group: GroupId, output: &Output) {
        match output {
            Output::Status(status) if !status.bonds.is_empty() => {
                // Peers may learn of a promotion before this member, and of a demotion after it.
                let votes = status.voters.iter().any(|voter| Some(voter.replica) == status.replica);
                if votes || status.can_vote {
                    self.groups.insert(group);
                    self.flag.store(true, Ordering::SeqCst);
                }
            }
            Output::Status(_) | Output::Closed => _ = self.groups.remove(&group),
            _ => {}
        }
    }

    /// Notes that the loop has sent its output, with the farewell of any member that has closed.
    pub(crate) fn on_flushed(&self) {
        self.flag.store(!self.is_empty(), Ordering::Release);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns a flag that is set while a farewell is still to be sent, for other threads.
    pub(crate) fn flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.flag)
    }
}
