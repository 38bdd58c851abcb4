//! Finds the data that a deletion would not reach, because other nodes have the group closed (GRP-132).

use alloc::{collections::BTreeSet, string::ToString as _, vec::Vec};

use crate::{
    Short,
    groups::{DeletionClaim, OperatorError, cluster::Replica, context::Cx, member::LocalMember},
    ids::PeerId,
    limits,
    raft::Beginning,
    time::Instant,
};

/// The time for which other nodes have kept a request from proceeding.
#[derive(Debug, Default)]
pub(super) struct Patience {
    since: Option<Instant>,
}

impl Patience {
    /// Returns the refusal once `closed` has had a value for [`limits::DELETION_GRACE`]. Programs
    /// often open a group on all nodes at about the same time.
    pub(super) fn refusal(
        &mut self,
        member: &LocalMember,
        closed: Option<Vec<PeerId>>,
        now: Instant,
    ) -> Option<OperatorError> {
        // A member that is catching up only looks empty.
        let has_leader = member.cluster.leader().is_some();
        let is_joining =
            has_leader && member.cluster.replica().is_some_and(Replica::is_catching_up);
        let Some(peers) = closed.filter(|_| !is_joining) else {
            self.since = None;
            return None;
        };
        let is_over = now.since(*self.since.get_or_insert(now)) >= limits::DELETION_GRACE;
        is_over
            .then(|| OperatorError::NotOpen { group: Short(member.config.id).to_string(), peers })
    }
}

/// Returns the nodes that have to open the group before this member reaches its data, if any.
pub(super) fn closed_on(member: &LocalMember, cx: &mut Cx<'_>) -> Option<Vec<PeerId>> {
    let replica = member.cluster.replica();
    let is_voter = |peer: &PeerId| replica.is_some_and(|replica| replica.lists(peer));
    let mut peers = BTreeSet::new();
    if member.cluster.leader().is_some() {
        // Deleting such a lineage would succeed while the group's data is in another.
        let beginning = member.lineage().map(|lineage| lineage.origin().beginning);
        if member.cluster.is_blank() || beginning == Some(Beginning::DespiteStore) {
            peers = member.bonds.peers_with_stores(cx);
            peers.retain(|peer| !is_voter(peer) && !member.bonds.stored.is_overridden());
        }
        peers.extend(closed_quorum(member, cx));
    } else if !member.cluster.is_loading() {
        peers = member.bonds.peers_with_stores(cx);
        peers.retain(|peer| {
            is_closed_on(member, peer, cx) && (is_voter(peer) || !member.cluster.holds())
        });
    }
    (!peers.is_empty()).then(|| peers.into_iter().collect())
}

/// Returns the voters that have the group closed, if the others are no quorum. A leader is still known
/// for a while then, and an entry that it appends would take effect when they open the group.
fn closed_quorum(member: &LocalMember, cx: &mut Cx<'_>) -> BTreeSet<PeerId> {
    let Some(raft) = member.cluster.raft() else { return BTreeSet::new() };
    let voters: BTreeSet<_> = raft.membership().replicas().iter().map(|id| id.peer).collect();
    let mut closed = member.bonds.peers_with_stores(cx);
    closed.retain(|peer| voters.contains(peer) && is_closed_on(member, peer, cx));
    // Only the leader needs a bond with each voter that responds.
    let is_lost = |peer: &PeerId| {
        member.cluster.leads() && *peer != cx.me && member.bonds.get(peer).is_none()
    };
    let absent = voters.iter().filter(|peer| closed.contains(peer) || is_lost(peer)).count();
    if 2 * absent >= voters.len() { closed } else { BTreeSet::new() }
}

/// Returns true if the group was deleted before, and enough nodes to found it are known to be without
/// its data. They need not open it for a second deletion.
pub(super) fn is_gone(member: &LocalMember, cx: &mut Cx<'_>) -> bool {
    let mut writers = empty_writers(member, cx);
    // A member with a bond may be about to bring data, unless it follows this one.
    writers
        .retain(|peer| member.bonds.get(peer).is_none_or(|theirs| theirs.follows == Some(cx.me)));
    member.bonds.index_floor(cx).is_some()
        && member.config.founders.are_among(writers.iter().copied())
}

/// Returns the writers that have the group open, and the connected voters of a deleted generation
/// that have not.
fn empty_writers(member: &LocalMember, cx: &mut Cx<'_>) -> BTreeSet<PeerId> {
    let tag = DeletionClaim::tag_of(&member.bonds.key());
    let mut writers: BTreeSet<_> = cx.shared.tombstones.floors.former_voters(tag).collect();
    writers.retain(|peer| {
        cx.shared.links.contains_key(peer)
            && is_closed_on(member, peer, cx)
            && member.bonds.admission.would_admit(peer, cx)
    });
    writers
        .extend(member.bonds.peers().filter(|(_, theirs)| theirs.can_vote).map(|(peer, _)| peer));
    writers.insert(cx.me);
    writers
}

fn is_closed_on(member: &LocalMember, peer: &PeerId, cx: &Cx<'_>) -> bool {
    cx.env.catalog.get(peer).is_some_and(|entry| !member.bonds.is_listed_by(entry))
}
