//! The replicas that could have a vote, and those that are proven dead (GRP-16, GRP-140).
//!
//! A survivor's log may not show to whom the dead have handed their votes. It therefore recovers only
//! when every member of this roster is connected.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::{
    groups::{bonds::Bonds, death::Death},
    ids::PeerId,
    limits,
    raft::{ReplicaId, StorageId},
    support::sorted::SortedMap,
    time::Instant,
};

#[derive(Debug, Default)]
pub(in crate::groups) struct Roster {
    members: SortedMap<PeerId, Entry>,
    /// The latest proofs, oldest first.
    dead: VecDeque<Death>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    replica: StorageId,
    /// True if this or an earlier replica of the peer was durable.
    had_disk: bool,
    absent_since: Option<Instant>,
}

impl Roster {
    pub(in crate::groups) fn proof(&self, replica: &ReplicaId) -> Option<&Death> {
        self.dead.iter().find(|death| death.replica == *replica)
    }

    pub(in crate::groups) fn dead(&self) -> impl Iterator<Item = ReplicaId> {
        self.dead.iter().map(|death| death.replica)
    }

    pub(in crate::groups) fn members(&self) -> impl Iterator<Item = ReplicaId> {
        self.members.iter().map(|(peer, entry)| ReplicaId { peer: *peer, id: entry.replica })
    }

    pub(in crate::groups) fn had_disk(&self, peer: &PeerId) -> bool {
        self.members.get(peer).is_some_and(|entry| entry.had_disk)
    }

    pub(super) fn has_absent(&self) -> bool {
        self.members.values().any(|entry| entry.absent_since.is_some())
    }

    /// Records which members are connected now. The `durable_voters` may have been replaced before
    /// this process has seen them.
    pub(super) fn note(&mut self, bonds: &Bonds, durable_voters: &[ReplicaId], now: Instant) {
        for entry in self.members.values_mut() {
            entry.absent_since.get_or_insert(now);
        }
        for (peer, announced) in bonds.peers() {
            if announced.left {
                if !(announced.is_durable() && announced.holds) {
                    self.members.remove(&peer);
                }
            } else if announced.can_vote || announced.holds || self.members.contains_key(&peer) {
                let replaces_voter = || {
                    durable_voters.iter().any(|it| it.peer == peer && it.id != announced.storage_id)
                };
                let had_disk = announced.is_durable()
                    || self.members.get(&peer).map_or_else(replaces_voter, |entry| entry.had_disk);
                self.members.insert(
                    peer,
                    Entry { replica: announced.storage_id, had_disk, absent_since: None },
                );
            }
        }
        // Those that remain still prevent a recovery.
        while self.members.len() > limits::BONDS + limits::VOTERS {
            let absent =
                self.members.iter().filter_map(|(peer, it)| Some((it.absent_since?, *peer)));
            let Some((_, oldest)) = absent.min() else { break };
            self.members.remove(&oldest);
        }
    }

    /// Forgets the members that have been absent for `timeout`, if `is_obsolete` agrees.
    pub(super) fn forget_absent(
        &mut self,
        timeout: Duration,
        now: Instant,
        is_obsolete: impl Fn(&PeerId) -> bool,
    ) {
        self.members.retain(|peer, entry| {
            entry.absent_since.is_none_or(|since| now.since(since) < timeout || !is_obsolete(peer))
        });
    }

    /// Records a proof. Those about a voter are the last to be displaced.
    pub(super) fn record(
        &mut self,
        death: Death,
        me: PeerId,
        now: Instant,
        is_voter: impl Fn(&ReplicaId) -> bool,
    ) {
        let ReplicaId { peer, id } = death.replica;
        if self.members.get(&peer).is_some_and(|entry| entry.replica == id) {
            self.members.remove(&peer);
        }
        for successor in death.successors.iter().filter(|it| it.peer != me && it.peer != peer) {
            if self.proof(successor).is_none() {
                let entry =
                    Entry { replica: successor.id, had_disk: false, absent_since: Some(now) };
                self.members.entry(successor.peer).or_insert(entry);
            }
        }
        if self.dead.len() >= limits::DEATHS {
            let obsolete = self.dead().position(|replica| !is_voter(&replica));
            self.dead.remove(obsolete.unwrap_or(0));
        }
        self.dead.push_back(death);
    }

    /// Drops the proof about a replica that has shown itself to be alive.
    pub(super) fn retract(&mut self, replica: &ReplicaId) {
        self.dead.retain(|death| death.replica != *replica);
    }
}
