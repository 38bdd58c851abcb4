//! The members that a bootstrap waits for, because they may have the group's data (GRP-56).

use super::identity::Identity;
use crate::{
    discovery::{Abilities, PeerEntry},
    groups::{GroupConfig, context::Cx},
    ids::PeerId,
    limits,
    support::sorted::{SortedMap, SortedSet},
    time::Instant,
};

/// The awaited peers, with the time at which each wait began.
#[derive(Debug, Default)]
pub(super) struct AwaitedPeers {
    waits: SortedMap<PeerId, Wait>,
    /// The processes of this host that are not awaited: readers, and those that an operator gave up.
    excused: SortedSet<PeerId>,
}

impl AwaitedPeers {
    pub(super) fn peers(&self) -> impl ExactSizeIterator<Item = PeerId> + '_ {
        self.waits.keys().copied()
    }

    pub(super) fn add(&mut self, peer: PeerId, now: Instant) {
        if self.waits.len() < limits::BONDS {
            let wait = Wait { since: now, reason: Reason::Member };
            self.waits.entry(peer).or_insert(wait).reason = Reason::Member;
            self.excused.remove(&peer);
        }
    }

    /// Starts to wait for a peer whose record lists the group.
    pub(super) fn on_listed(&mut self, peer: PeerId, identity: &Identity, cx: &Cx<'_>) {
        if !identity.predates_deletion(&peer, cx) {
            self.add(peer, cx.now());
        } else if let Some(wait) = Wait::briefly(&peer, cx)
            && self.waits.len() < limits::BONDS
        {
            self.waits.entry(peer).or_insert(wait);
        }
    }

    /// GRP-182: starts to wait for the silent processes of this host that may have the group.
    pub(super) fn await_processes(
        &mut self,
        config: &GroupConfig,
        identity: &Identity,
        cx: &Cx<'_>,
    ) {
        let catalog = cx.env.catalog;
        let is_hidden = catalog.local().is_some_and(|own| own.hides_group(&config.id));
        let may_have_group = |entry: &PeerEntry| is_hidden || identity.common(entry).is_some();
        for peer in &cx.shared.silent_processes {
            if !self.excused.contains(peer) && catalog.last_record(peer).is_none_or(may_have_group)
            {
                let wait = Wait { since: cx.now(), reason: Reason::Process };
                self.waits.entry(*peer).or_insert(wait);
            }
        }
    }

    pub(super) fn excuse(&mut self, peer: PeerId) {
        self.excused.insert(peer);
    }

    /// Stops waiting for any peer.
    pub(super) fn clear(&mut self) {
        self.excused.extend(core::mem::take(&mut self.waits).into_keys());
    }

    /// Shortens the waits for the peers whose records are older than a deletion. The other peers may
    /// be in the next generation already.
    pub(super) fn on_deletion(&mut self, identity: &Identity, cx: &Cx<'_>) {
        let waits = core::mem::take(&mut self.waits).into_iter();
        let kept = waits.filter_map(|(peer, wait)| match identity.predates_deletion(&peer, cx) {
            true => Some((peer, Wait::briefly(&peer, cx)?)),
            false => Some((peer, wait)),
        });
        self.waits = kept.collect();
    }

    /// Stops waiting for peers that left, and for those whose timeout applies and has passed.
    pub(super) fn expire(&mut self, writers: usize, config: &GroupConfig, cx: &Cx<'_>) {
        let (outnumbered, catalog) = (writers > self.waits.len(), cx.env.catalog);
        let is_silent = |peer: &PeerId| cx.shared.silent_processes.contains(peer);
        self.excused.retain(|peer| is_silent(peer) || catalog.get(peer).is_some());
        self.waits.retain(|peer, Wait { since, reason }| {
            match reason {
                Reason::OldRecord if cx.now().since(*since) >= limits::STORED_GRACE => {
                    return false;
                }
                Reason::Process => return is_silent(peer),
                Reason::Member if is_silent(peer) => return true,
                Reason::OldRecord | Reason::Member => {}
            }
            let is_volatile =
                !config.durable || catalog.last_record(peer).is_some_and(PeerEntry::is_diskless);
            let expires = outnumbered || is_volatile && catalog.get(peer).is_none();
            // GRP-88: the data returns as soon as the peer's program is rolled back.
            let overdue = cx.now().since(*since) >= config.timing.dead_voter_timeout
                && !cx.has_ability(peer, Abilities::REFUSED_LOG);
            catalog.tombstone(peer).is_none() && !(expires && overdue)
        });
    }

    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.waits.remove(peer);
    }
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Instant,
    reason: Reason,
}

#[derive(Clone, Copy, Debug)]
enum Reason {
    /// The peer has listed the group, or had its data.
    Member,
    /// Its record is older than a deletion, so it only gets time for a handshake.
    OldRecord,
    /// It runs on this host, and does not answer.
    Process,
}

impl Wait {
    /// GRP-119: an old record proves nothing about a connected peer. Its clock may be behind, and it
    /// joins a group in a zone without signing a new one. It may also have crashed a moment ago.
    fn briefly(peer: &PeerId, cx: &Cx<'_>) -> Option<Self> {
        cx.shared
            .links
            .contains_key(peer)
            .then(|| Self { since: cx.now(), reason: Reason::OldRecord })
    }
}
