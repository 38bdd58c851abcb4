//! Counts a group's handles on this node. They decide whether the member votes, writes and stays.

use mosaik_proto::groups::MemberOptions;

use crate::{
    groups::config::GroupConfig,
    sync::replica_use::{ReplicaUse, Unused},
};

/// The access level of a handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    /// The handle can write, but does not make the member a voter.
    Write,
    Vote,
}

/// The number of handles of each access level, and the role that was last sent to the core.
#[derive(Debug, Default)]
pub(crate) struct HandleCounts {
    readers: usize,
    writers: usize,
    voters: usize,
    /// Calls of `Admin::retire` in progress. They keep the member in the group.
    pub(crate) retirements: usize,
    /// Deletions that wait for the holders of locks. They keep the member and its vote.
    pub(crate) deletions: usize,
    /// Retirements that have asked to give up the vote.
    pub(crate) demotions: usize,
    /// Set by `Group::retire`: the member neither votes nor writes.
    pub(crate) read_only: bool,
    /// Set by `Admin::retire`: the member leaves although handles exist.
    pub(crate) retired: bool,
    /// Stays set after a non-voting writer is dropped, because its writes may still be queued.
    had_writer: bool,
    /// True if a voting handle was opened since the core last got the role. It may have been dropped
    /// already, with its writes still queued.
    has_new_voter: bool,
    can_vote: bool,
    pub(super) options: MemberOptions,
    pub(crate) usage: ReplicaUse,
    /// Set by `Group::leave`: the member leaves with its last handle, even if its writes are lost.
    pub(crate) must_leave: bool,
    /// Set when another member replaces this one, which then takes no new handle.
    pub(crate) gives_way: bool,
    /// Set once the core has kept the replica, which then votes whatever its handles are.
    pub(crate) is_kept: bool,
}

impl HandleCounts {
    /// Starts without handles, and with the options that the node gives all its members.
    pub(crate) fn new(mut options: MemberOptions, settings: &GroupConfig) -> Self {
        options.retires_on_leave = settings.retires_on_leave;
        options.housekeeping = settings.housekeeping;
        options.entry_counter = settings.entry_counter;
        options.begins_with_gap |= settings.issues_tokens;
        Self { options, ..Self::default() }
    }

    /// Counts a handle from a new `join`. Returns false if the member is leaving.
    pub(crate) const fn adopt(&mut self, access: Access) -> bool {
        if self.retired || self.gives_way || !self.usage.reopen() {
            return false;
        }
        self.read_only = false;
        self.must_leave = false;
        self.has_new_voter |= matches!(access, Access::Vote);
        self.had_writer |= matches!(access, Access::Write);
        *self.count(access) += 1;
        true
    }

    pub(crate) const fn count(&mut self, access: Access) -> &mut usize {
        match access {
            Access::Read => &mut self.readers,
            Access::Write => &mut self.writers,
            Access::Vote => &mut self.voters,
        }
    }

    /// Whether the member may vote, if that changed. Initially it may not.
    pub(crate) fn next_vote(&mut self) -> Option<bool> {
        let can_vote = self.votes();
        self.has_new_voter = false;
        (std::mem::replace(&mut self.can_vote, can_vote) != can_vote).then_some(can_vote)
    }

    /// The member's options, if they changed.
    pub(crate) fn next_options(&mut self) -> Option<MemberOptions> {
        let mut options = self.options;
        // A retiring voter writes until it has left or has its vote back.
        let retiring = self.demotions > 0 || options.writes_without_vote && !self.can_vote;
        options.writes_without_vote =
            !self.read_only && (self.had_writer || self.voters > 0 && retiring);
        (std::mem::replace(&mut self.options, options) != options).then_some(options)
    }

    /// Returns true if the core may keep the replica without handles.
    pub(crate) const fn may_stay(&self, is_durable: bool) -> bool {
        !(is_durable || self.retired || self.must_leave || self.gives_way)
    }

    /// Returns each step towards leaving once.
    pub(crate) fn next_leave(
        &mut self,
        is_durable: bool,
        has_queued_writes: impl FnOnce() -> bool,
    ) -> Option<Unused> {
        let unused = self.all() == 0 && self.retirements == 0 && self.deletions == 0;
        let may_stay = self.may_stay(is_durable);
        let is_due = self.retired || unused && !has_queued_writes();
        if is_due { self.usage.next_unused(may_stay) } else { None }
    }

    const fn votes(&self) -> bool {
        if self.demotions > 0 || self.retired {
            false
        } else if self.is_kept {
            !self.read_only
        } else if self.all() == 0 {
            // A member without handles leaves in the role that it had.
            self.can_vote || self.has_new_voter && !self.read_only
        } else {
            (self.voters > 0 || self.deletions > 0 && self.can_vote) && !self.read_only
        }
    }

    pub(super) const fn all(&self) -> usize {
        self.readers + self.writers + self.voters
    }
}
