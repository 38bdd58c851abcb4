//! Collects the claims of peers, present or departed, that they have the group on their disk (GRP-91).
//! [`StoreWait`] decides how long each is awaited.

use alloc::{string::ToString as _, vec::Vec};
use core::time::Duration;

use super::{admission::Admission, identity::Identity};
use crate::{
    Short,
    authorization::{Denial, Stage},
    discovery::{
        PeerEntry,
        known_data::{HolderId, KnownStore, StoreTag, padded},
    },
    groups::{
        Blocked, GroupConfig,
        context::Cx,
        lifecycle::{Claim, Stopwatch, StoreWait, Verdict},
    },
    ids::PeerId,
    limits,
    support::sorted::{SortedMap, SortedSet},
    time::UnixMillis,
};

/// The stores that a member without commands knows of.
#[derive(Debug, Default)]
pub(in crate::groups) struct StoredPeers {
    /// A peer's claim outlasts its record, because it may be restarting.
    holders: SortedMap<HolderId, Holder>,
    wait: StoreWait,
    /// True if an operator chose to continue without any store.
    is_overridden: bool,
}

#[derive(Clone, Copy, Debug)]
struct Holder {
    claim: Claim,
    verdict: Verdict,
    /// The id of the holder, while it is in the catalog.
    peer: Option<PeerId>,
    /// The time of the record that made the claim.
    listed: UnixMillis,
    /// Identifies a claim that does not name the group, and so concerns other groups too.
    unnamed: Option<UnixMillis>,
}

/// What [`StoredPeers`] has to know about the rest of the member.
pub(super) struct Member<'a> {
    pub(super) config: &'a GroupConfig,
    pub(super) identity: &'a Identity,
    pub(super) admission: &'a Admission,
    /// The members with a bond, whose announcements say what they have.
    pub(super) bonded: SortedSet<HolderId>,
    /// The number of connected writers, including this member.
    pub(super) writers: usize,
    pub(super) has_leader: bool,
}

impl StoredPeers {
    pub(in crate::groups) fn is_waiting(&self) -> bool {
        !self.is_overridden && self.awaited().next().is_some()
    }

    /// True if the member continues although a store may exist.
    pub(in crate::groups) fn has_given_up(&self) -> bool {
        let is_given_up = |it: &Holder| it.verdict == Verdict::Expired || self.is_overridden;
        self.holders.values().any(|it| it.verdict != Verdict::Void && is_given_up(it))
    }

    pub(in crate::groups) const fn is_overridden(&self) -> bool {
        self.is_overridden
    }

    /// Returns the status of a member that waits.
    pub(in crate::groups) fn status(&self, timeout: Duration) -> Blocked {
        let departed = self.awaited().filter(|(_, it)| it.peer.is_none());
        let is_endless = self.awaited().any(|(_, it)| it.claim == Claim::Exact);
        Blocked::AwaitingStores {
            peers: self.awaited().filter_map(|(_, it)| it.peer).collect(),
            departed: departed.map(|(id, _)| Short(&id[..]).to_string()).collect(),
            timeout: (!is_endless).then_some(timeout),
        }
    }

    /// Ends all waits. Returns the time of the latest claim that was awaited.
    pub(super) fn override_waits(&mut self) -> Option<UnixMillis> {
        self.is_overridden = true;
        self.awaited().map(|(_, it)| it.listed).max()
    }

    /// GRP-119: notes that the current record of a peer stands for a deleted lineage.
    pub(super) fn on_deleted_lineage(&mut self, entry: &PeerEntry) {
        self.holders.insert(padded(entry.id().as_bytes()), Holder::of_peer(entry, Claim::Deleted));
    }

    /// Updates the claims and their verdicts.
    pub(super) fn update(&mut self, member: &Member<'_>, cx: &mut Cx<'_>) {
        let now = cx.now();
        // An unused group that is online does not stop for a store that may be any other's.
        let heeds_unnamed = !member.has_leader || !self.holders.is_empty();
        let mut current = departed_claims(member, heeds_unnamed, cx);
        current.extend(present_claims(member, cx));
        let deleted = cx.shared.tombstones.floors.deleted_at(member.identity.tags()[0]);
        for (id, before) in core::mem::take(&mut self.holders) {
            let is_gone = before.peer.is_some_and(|peer| cx.env.catalog.get(&peer).is_none());
            let next = match (before.claim, current.get(&id)) {
                (Claim::Deleted, Some(next)) if next.listed == before.listed => before,
                (Claim::Unchecked, Some(_)) if is_gone => before,
                (_, Some(next)) => *next,
                (Claim::Withdrawn(_), None) => before,
                (_, None) if is_gone && Some(before.listed) > deleted => before,
                (_, None) if before.verdict != Verdict::Awaited => continue,
                (_, None) => {
                    Holder { claim: Claim::Withdrawn(now + limits::STORED_GRACE), ..before }
                }
            };
            current.insert(id, next);
        }
        current.retain(|id, _| !member.bonded.contains(id));
        for (id, holder) in &mut current {
            let mut own = Stopwatch::default();
            let of_node = holder.unnamed.map_or(&mut own, |it| cx.shared.unnamed_wait(*id, it));
            let timeout = member.config.timing.dead_voter_timeout;
            holder.verdict = self.wait.judge(holder.claim, of_node, timeout, now);
        }
        current.retain(|_, it| it.verdict != Verdict::Void || it.claim == Claim::Deleted);
        self.holders = current;
    }

    fn awaited(&self) -> impl Iterator<Item = (&HolderId, &Holder)> {
        self.holders.iter().filter(|(_, it)| it.verdict == Verdict::Awaited)
    }
}

impl Holder {
    fn of_peer(entry: &PeerEntry, claim: Claim) -> Self {
        let peer = Some(entry.id());
        Self { claim, verdict: Verdict::Void, peer, listed: entry.wall(), unnamed: None }
    }

    fn of_store(store: &KnownStore, claim: Claim) -> Self {
        let unnamed = (claim != Claim::Exact).then_some(store.listed);
        Self { claim, verdict: Verdict::Void, peer: None, listed: store.listed, unnamed }
    }
}

/// GRP-168: returns the claims of the holders that are out of reach.
fn departed_claims(
    member: &Member<'_>,
    heeds_unnamed: bool,
    cx: &Cx<'_>,
) -> SortedMap<HolderId, Holder> {
    let known = &cx.shared.known_stores;
    let mut unnamed: Vec<_> = known.missing(StoreTag::UNLISTED).collect();
    if cx.env.catalog.local().is_some_and(|own| own.hides_group(&member.config.id)) {
        let zone = StoreTag::of_zone(&member.config.validators);
        unnamed.extend(known.missing(StoreTag::IN_ZONE).chain(known.missing(zone)));
        // Only a connection shows a peer's groups in a zone. Its crash may not be detected yet.
        let is_reached = |node: &PeerId| *node == cx.me || cx.shared.links.contains_key(node);
        if !known.present(zone).any(|(node, _)| is_reached(&node)) {
            unnamed.extend(known.present(zone).map(|(_, store)| store));
        }
    }
    unnamed.retain(|it| heeds_unnamed && it.absence(cx.env.now.wall) < limits::UNNAMED_STORE_LIFE);
    let named = member.identity.tags().iter().flat_map(|tag| known.missing(*tag));
    let claims = unnamed.into_iter().map(|store| (store, Claim::Unchecked));
    let claims = claims.chain(named.map(|store| (store, Claim::Exact)));
    let deleted = cx.shared.tombstones.floors.deleted_at(member.identity.tags()[0]);
    let mut holders = SortedMap::new();
    for (store, claim) in claims.filter(|(store, _)| Some(store.listed) > deleted) {
        holders.insert(store.holder, Holder::of_store(&store, claim));
    }
    holders
}

/// Returns the claims of the peers in the catalog that would be admitted, or only lack a ticket.
fn present_claims(member: &Member<'_>, cx: &mut Cx<'_>) -> Vec<(HolderId, Holder)> {
    let Member { identity, admission, .. } = *member;
    let catalog = cx.env.catalog;
    let own = catalog.local().map(|own| own.entry());
    let mut holders = Vec::new();
    for entry in catalog.peers() {
        let id = padded(entry.id().as_bytes());
        if !identity.may_keep_data(entry, own) || member.bonded.contains(&id) {
            continue;
        }
        // GRP-119: an old record names the deleted store. An unnamed item can stand for the next
        // generation's, because a peer that already lists it signs no new record.
        let is_old = identity.predates_deletion(&entry.id(), cx);
        let is_connected = cx.shared.links.contains_key(&entry.id());
        if is_old && !(is_connected && identity.lists_unnamed_store(entry, own)) {
            continue;
        }
        let is_named = !is_old && identity.keeps_data(entry);
        let shows_group = !is_old && identity.has_data_in_zone(entry);
        let claim = match admission.check(entry, Stage::New, cx).outcome {
            Ok(_) if is_named => Claim::Exact,
            Ok(_) => Claim::Coarse,
            Err(Denial::Ticket(_)) if shows_group => Claim::LateTicket { is_outnumbered: false },
            Err(Denial::Ticket(_)) if is_named || admission.has_some_tickets(entry, cx) => {
                Claim::Unchecked
            }
            Err(_) => continue,
        };
        // A restart may follow a restore, so it makes a new claim.
        let unnamed = (!is_named).then(|| entry.started());
        holders.push((id, Holder { unnamed, ..Holder::of_peer(entry, claim) }));
    }
    let is_late = |it: &Holder| matches!(it.claim, Claim::LateTicket { .. });
    let is_outnumbered = holders.iter().filter(|(_, it)| is_late(it)).count() < member.writers;
    for (_, holder) in holders.iter_mut().filter(|(_, it)| is_late(it)) {
        holder.claim = Claim::LateTicket { is_outnumbered };
    }
    holders
}
