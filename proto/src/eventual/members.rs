//! The other members of a collection, and which of them a replica connects to (EVT-16).

use alloc::{collections::BTreeSet, vec::Vec};

use super::context::Cx;
use crate::{
    collections::checksum::hash,
    ids::PeerId,
    limits,
    support::{
        refusals::Refusal,
        sorted::{SortedMap, SortedSet},
    },
    time::{Backoff, Instant, earliest},
    wire::CloseCode,
};

/// The peers whose records list a collection.
#[derive(Debug, Default)]
pub(super) struct Members {
    all: SortedMap<PeerId, Member>,
    /// The members in an order that is random, but different for each replica.
    shuffled: SortedSet<(u64, PeerId)>,
    /// The members that this replica wants channels to.
    chosen: BTreeSet<PeerId>,
    /// The chosen members that form the mesh.
    mesh: BTreeSet<PeerId>,
    /// Neighbours that are no longer in the mesh, and until when they stay chosen.
    kept: SortedMap<PeerId, Instant>,
    /// Chosen members that discovery has lost, and until when they are dialled.
    lost: SortedMap<PeerId, Instant>,
}

/// The attempts to connect to one member.
#[derive(Debug, Default)]
pub(super) struct Member {
    /// Why the latest attempt failed, if one side refused the other.
    pub(super) refusal: Option<Refusal>,
    /// Whether it has storage, once it has been a neighbour.
    pub(super) durable: Option<bool>,
    /// When a chosen member that has no channel gets a substitute.
    overdue: Instant,
    retry_at: Instant,
    failures: u32,
}

/// The state of the channel to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contact {
    None,
    Open,
    /// It is open, but the member is closing, or passes nothing on for lack of memory.
    Leaving,
}

/// The members that a replica needs besides its mesh.
#[derive(Debug)]
pub(super) struct Demand {
    /// Those that its join waits for.
    pub(super) awaited: Vec<PeerId>,
    /// A number of members with storage.
    pub(super) durable: usize,
}

impl Members {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn get(&self, peer: &PeerId) -> Option<&Member> {
        self.all.get(peer)
    }

    pub(super) fn get_mut(&mut self, peer: &PeerId) -> Option<&mut Member> {
        self.all.get_mut(peer)
    }

    pub(super) fn is_chosen(&self, peer: &PeerId) -> bool {
        self.chosen.contains(peer)
    }

    /// Returns true if the peer is, or recently was, a member.
    pub(super) fn knows(&self, peer: &PeerId) -> bool {
        self.all.contains_key(peer) || self.lost.contains_key(peer)
    }

    /// Returns all members, in the order that is random for this replica.
    pub(super) fn shuffled(&self) -> impl Iterator<Item = PeerId> {
        self.shuffled.iter().map(|(_, peer)| *peer)
    }

    /// Returns the chosen members that may be tried now.
    pub(super) fn due(&self, now: Instant) -> impl Iterator<Item = PeerId> {
        self.chosen.iter().copied().filter(move |peer| self.all[peer].retry_at <= now)
    }

    /// Reads a peer's record again.
    pub(super) fn update(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let entry = cx.env.catalog.get(&peer).filter(|_| peer != cx.shared.me);
        let place = (hash([cx.shared.me.as_bytes(), cx.id.as_bytes(), peer.as_bytes()]), peer);
        let wanted = self.lost.remove(&peer).is_some() || self.is_chosen(&peer);
        if entry.is_some_and(|it| it.is_in(&cx.id)) {
            // The record may have a new ticket.
            let member = self.all.entry(peer).or_default();
            member.retry_at = Instant::ZERO;
            self.shuffled.insert(place);
            if wanted && self.chosen.insert(peer) {
                member.overdue = cx.now() + limits::EVENTUAL_SUBSTITUTE;
            }
            return;
        }
        self.all.remove(&peer);
        self.shuffled.remove(&place);
        self.chosen.remove(&peer);
        let left = entry.is_some() || cx.env.catalog.tombstone(&peer).is_some();
        if !wanted || left {
            return cx.want(peer, false);
        }
        self.lost.insert(peer, cx.now() + limits::EVENTUAL_REDIAL);
        if self.lost.len() > limits::EVENTUAL_MESH {
            let oldest = self.lost.values().min().copied();
            let oldest = self.lost.extract_if(|_, until| Some(*until) == oldest).next();
            oldest.into_iter().for_each(|(peer, _)| cx.want(peer, false));
        }
    }

    /// Chooses the members to connect to. Those that fail or leave stay chosen, but do not count.
    pub(super) fn choose(
        &mut self,
        contact: impl Fn(&PeerId) -> Contact,
        demand: &Demand,
        cx: &mut Cx<'_>,
    ) {
        let now = cx.now();
        for (peer, _) in self.lost.extract_if(|_, until| *until <= now) {
            cx.want(peer, false);
        }
        let counts = |peer: &PeerId| match contact(peer) {
            Contact::Open => true,
            Contact::Leaving => false,
            Contact::None => !(self.chosen.contains(peer) && self.all[peer].is_failing(now)),
        };
        // The records of dead members outlive them, so members with a connection are chosen as if
        // there were no others.
        let mut mesh = self.mesh(cx.shared.me, |_| true, counts);
        mesh.append(&mut self.mesh(cx.shared.me, |it| cx.shared.links.contains_key(it), counts));
        let mut chosen = self.with_storage(demand.durable, counts);
        chosen.extend(demand.awaited.iter().filter(|peer| self.all.contains_key(peer)));
        // A connection outlives its peer too, so a neighbour that was replaced stays for a while.
        let replaced = self.mesh.difference(&mesh).map(|peer| (*peer, now + limits::EVENTUAL_KEEP));
        self.kept.extend(replaced);
        self.kept.retain(|peer, until| {
            *until > now && contact(peer) == Contact::Open && self.all.contains_key(peer)
        });
        chosen.extend(mesh.iter().chain(self.kept.keys()));
        self.mesh = mesh;
        for peer in self.chosen.symmetric_difference(&chosen) {
            cx.want(*peer, chosen.contains(peer));
            let overdue = now + limits::EVENTUAL_SUBSTITUTE;
            self.all.entry(*peer).and_modify(|member| member.overdue = overdue);
        }
        self.chosen = chosen;
    }

    /// Returns the neighbours of `me` among the members that are `eligible`.
    fn mesh(
        &self,
        me: PeerId,
        eligible: impl Fn(&PeerId) -> bool,
        counts: impl Fn(&PeerId) -> bool,
    ) -> BTreeSet<PeerId> {
        let all = || self.all.range(me..).chain(self.all.range(..me)).map(|(peer, _)| *peer);
        let ring = || all().filter(&eligible);
        if ring().nth(limits::EVENTUAL_MESH - 1).is_none() {
            return ring().collect();
        }
        let shortcuts =
            take(self.shuffled().filter(&eligible), limits::EVENTUAL_SHORTCUTS, &counts);
        take(ring(), 1, &counts).chain(take(ring().rev(), 1, &counts)).chain(shortcuts).collect()
    }

    /// EVT-24: returns `count` members with storage or, while fewer are known, others to ask.
    fn with_storage(&self, count: usize, counts: impl Fn(&PeerId) -> bool) -> BTreeSet<PeerId> {
        let those = |durable| self.shuffled().filter(move |peer| self.all[peer].durable == durable);
        let mut chosen: BTreeSet<_> = take(those(Some(true)), count, &counts).collect();
        if chosen.iter().filter(|peer| counts(peer)).count() < count {
            chosen.extend(take(those(None), limits::EVENTUAL_JOIN_MEMBERS, &counts));
        }
        chosen
    }

    /// Returns when a retry, a substitute, or the end of keeping or redialling is next due.
    pub(super) fn deadline(
        &self,
        connected: impl Fn(&PeerId) -> bool,
        now: Instant,
    ) -> Option<Instant> {
        let waiting =
            self.chosen.iter().filter(|peer| !connected(peer)).map(|peer| &self.all[peer]);
        let times = waiting.flat_map(|member| [member.overdue, member.retry_at]);
        let ends = self.lost.values().chain(self.kept.values());
        earliest([times.filter(|at| *at > now).min(), ends.min().copied()])
    }

    /// Forgets all members.
    pub(super) fn clear(&mut self, cx: &mut Cx<'_>) {
        let Self { chosen, lost, .. } = core::mem::take(self);
        chosen.into_iter().chain(lost.into_keys()).for_each(|peer| cx.want(peer, false));
    }
}

impl Member {
    /// Schedules the next attempt after a channel that was opened at `since` has ended.
    pub(super) fn back_off(&mut self, since: Instant, was_ready: bool, now: Instant) {
        if was_ready {
            self.overdue = now + limits::EVENTUAL_SUBSTITUTE;
            if now.since(since) >= limits::BOND_RETRY_MAX {
                self.failures = 0;
            }
        }
        let backoff = Backoff { min: limits::BOND_RETRY_MIN, max: limits::BOND_RETRY_MAX };
        self.retry_at = now + backoff.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
    }

    pub(super) const fn retry_now(&mut self) {
        self.retry_at = Instant::ZERO;
    }

    /// Returns true if the latest attempt failed for a reason that waiting does not remove. A member
    /// that is loading answers "not found".
    pub(super) fn is_refused(&self) -> bool {
        use CloseCode as Code;
        self.refusal.is_some_and(|refusal| {
            !matches!(
                refusal.code,
                Code::GROUP_NOT_FOUND | Code::UNKNOWN_PEER | Code::GROUP_TIMEOUT | Code::TIMEOUT
            )
        })
    }

    fn is_failing(&self, now: Instant) -> bool {
        self.overdue <= now
    }
}

/// Takes peers until `count` of them are such that `counts` is true.
fn take(
    mut peers: impl Iterator<Item = PeerId>,
    mut count: usize,
    counts: impl Fn(&PeerId) -> bool,
) -> impl Iterator<Item = PeerId> {
    core::iter::from_fn(move || {
        let peer = (count > 0).then(|| peers.next())??;
        count -= usize::from(counts(&peer));
        Some(peer)
    })
}
