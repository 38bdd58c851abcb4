//! What happens to a member after its last handle (GRP-147, GRP-148).

use std::sync::atomic::Ordering;

use mosaik_proto::groups::{AdminInput, Input, Notice};

use super::LocalMember;
use crate::sync::{replica_use::Unused, watch::lock};

impl LocalMember {
    /// Returns the message that releases the member or makes it leave, if one is due.
    pub(super) fn next_leave(&self) -> Option<Input> {
        let queued = || self.callers.commands.has_waiting();
        let next = lock(&self.handles).next_leave(self.settings.durable, queued)?;
        Some(match next {
            Unused::Release => AdminInput::Released.into(),
            Unused::Close => Input::Leave,
        })
    }

    /// Returns true if the member has no handles, and the core decides whether it stays.
    pub(crate) fn is_released(&self) -> bool {
        lock(&self.handles).usage.is_released()
    }

    /// Makes the member leave with its last handle, even if it has the only replica.
    pub(in crate::groups) fn require_leave(&self) {
        self.change_handles(|handles| handles.must_leave = true);
    }

    /// Makes a member that only the core would keep leave, for a join that it cannot serve.
    pub(in crate::groups) fn give_way(&self) {
        self.change_handles(|handles| {
            handles.gives_way |= handles.all() == 0 && handles.may_stay(self.settings.durable);
        });
    }

    /// Makes a member without handles leave, unless its memory may hold the only copy of writes.
    /// Returns true if a new member can take its place.
    pub(in crate::groups) fn give_way_if_spare(&self) -> bool {
        let has_log = self.published.log.read(|log| !log.index().is_zero());
        let has_writes = has_log && self.published.view.read(|view| view.status.can_vote);
        self.change_handles(|handles| {
            let stays = has_writes && handles.may_stay(self.settings.durable);
            handles.gives_way |= handles.all() == 0 && !stays;
            handles.gives_way
        })
    }

    pub(in crate::groups) fn on_kept(&self) {
        self.published.is_unused.store(true, Ordering::SeqCst);
        if !self.change_handles(|handles| std::mem::replace(&mut handles.is_kept, true)) {
            tracing::info!(
                group = %self.settings.title(),
                "the last handle was dropped, and no other member has taken over the writes; this node \
                 keeps them in memory until the group is deleted"
            );
        }
    }

    pub(in crate::groups) fn on_dispensable(&self) {
        self.change_handles(|handles| handles.usage.on_dispensable());
    }

    pub(in crate::groups) fn on_not_handed_over(&self) {
        tracing::warn!(
            group = %self.settings.title(),
            "left a group that has no data directory, and no other member has taken over its writes; \
             unless one has them, they are lost. To keep them, drop the handle instead of leaving, \
             or use `with_data_dir`. Delete what is no longer needed"
        );
        self.published.notices.send(Notice::HandoverFailed);
    }
}
