//! A consumer that subscribes only to the best of its producers (PREF-09 to PREF-11).

use alloc::vec::Vec;

use super::Consumer;
use crate::{
    discovery::PeerEntry,
    ids::PeerId,
    limits,
    preference::{Need, Selection},
    streams::{
        Output, Replay, Report,
        context::{Cx, Timer},
        incoming_subscription::Incoming,
    },
    time::earliest,
};

impl Consumer {
    /// Records an acceptable producer. Returns `true` if the consumer should subscribe to it.
    pub(super) fn add_candidate(&mut self, entry: &PeerEntry, cx: &mut Cx<'_>) -> bool {
        let Some(selection) = &mut self.selection else { return true };
        let peer = entry.id();
        selection.insert(entry);
        cx.shared.ranked.add(peer, self.id);
        let is_ready = selection.is_chosen(&peer) && cx.is_connected(&peer);
        self.review_soon(cx);
        is_ready && !self.is_unread(cx)
    }

    /// Records that a peer is not an acceptable producer.
    pub(super) fn remove_candidate(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if !self.selection.as_mut().is_some_and(|selection| selection.remove(peer)) {
            return;
        }
        if *peer != cx.env.catalog.local_id() {
            cx.shared.ranked.remove(peer, &self.id);
        }
        self.release(peer, cx);
        self.review_soon(cx);
    }

    /// Lets another producer take over from one that refused or was disconnected.
    pub(super) fn fail_over(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if let Some(selection) = &mut self.selection {
            selection.fail(peer, cx.now());
        }
        self.review_soon(cx);
    }

    pub(in crate::streams) fn review_soon(&self, cx: &mut Cx<'_>) {
        if self.selection.is_some() {
            let timer = Timer::Review(self.id);
            let soon = cx.now() + limits::RANK_DELAY;
            cx.set_timer(timer, earliest([cx.shared.timers.at(&timer), Some(soon)]));
        }
    }

    /// Ranks the producers, subscribes to the best, and leaves those that they have replaced.
    pub(in crate::streams) fn review(&mut self, cx: &mut Cx<'_>) {
        let Some(selection) = &mut self.selection else { return };
        let producers = &self.producers;
        let works = |peer: &PeerId| producers.get(peer).is_some_and(is_working).then_some(true);
        let needs = selection.review(cx.env.catalog, cx.env.paths, cx.now(), works);
        cx.set_timer(Timer::Review(self.id), selection.deadline(cx.now()));
        let chosen: Vec<_> = selection.chosen().collect();
        for need in needs {
            match need {
                Need::Want(peer) => cx.follow(peer, self.id),
                Need::Unwant(peer) => self.release(&peer, cx),
                Need::Measure(peer) => cx.out.push(Output::Measure(peer)),
            }
        }
        let is_unread = self.is_unread(cx);
        for peer in chosen {
            match self.producers.get(&peer) {
                Some(incoming) if incoming.is_active() => self.confirm(peer, cx),
                None if is_unread => {
                    let timer = Timer::Review(self.id);
                    let next = cx.now().next_multiple_of(limits::RANK_INTERVAL);
                    cx.set_timer(timer, earliest([cx.shared.timers.at(&timer), Some(next)]));
                }
                None if cx.is_connected(&peer) => self.on_peer_changed(&peer, cx.entry(&peer), cx),
                _ => {}
            }
        }
        for peer in self.peers().collect::<Vec<_>>() {
            if self.selection.as_ref().is_some_and(|selection| selection.is_surplus(&peer)) {
                self.dismiss(&peer, cx);
            }
        }
    }

    /// Stops ranking, because the consumer is closing.
    pub(super) fn end_selection(&mut self, cx: &mut Cx<'_>) {
        let Some(selection) = self.selection.take() else { return };
        cx.set_timer(Timer::Review(self.id), None);
        for peer in selection.candidates().chain([cx.env.catalog.local_id()]) {
            cx.shared.ranked.remove(&peer, &self.id);
            self.release(&peer, cx);
        }
    }

    /// Gives up the connection to a peer, unless a subscription or the selection needs it.
    pub(super) fn release(&self, peer: &PeerId, cx: &mut Cx<'_>) {
        if !self.needs_connection(peer) {
            cx.unfollow(*peer, self.id);
        }
    }

    pub(in crate::streams) fn needs_connection(&self, peer: &PeerId) -> bool {
        self.producers.contains_key(peer)
            || self.selection.as_ref().is_some_and(|selection| selection.wants(peer))
    }

    /// Returns `true` if a peer is an acceptable producer, whether or not it is among the best.
    pub(in crate::streams) fn is_candidate(&self, peer: &PeerId) -> bool {
        self.selection.as_ref().is_some_and(|selection| selection.is_candidate(peer))
    }

    /// PREF-11: returns `true` if a new subscription to a former producer skips the items since
    /// the last one, because another producer has served in the meantime.
    pub(super) fn starts_afresh(&self, peer: &PeerId) -> bool {
        let was_replaced = |selection: &Selection| !selection.is_in_use(peer);
        self.config.replay == Replay::Live && self.selection.as_ref().is_some_and(was_replaced)
    }

    /// Returns `true` if fewer producers work than the consumer wants.
    pub(super) fn has_free_place(&self) -> bool {
        let working = self.producers.values().filter(|it| is_working(it)).count();
        self.selection.as_ref().is_none_or(|selection| working < selection.places())
    }

    /// Starts the wait for a successor, if the subscription that ends has filled the last place.
    pub(super) fn vacate_place(&mut self, peer: &PeerId, cx: &Cx<'_>) {
        if self.selection.is_some()
            && !self.has_free_place()
            && self.producers.get(peer).is_some_and(is_working)
        {
            self.waiting_since = cx.now();
        }
    }

    /// Returns `true` if the application has left a whole window untouched. Each further
    /// subscription would add a window to its queue.
    fn is_unread(&self, cx: &Cx<'_>) -> bool {
        self.producers.iter().any(|(peer, incoming)| {
            !incoming.can_take() && incoming.queued() == incoming.delivered && cx.is_connected(peer)
        })
    }

    /// PREF-10: completes the switch to a producer that has accepted the subscription.
    fn confirm(&mut self, to: PeerId, cx: &mut Cx<'_>) {
        let Some(selection) = &mut self.selection else { return };
        let Some(from) = selection.confirm(to, cx.now()) else { return };
        // STR-13: a producer that is closing still sends what it has accepted.
        let is_closing =
            !selection.is_candidate(&from) && self.producers.get(&from).is_some_and(is_working);
        if !is_closing {
            self.dismiss(&from, cx);
        }
        let stream = cx.shared.types.name(&self.config.stream);
        tracing::info!(%stream, %from, %to, "switched to another producer");
        cx.shared.reports.jobs.push(Report::Switched { consumer: self.id, from, to });
    }

    /// Unsubscribes from a producer that has no place among the best.
    fn dismiss(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        // The further items of a producer that works are not missed, but declined.
        let is_declined = is_working(incoming);
        if is_declined {
            incoming.remainder.end = incoming.position().map(|at| at.next);
        }
        self.unsubscribe_gracefully(peer, cx);
        if is_declined && let Some(former) = self.left.back_mut() {
            // The producer has not ended, and a later subscription may resume.
            former.remainder.end = None;
        }
        // It is still a candidate, whose authorization has to be checked as before.
        self.on_peer_changed(peer, cx.entry(peer), cx);
    }
}

const fn is_working(incoming: &Incoming) -> bool {
    incoming.is_active() || incoming.migrating
}
