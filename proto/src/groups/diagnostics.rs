//! Diagnostics that explain why a peer is or is not connected in a group.

use alloc::{format, vec::Vec};

use super::{Env, GroupsCore};
use crate::{
    discovery::Abilities,
    ids::{ChannelId, GroupId, PeerId},
    inspect,
    links::DownReason,
    support::refusals::By,
    time::Instant,
    why::{Findings, Question, Reason, Topic, What},
};

impl GroupsCore {
    /// Records the code with which a member closed a bond's channel, since it may be a refusal.
    pub(super) fn bond_refused(&mut self, channel: ChannelId, reason: DownReason, now: Instant) {
        let bond = self.shared.channels.owner(channel);
        if let (Some((group, peer)), DownReason::Closed(code)) = (bond, reason) {
            self.shared.refused(group, peer, By::Them, code, now);
        }
    }

    /// Returns the connection state of each relevant peer, for each group in `question`.
    pub(crate) fn why(
        &self,
        env: Env<'_>,
        question: &Question,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Vec<Topic> {
        question.groups.iter().map(|group| self.why_group(env, group, question, link)).collect()
    }

    /// Fills in how many entries of the log each member lacks, if this node leads the group.
    pub(crate) fn inspect(&self, topic: &mut inspect::Topic) {
        let Some(raft) = self.groups.get(&topic.id).and_then(|group| group.member.cluster.raft())
        else {
            return;
        };
        if let Some((member, group)) = topic.membership.as_mut().zip(self.groups.get(&topic.id)) {
            let others = group.member.bonds.peers().filter(|(_, announced)| announced.established);
            member.warn_of_other_cluster(others.filter_map(|(peer, it)| Some((peer, it.lineage?))));
        }
        for lag in raft.lags().filter(|lag| lag.linked) {
            if let Some(member) = topic.partners.iter_mut().find(|it| it.peer == lag.replica.peer) {
                member.lag = raft.log().last().index.0.saturating_sub(lag.received.0);
            }
        }
    }

    fn why_group(
        &self,
        env: Env<'_>,
        id: &GroupId,
        question: &Question,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Topic {
        let mut findings = Findings::default();
        let bonds = self.groups.get(id).map(|group| &group.member.bonds);
        let mut refuser = None;
        for entry in env.catalog.peers() {
            let peer = entry.id();
            let bonded = bonds.is_some_and(|bonds| bonds.get(&peer).is_some());
            let listed =
                entry.is_in(id) || entry.groups().iter().any(|group| self.resolve_id(group) == *id);
            let reason = if bonded {
                Reason::Connected
            } else if listed {
                if entry.abilities().has(Abilities::REFUSED_LOG) {
                    refuser = Some(peer);
                }
                match self.shared.refusals.get(&(*id, peer)) {
                    Some(refusal) => Reason::Refused(refusal),
                    None if env.paths.get(&peer).is_none() => link(&peer),
                    None => Reason::Connecting,
                }
            } else if entry.has_group_of(&question.key) {
                Reason::OtherMachine
            } else {
                continue;
            };
            findings.push(peer, reason);
        }
        let recovers_at = self.groups.get(id).and_then(|group| group.member.cluster.recovers_at());
        let problem = recovers_at.map(|at| {
            let seconds = at.since(env.now.mono).as_secs() + 1;
            format!(
                "the group holds only leases or a cache, so it resumes by itself in about \
                 {seconds} s; `mosaik recover` only shortens that wait"
            )
        });
        let refusal = refuser.map(|peer| {
            format!(
                "member {peer} has refused to open a log, because its `Command` type has changed. \
                 Its data is intact, so deploy the previous program there, and do not run `mosaik recover`"
            )
        });
        Topic { problem: refusal.or(problem), ..findings.of(What::Joined(*id)) }
    }
}
