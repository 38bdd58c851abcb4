//! GRP-99: finds the cause behind a member's missing peers, so that its status does not advise
//! `recover` while those peers are running.

use super::{Blocked, context::Cx, status::View};
use crate::{ids::PeerId, support::refusals::Refusal};

impl View<'_> {
    /// Returns the cause of `blocked` if one is known, and otherwise `blocked` itself.
    pub(super) fn root_cause(&self, blocked: Blocked, cx: &Cx<'_>) -> Blocked {
        let has_voters = self.cluster.raft().is_some_and(|raft| raft.holds());
        let refused = match &blocked {
            Blocked::AwaitingSeeds(_) | Blocked::AwaitingNetwork => {
                Refusal::of_network(cx.env.paths)
            }
            Blocked::AwaitingMembers(peers) | Blocked::Copied { missing: peers } => {
                self.first_refused(peers.iter().copied(), cx)
            }
            // A holder that this member refuses is awaited only for a while.
            Blocked::AwaitingStores { peers, timeout: None, .. } => {
                self.first_refused(peers.iter().copied(), cx)
            }
            Blocked::NoQuorum { .. } | Blocked::NoLeader | Blocked::HistoryAway { .. } => {
                self.refused_voter(cx).or_else(|| {
                    let elects = blocked == Blocked::NoLeader && self.has_voting_peer();
                    if has_voters || elects { None } else { self.any_refused(cx) }
                })
            }
            Blocked::Founders => self.any_refused(cx),
            // A voter that is alone is about to bootstrap.
            Blocked::Alone if !self.config.can_vote => self.any_refused(cx),
            _ => None,
        };
        match (refused, blocked) {
            (Some((peer, refusal)), _) => Blocked::Refused { peer, refusal },
            (None, Blocked::NoLeader) if self.has_only_non_voters() => Blocked::Alone,
            (None, Blocked::UnstatedFounders) if self.config.is_name_taken(cx.env.catalog) => {
                Blocked::NameTaken
            }
            // The stores that are awaited have the other types, so `recover` is the wrong advice.
            (None, Blocked::AwaitingStores { departed, .. })
                if departed.is_empty() && self.config.is_name_taken(cx.env.catalog) =>
            {
                Blocked::NameTaken
            }
            (None, blocked) => blocked,
        }
    }

    /// Returns a refused voter, if the connected voters are no majority.
    fn refused_voter(&self, cx: &Cx<'_>) -> Option<(PeerId, Refusal)> {
        let (membership, replicas) =
            (self.cluster.raft()?.membership(), self.cluster.replica_ids(self.bonds));
        if membership.has_majority(|it| replicas.is_linked(it), |it| replicas.is_superseded(it)) {
            return None;
        }
        let voters = membership.sets().flat_map(|set| set.iter());
        self.first_refused(voters.filter(|it| !replicas.is_linked(it)).map(|it| it.peer), cx)
    }

    /// Returns the refusal of any peer that has the group, or else of the whole network.
    fn any_refused(&self, cx: &Cx<'_>) -> Option<(PeerId, Refusal)> {
        let [first, last] = [0, u8::MAX].map(|it| (self.config.id, PeerId::from_bytes([it; 32])));
        let by_group = cx.shared.refusals.range(first..=last).map(|((_, peer), _)| *peer);
        let peers = by_group.chain(cx.env.paths.refused.by_peer.keys().copied());
        self.first_refused(peers.filter(|peer| self.has_group(peer, cx)), cx)
            .or_else(|| Refusal::of_network(cx.env.paths))
    }

    fn first_refused(
        &self,
        mut peers: impl Iterator<Item = PeerId>,
        cx: &Cx<'_>,
    ) -> Option<(PeerId, Refusal)> {
        peers.find_map(|peer| {
            // A group remembers refusals for longer than their peers have it.
            let as_member = cx.shared.refusals.get(&(self.config.id, peer));
            let as_member =
                as_member.filter(|it| it.remedy().is_some() && self.has_group(&peer, cx));
            Some((peer, Refusal::of_peer(cx.env.paths, &peer).or(as_member)?))
        })
    }

    fn has_group(&self, peer: &PeerId, cx: &Cx<'_>) -> bool {
        cx.env.catalog.get(peer).is_some_and(|entry| self.bonds.is_listed_by(entry))
    }

    fn has_voting_peer(&self) -> bool {
        self.bonds.peers().any(|(_, announced)| announced.can_vote || announced.holds)
    }

    /// True if no known member could ever elect a leader.
    fn has_only_non_voters(&self) -> bool {
        !self.config.can_vote && self.cluster.raft().is_none() && !self.has_voting_peer()
    }
}
