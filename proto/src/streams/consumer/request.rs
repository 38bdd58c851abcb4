//! A consumer's subscription request, which says since when it has wanted the items (STR-54).

use super::Consumer;
use crate::{
    discovery::PeerEntry,
    ids::PeerId,
    limits,
    streams::{
        context::Cx,
        frames::{Share, SubscribeRequest, Wait},
        interest::Interest,
    },
    time::Instant,
};

impl Consumer {
    /// Returns the interest in a peer that has just become an acceptable producer.
    pub(super) fn interest_in(&self, entry: &PeerEntry, cx: &Cx<'_>) -> Interest {
        let peer = entry.id();
        let mut interest = Interest { since: self.waiting_since, ..Interest::default() };
        // A zone's streams appear when the consumer enters it, however old they are.
        interest.saw_start = cx.now() > self.waiting_since
            && !entry.hides(&self.config.stream)
            && cx.shared.records.known_since(&peer).is_some_and(|at| at < cx.now());
        let is_new = interest.saw_start
            || self.wanted_since(self.waiting_since) + limits::STREAM_LINGER <= cx.now();
        interest.unanswered_since = is_new.then(|| cx.now());
        let exclusion = self.excluded.get(&peer);
        interest.allow(entry, exclusion.map(|it| it.version), cx.now());
        // A producer that has only just qualified was no standby, but takes over a role.
        let allowed_at = exclusion.and_then(|it| it.ended_at);
        let has_just_qualified = allowed_at.is_some_and(|at| cx.now() < at + limits::RETURN);
        if self.selection.is_some() && !(has_just_qualified && self.has_free_place()) {
            // PREF-11: other producers have served until a place became free.
            interest.restart(if self.has_free_place() { interest.since } else { cx.now() });
        }
        interest
    }

    /// Builds the request for a new channel to a producer.
    pub(super) fn request(&mut self, peer: &PeerId, cx: &Cx<'_>) -> Option<SubscribeRequest> {
        let wait = self.wait(peer, cx);
        let incoming = self.producers.get_mut(peer)?;
        let mut subscribe = incoming.subscribe(&self.config);
        let Some(group) = self.config.consumer_group.clone().map(Into::into) else {
            subscribe.wait = wait;
            if self.excluded.contains_key(peer) {
                subscribe.replay = 0;
                // STR-50: the position only lets the producer count the gap.
                subscribe.rejoins = subscribe.resume.is_some();
            }
            return Some(SubscribeRequest::All(subscribe));
        };
        Some(SubscribeRequest::Worker(Share {
            stream: subscribe.stream,
            window: subscribe.window,
            known: subscribe.resume.map(|at| at.incarnation),
            group,
            wait,
        }))
    }

    fn wait(&mut self, peer: &PeerId, cx: &Cx<'_>) -> Option<Wait> {
        let incoming = self.producers.get_mut(peer)?;
        let refused = self.excluded.get(peer).map(|it| it.version);
        let interest = &mut incoming.interest;
        // A verdict on one process says nothing about the first records of the next.
        let process = incoming.entry.update_version().incarnation;
        if interest.allowed.is_none_or(|it| it.incarnation != process) {
            interest.allow(&incoming.entry, refused, cx.now());
        }
        if interest.is_standby {
            return None;
        }
        let interest = *interest;
        let restarted =
            incoming.accepted_by.is_some_and(|it| Some(it) != cx.env.paths.process_start(peer));
        let records = &cx.shared.records;
        let has_requirements =
            self.config.require.can_refuse() || !self.config.validators.is_empty();
        let since = interest.since.max(records.admitted_at);
        let wanted_since = self.wanted_since(interest.since).max(records.first_ticket_at);
        let renewed_at = Some(records.renewed_at).filter(|at| *at > since.min(wanted_since));
        Some(Wait {
            elapsed_us: cx.now().since(since).as_micros() as u64,
            delay_us: since.since(wanted_since).as_micros() as u64,
            saw_start: interest.saw_start,
            allowed: interest.allowed.filter(|_| has_requirements || refused.is_some()),
            refused: interest.refused,
            renewed_us: renewed_at.map(|at| cx.now().since(at).as_micros() as u64),
            left: self.former(peer).map(|it| it.position),
            restarted,
        })
    }

    /// Returns when a wait began for the application. Only the first one precedes its start in the core.
    fn wanted_since(&self, start: Instant) -> Instant {
        if start == self.opened_at { self.config.built_at.unwrap_or(start) } else { start }
    }
}
