//! Members that restart from an older copy of their storage (GRP-18, GRP-93).
//!
//! Raft assumes that a member never forgets a vote or an acknowledged entry. A directory that was
//! restored from a file backup or a disk image breaks that under the same replica id: the member can
//! vote twice in a term, or help to elect a leader that lacks committed entries.
//!
//! | who notices | by what | response |
//! |---|---|---|
//! | the copy itself | its driver finds that the files were copied | `limit_votes` |
//! | any member | a boot number that was used before | `on_older_boot` |
//! | the leader | a follower lacks entries that it has acknowledged | `on_faulty` |
//! | a follower | the leader contradicts committed entries | `on_faulty` |
//!
//! The cure is that the copy sets its storage aside, and joins again with a new replica id
//! (`on_rollback_warning`). That could give up the last copy of some writes, so only a voter orders it,
//! and only if it has the entries that the copy knows to be committed. In doubt, both members keep
//! their data, and the one that has noticed lists the other in `stale_copies`, which keeps Raft from
//! exchanging messages with it.

use super::LocalMember;
use crate::{
    groups::{
        Notice, Output,
        bonds::frames::{Frame, Told},
        cluster::{BootCheck, StaleCopy},
        context::Cx,
        dirty_flags::Changes,
        lifecycle::Discard,
    },
    ids::PeerId,
    raft::{self, Fault},
    wire::CloseCode,
};

impl LocalMember {
    /// GRP-93: tells Raft which candidates a copy may vote for, and lifts that limit once the copy
    /// has caught up.
    pub(in crate::groups) fn limit_votes(&mut self, cx: &mut Cx<'_>) {
        if !self.cluster.is_copy() {
            return;
        }
        if self.cluster.confirm_copy() {
            self.store_copy_mark(cx);
            self.changes |= Changes::STATUS;
        }
        self.raft(raft::Input::VoteFloor(self.cluster.vote_floor(&self.bonds)), cx);
    }

    /// Stores whether this member is a copy, because the driver detects that only once.
    pub(super) fn store_copy_mark(&mut self, cx: &mut Cx<'_>) {
        self.output(self.cluster.copy_mark().encode(), cx);
        // A mark is durable only with the next write, and a copy that may not vote makes none.
        self.sync_store(cx);
    }

    /// Handles a member that announces a boot number which was used before.
    ///
    /// That shows two copies of one storage, but not which of them matters. Someone may have started
    /// a clone of the directory for a trial, and this peer may be the original, with the latest writes.
    /// So the number alone is not reason enough to have it give up its storage.
    fn on_older_boot(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some((replica, announced)) = self.cluster.replica().zip(self.bonds.get(&peer)) else {
            return;
        };
        let is_fellow = announced.lineage == Some(replica.lineage());
        // A voter whose cluster has lost a split brain announces no commands, although it has some.
        let has_commands = announced.commands > 0 || announced.details.is_stopped;
        if !is_fellow && has_commands {
            // Another cluster has no votes in this one, and its log cannot be compared with ours. The
            // rules for forks and split brains decide which of the two continues.
            return self.set_stale(peer, None);
        }
        // The peer's leader, if that is a third member.
        let leader = announced.follows.filter(|leader| *leader != cx.me);
        if leader.is_some() && leader == self.cluster.leader() {
            // Our own leader replicates to the peer, so it makes the two logs match, and notices if
            // acknowledged entries are missing. So this member need not judge, and accepts the number.
            self.cluster.boots.accept(announced.replica_id(peer), announced.life);
            return self.set_stale(peer, None);
        }
        let log = replica.raft().log();
        let committed = announced.details.committed;
        // True if the peer knows of no committed entry that this log lacks. A peer of another cluster
        // has no commands, and entries before the log's base count as part of the snapshot.
        let has_its_entries = !is_fellow
            || committed.index < log.base().index
            || log.term_at(committed.index) == Some(committed.term);
        if is_fellow && announced.leads {
            // A leader would ignore the warning, so it is this member that has to give way or keep apart.
            // Every review of the stale copies comes here again, but one notice is enough.
            if !replica.stale_copies.contains_key(&peer) {
                self.notice(Notice::RolledBack(peer), cx);
            }
            self.on_stale_leader(peer, StaleCopy::BootNumber, cx);
        } else if self.cluster.holds() && leader.is_none() && has_its_entries {
            // The peer loses nothing that it knows to be committed, and it will obey: this member is a
            // voter, and the peer has no other leader.
            self.reject_copy(peer, cx);
        } else {
            // Either the peer would not obey, or it may have writes that this member lacks. A voter
            // must still not count its votes or acknowledgements. Other members go on as before.
            self.set_stale(peer, self.cluster.holds().then_some(StaleCopy::BootNumber));
        }
    }

    /// Handles a leader that runs from an older copy, so that the cluster has gone back in time.
    ///
    /// Following it would overwrite committed entries. An empty replica has none, and a reader's copy
    /// only mirrors the voters, so both start again and follow. Any other replica may be the last to
    /// have those writes: it keeps them, and reports `OtherCluster` for an operator to decide.
    fn on_stale_leader(&mut self, peer: PeerId, evidence: StaleCopy, cx: &mut Cx<'_>) {
        let own = self.state(cx.me);
        if own.is_reader_copy || own.commands == 0 {
            // The remembered numbers would make the new replica refuse the same leader again.
            self.cluster.forget_boots();
            let reason = if own.is_reader_copy { Discard::ReaderCopy } else { Discard::Empty };
            self.discard_replica(reason, cx);
        } else {
            self.set_stale(peer, Some(evidence));
        }
    }

    /// Stops the exchange of Raft messages with a member, or resumes it if there is no evidence.
    fn set_stale(&mut self, peer: PeerId, evidence: Option<StaleCopy>) {
        let Some(replica) = self.cluster.replica_mut() else { return };
        let before = match evidence {
            Some(evidence) => replica.stale_copies.insert(peer, evidence),
            None => replica.stale_copies.remove(&peer),
        };
        self.changes |= Changes::BONDS.when(before != evidence);
    }

    /// Checks the older copies again, because their leaders or this member's may have changed.
    pub(super) fn review_stale_copies(&mut self, cx: &mut Cx<'_>) {
        let stale = self.cluster.replica().map(|replica| replica.stale_copies.clone());
        for (peer, evidence) in stale.unwrap_or_default() {
            match (self.bonds.get(&peer), evidence) {
                // Its messages are dropped, so this cannot be checked again. It holds while it leads.
                (Some(it), StaleCopy::Contradiction)
                    if it.leads && it.lineage == self.lineage() => {}
                (Some(it), StaleCopy::BootNumber)
                    if self.cluster.on_announcement(peer, it) == BootCheck::RolledBack =>
                {
                    self.on_older_boot(peer, cx);
                }
                // The member has gone, no longer leads this cluster, or has a valid boot number now.
                _ => self.set_stale(peer, None),
            }
        }
    }

    /// Sets this member's storage aside if a voter reports that it is an older copy.
    ///
    /// A member that has a leader believes no other. It is part of a working cluster, and the sender
    /// may merely have met a clone of it.
    pub(in crate::groups) fn on_rollback_warning(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        if self.has_store_to_lose()
            && self.bonds.get(&peer).is_some_and(|announced| announced.holds)
            && self.cluster.leader().is_none_or(|leader| leader == peer)
        {
            self.notice(Notice::RolledBack(cx.me), cx);
            self.lose_store(cx);
        }
    }

    /// Handles a member whose messages contradict this log.
    pub(super) fn on_faulty(&mut self, peer: PeerId, fault: Fault, cx: &mut Cx<'_>) {
        if fault == Fault::LostStore {
            // A copy of a running member has a valid boot number, but lacks acknowledged entries. Only
            // the leader finds this fault, and it has all committed entries to refill the member with.
            return self.reject_copy(peer, cx);
        }
        self.notice(Notice::Faulty(peer), cx);
        if fault == Fault::ContradictsCommit {
            self.on_stale_leader(peer, StaleCopy::Contradiction, cx);
        } else {
            self.bonds.refuse(&peer, CloseCode::PROTOCOL_VIOLATION, cx);
        }
    }

    /// Tells a member to set its storage aside, and ends the bond.
    fn reject_copy(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.notice(Notice::RolledBack(peer), cx);
        self.bonds.send(&peer, &Frame::Told(Told::RolledBack), cx);
        // Close gracefully, so that the peer reads the frame first.
        self.bonds.refuse(&peer, CloseCode::GRACEFUL_SHUTDOWN, cx);
        self.changes |= Changes::BONDS;
    }

    /// Handles a new announcement from a member.
    pub(in crate::groups) fn on_announcement(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.changes |= Changes::BONDS;
        self.cluster.conflicts.forget(&peer);
        let Some(announced) = self.bonds.get(&peer) else { return };
        let (replica, boot) = (announced.replica_id(peer), announced.life.boot);
        match self.cluster.on_announcement(peer, announced) {
            // Stored, so that a rollback is noticed after this member has restarted too. A member
            // without a disk announces zero, and gets a new replica id with each start.
            BootCheck::Later if self.config.durable && boot > 0 => {
                self.output(Output::RememberBoot { replica, boot }, cx);
            }
            BootCheck::Known | BootCheck::Later => {}
            BootCheck::RolledBack => self.on_older_boot(peer, cx),
        }
    }
}
