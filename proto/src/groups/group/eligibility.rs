//! Tells Raft which connected members get the log, and what it needs to know to choose the voters.
//!
//! A store skips a command that it cannot decode, so a new kind of command needs an ability: its
//! sender checks the members first, and a member without it gets no log that has one (QUE-21).

use super::memory_rooms;
use crate::{
    discovery::Abilities,
    groups::{OperatorError, context::Cx, dirty_flags::Changes, member::LocalMember},
    ids::{GroupId, PeerId},
    raft::{self, Intake, Placement, Profile},
    support::title::Title,
};

/// Tells Raft about changes in the set of connected members.
pub(super) fn link_members(member: &mut LocalMember, cx: &mut Cx<'_>) {
    let met = member.cluster.replica_mut().and_then(|replica| replica.meet(&member.bonds));
    if let Some(met) = met {
        member.raft(met, cx);
    }
    place_members(member, cx);
    let required = member.required;
    let admits = |peer: &PeerId| !cx.lacks(peer, required);
    let members = member.cluster.replica_mut().map(|replica| replica.link(&member.bonds, admits));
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
            is_on_host: !member.config.durable && !announced.is_durable() && cx.is_on_host(&peer),
            is_leaving: announced.details.is_leaving,
            is_usable: member.bonds.is_usable(&peer),
            is_weaker: announced.details.reluctance > member.reluctance()
                || memory_rooms::is_smaller(member, &peer),
            intake: memory_rooms::intake_of(member, &peer, announced.holds),
            domain: announced.details.domain,
            preference: preference(&group, &peer),
        };
        (announced.replica_id(peer), profile)
    });
    let own = Profile {
        is_diskless: !member.config.durable,
        is_on_host: !member.config.durable,
        is_leaving: member.seeks_replacement(),
        is_usable: true,
        is_weaker: false,
        intake: member.faults.halt().map_or(Intake::Open, |_| Intake::Halted),
        domain: member.failure_domain(),
        preference: preference(&group, &cx.me),
    };
    let placement = Placement {
        autopilot: member.config.options.autopilot,
        members: others.chain([(raft.id(), own)]).collect(),
        dead: member.cluster.roster.dead().collect(),
    };
    if *raft.placement() != placement {
        member.raft(raft::Input::Placement(placement), cx);
    }
}

/// MEM-23: checks the learners that have a memory limit again, because that depends on this leader too.
pub(super) fn review_learners(member: &mut LocalMember, cx: &mut Cx<'_>) {
    let bonds = &member.bonds;
    if member.cluster.leads()
        && bonds.peers().any(|(peer, it)| !it.holds && bonds.memory(&peer).room.is_some())
    {
        place_members(member, cx);
    }
}

/// Replicates only to members that have all these abilities.
pub(super) fn require(member: &mut LocalMember, abilities: Abilities, cx: &Cx<'_>) {
    member.required = abilities;
    member.changes |= Changes::BONDS;
    for (peer, _) in member.bonds.peers() {
        warn_if_outdated(member, &peer, cx);
    }
}

pub(super) fn warn_if_outdated(member: &LocalMember, peer: &PeerId, cx: &Cx<'_>) {
    if cx.lacks(peer, member.required) {
        tracing::warn!(
            %peer,
            group = %Title(member.config.id),
            required = ?member.required,
            "not replicating to this peer until it is upgraded: it could not apply the log"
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
    let voters = member.cluster.raft().ok_or(OperatorError::NoQuorum)?.membership().replicas();
    let voters = voters.iter().map(|id| id.peer).filter(|peer| *peer != cx.me);
    let mut others = connected().chain(voters);
    let unknown = others.find(|peer| !cx.has_ability(peer, abilities));
    unknown.map_or(Ok(()), |peer| Err(OperatorError::VersionUnknown(peer)))
}

/// Orders the peers differently in each group. Both ids are uniformly distributed, so one
/// multiplication mixes them well enough.
fn preference(group: &GroupId, peer: &PeerId) -> u64 {
    let prefix = |id: &[u8; 32]| u64::from_le_bytes(core::array::from_fn(|at| id[at]));
    (prefix(group.as_bytes()) | 1).wrapping_mul(prefix(peer.as_bytes()))
}
