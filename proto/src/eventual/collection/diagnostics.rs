//! The status of a collection, and why each peer is or is not connected.

use super::{Collection, Phase};
use crate::{
    eventual::{
        channel::Channel,
        events::{Env, Neighbour, Status},
        frames::Flags,
        store::Store,
        vector::Vector,
    },
    ids::{GroupId, PeerId},
    inspect::{self, Cause, Obstacle, Partner},
    limits,
    support::refusals::{By, Refusal},
    why::{Findings, Reason, Topic, What},
    wire::CloseCode,
};

impl Collection {
    /// Returns the state of replication and storage.
    #[must_use]
    pub fn status(&self) -> Status {
        let seen = self.content().seen();
        let neighbour = |it: &Channel| Neighbour {
            peer: it.peer,
            has: it.has.clone(),
            durable: it.says(Flags::DURABLE),
            persisted: it.persisted.clone(),
        };
        let fenced = if let Phase::Fenced(why) = &self.phase { Some(why.clone()) } else { None };
        Status {
            loaded: self.phase != Phase::Loading,
            joined: self.join.is_joined(),
            catch_up: self.replica.staged.as_ref().map(|staged| staged.progress(seen)),
            synced: self.join.is_joined()
                && !self.behind.is_behind()
                && self.neighbours().all(|it| it.missing(seen).is_none() && it.transfer.is_none()),
            neighbours: self.neighbours().map(neighbour).collect(),
            members: self.members.len(),
            unsynced_bytes: self.replica.store.as_ref().map_or(0, Store::unsynced) as u64,
            problem: fenced.clone().or_else(|| Some(self.problem.as_ref()?.1.clone())),
            fenced,
            full_members: self.full_members(),
            behind_for_memory: self.behind_for_memory(),
            counters: self.counters,
        }
    }

    /// Returns the connection state of each relevant peer.
    pub(crate) fn why(&self, env: Env<'_>, id: GroupId, link: &dyn Fn(&PeerId) -> Reason) -> Topic {
        let (mut findings, key) = (Findings::default(), self.config.key.trace());
        for entry in env.catalog.peers() {
            let peer = entry.id();
            let reason = match self.members.get(&peer).map(|member| member.refusal) {
                _ if self.channels.get(&peer).is_some_and(|it| it.is_ready()) => Reason::Connected,
                Some(Some(refusal)) => Reason::Refused(refusal),
                Some(None) if !self.members.is_chosen(&peer) => Reason::Indirect,
                Some(None) if env.paths.get(&peer).is_none() => link(&peer),
                _ if entry.is_in(&id) && matches!(self.phase, Phase::Fenced(_)) => {
                    let (by, code) = (By::Us, CloseCode::GROUP_OTHER_TYPE);
                    Reason::Refused(Refusal { by, code })
                }
                _ if entry.is_in(&id) => Reason::Connecting,
                _ if entry.has_group_of(&key) => Reason::OtherMachine,
                _ => continue,
            };
            findings.push(peer, reason);
        }
        Topic { problem: self.status().problem, ..findings.of(What::Replicates(id)) }
    }

    /// Adds the counters, the neighbours and the current problem to a status report.
    pub(crate) fn inspect(&self, topic: &mut inspect::Topic) {
        let seen = self.content().seen();
        topic.count = seen.ahead_of(&Vector::default());
        topic.bytes = self.content().bytes();
        let staged = self.replica.staged.as_ref();
        let received = staged.map_or(seen, |staged| staged.seen());
        topic.backlog = self.neighbours().map(|it| it.has.ahead_of(received)).max().unwrap_or(0);
        if let Some(membership) = &mut topic.membership {
            membership.catch_up =
                staged.map(|it| it.progress(seen)).map(|it| (it.received, it.total));
        }
        let partner =
            |it: &Channel| Partner { lag: seen.ahead_of(&it.has), ..Partner::new(it.peer) };
        topic.partners = self.neighbours().take(limits::FINDINGS).map(partner).collect();
        // A refused member is already listed with its refusal.
        let problem = self.problem.iter().filter(|(peer, _)| self.channels.contains_key(peer));
        topic
            .obstacles
            .extend(problem.map(|(peer, text)| Obstacle::new(*peer, Cause::Other, text)));
    }
}
