//! Tells Raft which connected members get the log, and what it needs to know to choose the voters.
//!
//! A member that runs an older version gets no log that it cannot read (COL-12, QUE-21).

use alloc::vec::Vec;

use super::memory_rooms;
use crate::{
    discovery::Abilities,
    groups::{OperatorError, context::Cx, dirty_flags::Changes, member::LocalMember},
    ids::{GroupId, PeerId},
    raft::{self, Intake, Placement, Profile, Seat},
    support::{sorted::SortedMap, title::Title},
};

/// The abilities that a log can require, and the features that require them.
const FEATURES: [(Abilities, &str); 6] = [
    (Abilities::LIFECYCLE, "entry versions"),
    (Abilities::DELETION, "deleting collections"),
    (Abilities::QUEUES, "queues and logs in a store"),
    (Abilities::ID_FLOOR, "the offsets and job ids of recreated collections"),
    (Abilities::SESSIONS, "the job rules of `enable_sessions`"),
    (Abilities::DELETED_LOCKS, "the leases on deleted locks"),
];

/// What this member knows about the eligibility of the others.
#[derive(Debug, Default)]
pub(super) struct Eligibility {
    /// The abilities that each voter last advertised. Its record goes when it stops.
    last_known: SortedMap<PeerId, Abilities>,
}

impl Eligibility {
    /// Tells Raft about changes in the set of connected members.
    pub(super) fn link_members(member: &mut LocalMember, cx: &mut Cx<'_>) {
        let met = member.cluster.replica_mut().and_then(|replica| replica.meet(&member.bonds));
        if let Some(met) = met {
            member.raft(met, cx);
        }
        Self::place_members(member, cx);
        let required = member.required;
        let admits = |peer: &PeerId| !cx.lacks(peer, required);
        let members =
            member.cluster.replica_mut().map(|replica| replica.link(&member.bonds, admits));
        for event in members.into_iter().flatten() {
            member.raft(event, cx);
        }
    }

    /// RAFT-40: tells Raft the properties by which it ranks the members, if they have changed.
    pub(super) fn place_members(member: &mut LocalMember, cx: &mut Cx<'_>) {
        let Some(raft) = member.cluster.raft() else { return };
        let group = member.config.id;
        let writers = member.bonds.peers().filter(|(_, it)| it.can_vote || it.holds);
        let others = writers.map(|(peer, announced)| {
            let profile = Profile {
                is_diskless: !announced.is_durable(),
                is_leaving: announced.details.is_leaving,
                is_usable: member.bonds.is_usable(&peer),
                is_weaker: member.options.autopilot
                    && (announced.details.reluctance > member.reluctance()
                        || memory_rooms::is_smaller(member, &peer)),
                intake: memory_rooms::intake_of(member, &peer, announced.holds),
                domain: announced.details.domain,
                preference: preference(&group, &peer),
            };
            (Seat { peer, id: announced.seat }, profile)
        });
        let own = Profile {
            is_diskless: !member.config.durable,
            is_leaving: member.seeks_replacement(),
            is_usable: true,
            is_weaker: false,
            intake: member.faults.halt().map_or(Intake::Open, |_| Intake::Halted),
            domain: member.failure_domain(),
            preference: preference(&group, &cx.me),
        };
        let placement = Placement {
            autopilot: member.options.autopilot,
            members: others.chain([(raft.seat(), own)]).collect(),
            dead: member.cluster.roster().dead().collect(),
        };
        if *raft.placement() != placement {
            member.raft(raft::Input::Placement(placement), cx);
        }
    }

    /// MEM-23: checks the learners that have a memory limit again, because that depends on this leader too.
    pub(super) fn review_learners(member: &mut LocalMember, cx: &mut Cx<'_>) {
        let bonds = &member.bonds;
        if member.cluster.leads()
            && bonds.peers().any(|(peer, it)| !it.holds && bonds.memory(&peer).is_some())
        {
            Self::place_members(member, cx);
        }
    }

    pub(super) fn note_abilities(&mut self, member: &LocalMember, cx: &Cx<'_>) {
        let Some(raft) = member.cluster.raft() else { return };
        let earlier = core::mem::take(&mut self.last_known);
        for seat in raft.membership().seats() {
            let advertised = cx.env.catalog.get(&seat.peer).map(|entry| entry.abilities());
            if let Some(abilities) = advertised.or_else(|| earlier.get(&seat.peer).copied()) {
                self.last_known.insert(seat.peer, abilities);
            }
        }
    }

    /// Checks that no connected member lacks the abilities, and that no voter did when it was last seen.
    pub(super) fn check_last_known(
        &self,
        member: &LocalMember,
        abilities: Abilities,
        cx: &Cx<'_>,
    ) -> Result<(), OperatorError> {
        let connected = member.bonds.peers().map(|(peer, _)| peer);
        let lacking = connected.filter(|peer| cx.lacks(peer, abilities));
        let voters = self.last_known.iter().filter(|(_, known)| !known.has(abilities));
        let away = voters.map(|(peer, _)| *peer).filter(|peer| !cx.has_ability(peer, abilities));
        lacking.chain(away).next().map_or(Ok(()), |peer| Err(OperatorError::Outdated(peer)))
    }

    /// Replicates only to members that have all these abilities.
    pub(super) fn require(member: &mut LocalMember, abilities: Abilities, cx: &Cx<'_>) {
        member.required = abilities;
        member.changes |= Changes::BONDS;
        for (peer, _) in member.bonds.peers() {
            Self::warn_if_outdated(member, &peer, cx);
        }
    }

    pub(super) fn require_upgraded(member: &mut LocalMember, required: bool, cx: &Cx<'_>) {
        let others = member.required.without(Abilities::LIFECYCLE);
        Self::require(member, if required { others.and(Abilities::LIFECYCLE) } else { others }, cx);
    }

    pub(super) fn warn_if_outdated(member: &LocalMember, peer: &PeerId, cx: &Cx<'_>) {
        let is_missing = |ability| member.required.has(ability) && cx.lacks(peer, ability);
        if let Some((_, feature)) = FEATURES.iter().find(|(ability, _)| is_missing(*ability)) {
            tracing::warn!(
                %peer,
                group = %Title(member.config.id),
                "not replicating to this peer until it is upgraded: it does not support {feature}"
            );
        }
    }

    /// Checks that every voter and every connected member is known to have the abilities.
    pub(super) fn check(
        member: &LocalMember,
        abilities: Abilities,
        cx: &Cx<'_>,
    ) -> Result<(), OperatorError> {
        let connected = || member.bonds.peers().map(|(peer, _)| peer);
        if let Some(peer) = connected().find(|peer| cx.lacks(peer, abilities)) {
            return Err(OperatorError::Outdated(peer));
        }
        if cx.env.catalog.local().is_some_and(|ours| !ours.abilities().has(abilities)) {
            return Err(OperatorError::Outdated(cx.me));
        }
        // A voter that is down may have been upgraded since its last record.
        let mut others = connected().chain(Self::other_voters(member, cx)?);
        let unknown = others.find(|peer| !cx.has_ability(peer, abilities));
        unknown.map_or(Ok(()), |peer| Err(OperatorError::VersionUnknown(peer)))
    }

    /// COL-11: checks that no member runs release 0.1.1 or older, and every voter is connected.
    pub(super) fn check_upgraded(member: &LocalMember, cx: &Cx<'_>) -> Result<(), OperatorError> {
        Self::check(member, Abilities::LIFECYCLE, cx)?;
        let mut voters = Self::other_voters(member, cx)?.into_iter();
        let unreachable = voters.find(|peer| member.bonds.get(peer).is_none());
        unreachable.map_or(Ok(()), |peer| Err(OperatorError::VersionUnknown(peer)))
    }

    fn other_voters(member: &LocalMember, cx: &Cx<'_>) -> Result<Vec<PeerId>, OperatorError> {
        let voters = member.cluster.raft().ok_or(OperatorError::NoQuorum)?.membership().seats();
        Ok(voters.iter().map(|seat| seat.peer).filter(|peer| *peer != cx.me).collect())
    }
}

/// Orders the peers differently in each group. Both ids are uniformly distributed, so one
/// multiplication mixes them well enough.
fn preference(group: &GroupId, peer: &PeerId) -> u64 {
    let prefix = |id: &[u8; 32]| u64::from_le_bytes(core::array::from_fn(|at| id[at]));
    (prefix(group.as_bytes()) | 1).wrapping_mul(prefix(peer.as_bytes()))
}
