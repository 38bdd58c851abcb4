//! The beginning and the end of a producer's subscriptions, of which every part has to learn.
//!
//! While its connection migrates, a consumer stays listed and keeps applying backpressure
//! (REACH-16), and a worker finishes its jobs on the old connection (LINK-41).

use super::{Producer, exclusion::Access, report_gap, requirements, start::Start};
use crate::{
    authorization::Stage,
    discovery::PeerEntry,
    ids::{ChannelId, PeerId, SubscriptionId},
    limits,
    streams::{
        Change, Counter, Output, State,
        consumer_group::VacancyCause,
        context::{Cx, Direction, Route, Timer},
        disconnected_consumers::DisconnectedConsumer,
        frames::{self, Accept, Credit, Position, Share, Subscribe, SubscribeRequest, Wait},
        outgoing_subscription::Outgoing,
        reports::Report,
        terms::{End, EndReason},
    },
    support::{paths::DownReason, refusals::By},
    time::Instant,
    wire::{CloseCode, FrameReader},
};

impl Producer {
    /// STR-03: checks whether a peer may subscribe. An unauthorized peer does not learn whether the
    /// consumer limit is reached.
    pub(in crate::streams) fn admit(
        &mut self,
        entry: &PeerEntry,
        request: &SubscribeRequest,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let migrates = matches!(request, SubscribeRequest::All(all) if self.find_migrating(&entry.id(), all).is_some());
        if self.closing
            && !migrates
            && !self.expects(&entry.id(), request)
            && !self.owes(&entry.id(), request, cx)
        {
            return Err(CloseCode::STREAM_NOT_FOUND);
        }
        let decision = cx.authorize(requirements(&self.config), entry, Stage::open_if(migrates));
        // An open subscription has its own checks, which are more lenient (TKT-21).
        if !self.audience.is_subscribed(&entry.id(), &self.consumers, cx) {
            if let SubscribeRequest::All(Subscribe { resume: Some(at), .. }) = request
                && self.is_current_incarnation(*at)
            {
                self.audience.restrict_if_forgotten(entry, &self.log, cx);
            }
            let access = Access::granted_if(decision.outcome.is_ok());
            self.audience.set_access(entry, access, &self.log, cx);
        }
        decision.with_code(CloseCode::STREAM_NOT_ALLOWED)?;
        if self.consumers.len() >= self.config.max_consumers && !migrates {
            return Err(CloseCode::STREAM_NO_CAPACITY);
        }
        Ok(())
    }

    /// STR-28: returns `true` if this request resumes a subscription that was disconnected before
    /// the last item.
    pub(in crate::streams) fn expects(&self, peer: &PeerId, request: &SubscribeRequest) -> bool {
        match request {
            SubscribeRequest::All(Subscribe { resume, .. }) => {
                resume.is_some_and(|at| self.is_current_incarnation(at))
                    && self.disconnected.includes(peer)
            }
            // STR-33: a worker may return while its group has not finished.
            SubscribeRequest::Worker(Share { known, group, .. }) => {
                *known == Some(self.incarnation)
                    && self.groups.by_name().contains_key(group.as_str())
            }
        }
    }

    /// Returns `true` if this closing producer has items that the consumer was waiting for.
    pub(in crate::streams) fn owes(
        &self,
        peer: &PeerId,
        request: &SubscribeRequest,
        cx: &Cx<'_>,
    ) -> bool {
        let has_passed = request.known_incarnation().is_some_and(|it| self.is_ours_or_later(it));
        let is_new = |wait: &Wait| wait.restarted || !has_passed;
        let wait = match request {
            SubscribeRequest::All(all) => {
                let resume = all.resume.filter(|at| self.is_current_incarnation(*at));
                let rejoins = all.rejoins && resume.is_some_and(|at| at.next < self.log.next());
                all.wait.filter(|wait| is_new(wait) || rejoins)
            }
            SubscribeRequest::Worker(share) => {
                share.wait.filter(|wait| is_new(wait) && self.groups.accepts_late(&share.group))
            }
        };
        !self.ending
            && self.consumers.len() < self.config.max_consumers
            && self.audience.first_due(peer, self.log.next()) < u64::MAX
            && self.start_for(peer, wait, cx).is_some_and(|it| it.due < self.log.next())
    }

    /// Returns the migrating subscription that a request resumes. If a peer has several, it picks
    /// the closest one that was sent at least as much.
    fn find_migrating(&self, peer: &PeerId, subscribe: &Subscribe) -> Option<SubscriptionId> {
        let at = subscribe.resume.filter(|at| self.is_current_incarnation(*at))?;
        let fits = |it: &Outgoing| it.migrating && it.peer == *peer && it.cursor.seq >= at.next;
        let migrating = self.consumers.iter().filter(|(_, it)| fits(it));
        migrating.min_by_key(|(_, it)| it.cursor.seq).map(|(subscription, _)| *subscription)
    }

    /// Accepts an admitted consumer, which is listed locally before `ACCEPT` is sent (STR-04).
    pub(in crate::streams) fn accept(
        &mut self,
        entry: PeerEntry,
        channel: ChannelId,
        reader: FrameReader,
        subscribe: &Subscribe,
        cx: &mut Cx<'_>,
    ) -> Result<SubscriptionId, CloseCode> {
        let resume = subscribe.resume.filter(|at| self.is_current_incarnation(*at));
        if let Some(at) = resume.filter(|at| at.next > self.log.next()) {
            // A consumer that has reported the rest as missed asks for the end.
            let given_up = self.total == Some(at.next);
            return Err(if given_up {
                CloseCode::STREAM_NOT_FOUND
            } else {
                CloseCode::PROTOCOL_VIOLATION
            });
        }
        // STR-09, STR-19: resume where the consumer stopped, or else replay as much as it requests
        // and the buffer holds.
        let wait = subscribe.wait.filter(|_| resume.is_none() || subscribe.rejoins);
        let start = self.start_for(&entry.id(), wait, cx);
        let live = start.map_or_else(|| self.start_for_newcomer(cx.now()), |it| it.first);
        let wanted = live.min(self.log.next().saturating_sub(subscribe.replay));
        let wanted = resume.map_or(wanted, |at| at.next);
        let wanted = if subscribe.rejoins { wanted.max(live) } else { wanted };
        let (peer, kind) = (entry.id(), self.config.kind);
        if let Some(retention) = &self.retention {
            // STR-53: a flush would take withheld items for delivered, although nobody has them.
            self.audience.apply(&peer, Access::Granted, retention.delivered());
        }
        let allowed = self.audience.withheld_from(&peer).next_allowed(wanted.max(self.log.first()));
        let cursor = self.log.seek(allowed.start);
        let mut consumer = Outgoing::new(entry, channel, reader, subscribe.window, (cursor, kind));
        consumer.grant(subscribe.grant).map_err(|_| CloseCode::PROTOCOL_VIOLATION)?;
        consumer.replaying = resume.is_none() && cursor.seq < live.min(self.log.next());
        if subscribe.replay == 0 {
            consumer.first_allowed = start.map_or(0, |it| it.first);
        }
        // STR-54: the consumer counts the items between this position and the first that it gets.
        let next =
            start.filter(|_| resume.is_none()).map_or(cursor.seq, |it| it.due.min(cursor.seq));
        consumer.expect(next);
        let migrated = self.find_migrating(&peer, subscribe);
        if let Some(at) = resume {
            self.resume(&mut consumer, migrated, at.next, cx);
        }
        if self.unacknowledged.is_some() {
            consumer.acknowledged = Some(Credit::default());
        }
        let subscription = self.register(migrated, consumer, next, cx);
        if let Some(at) = resume {
            report_gap(self.id, subscription, at.next..cursor.seq, cx);
        }
        // Before any item is sent, because the check may end the subscription.
        self.recheck(subscription, cx);
        if let Some((total, consumer)) = self.total.zip(self.consumers.get_mut(&subscription)) {
            consumer.notify(frames::END, &total, cx);
        }
        self.pump(subscription, cx);
        Ok(subscription)
    }

    /// Returns where a consumer starts, or `None` if it was not waiting.
    pub(super) fn start_for(
        &self,
        peer: &PeerId,
        wait: Option<Wait>,
        cx: &Cx<'_>,
    ) -> Option<Start> {
        // STR-53 has its own rule.
        let wait = wait.filter(|_| self.retention.is_none())?;
        let passed = match wait.left.filter(|_| !wait.restarted) {
            Some(at) if self.is_current_incarnation(at) => at.next,
            // The consumer has already gone on to a successor.
            Some(at) if self.is_ours_or_later(at.incarnation) => return None,
            _ => 0,
        };
        let is_first = self.consumers.is_empty() && self.total.is_none();
        self.beginnings.start_for(peer, wait, passed, is_first, &self.audience, &self.log, cx)
    }

    /// Returns `true` if an incarnation of this process is that of this producer or a successor.
    /// Those of other processes cannot be compared, because the clock may have been set back.
    const fn is_ours_or_later(&self, incarnation: u64) -> bool {
        incarnation == self.incarnation || self.closing && incarnation > self.incarnation
    }

    /// Returns the first item for a new consumer or consumer group that was not waiting.
    fn start_for_newcomer(&mut self, now: Instant) -> u64 {
        let next = self.log.next();
        self.retention.as_mut().map_or(next, |retention| retention.start_for_newcomer(now))
    }

    /// Makes a consumer continue its former subscription at the item `next`.
    fn resume(
        &mut self,
        consumer: &mut Outgoing,
        migrated: Option<SubscriptionId>,
        next: u64,
        cx: &mut Cx<'_>,
    ) {
        let peer = consumer.peer;
        let former = migrated.or_else(|| self.disconnected.resume(&peer, next));
        if let Some(migrated) = migrated {
            self.take_over(migrated, consumer, cx);
        } else if let Some(lost) = former {
            cx.shared.subscribers.remove(&peer, &(self.id, lost));
            cx.set_timer(Timer::DisconnectedConsumer(self.id, lost), None);
        }
        if let Some((unacknowledged, former)) = self.unacknowledged.as_mut().zip(former) {
            unacknowledged.on_resume(former, next, self.total);
        }
        consumer.resumes_at(next);
        let items = self.reported_gaps.resume(&peer, next);
        let repeated = (items > 0).then_some(Report::GapRepeated { producer: self.id, items });
        cx.shared.reports.jobs.extend(repeated);
    }

    /// Transfers the settings and counts of a migrating subscription to the consumer's new
    /// connection.
    fn take_over(&mut self, subscription: SubscriptionId, new: &mut Outgoing, cx: &mut Cx<'_>) {
        let Some(old) = self.consumers.remove(&subscription) else { return };
        cx.set_timer(Timer::ConsumerMigration(self.id, subscription), None);
        cx.shared.subscribers.remove(&old.peer, &(self.id, subscription));
        (new.terms, new.replaying) = (old.terms, old.replaying);
        new.earlier = Credit {
            items: old.earlier.items + old.sent.items,
            bytes: old.earlier.bytes + old.sent.bytes,
        };
        self.reported_gaps.add(old.peer, old.cursor.seq, old.gaps);
    }

    /// Registers a consumer, and then sends it `ACCEPT` with its starting position.
    pub(super) fn register(
        &mut self,
        known: Option<SubscriptionId>,
        mut consumer: Outgoing,
        next: u64,
        cx: &mut Cx<'_>,
    ) -> SubscriptionId {
        let subscription = known.unwrap_or_else(|| cx.next_subscription());
        let start = Position { incarnation: self.incarnation, next };
        let accept = Accept { start, kind: self.config.kind };
        let (head, body) = frames::message(frames::ACCEPT, &accept);
        consumer.add_undrained(head.len() + body.len());
        let (owner, state, terms) = (self.owner(), State::Connected, Some(consumer.terms));
        let (channel, peer) = (consumer.channel, consumer.entry.clone());
        if self.consumers.is_empty() && known.is_none() && self.total.is_none() {
            let overtakes = self.online && peer.id() == cx.env.catalog.local_id();
            self.beginnings.on_first_subscriber(self.log.next(), overtakes, cx.now());
        }
        self.consumers.insert(subscription, consumer);
        cx.shared.channels.assign(channel, Route::Producer(self.id, subscription));
        cx.shared.subscribers.add(peer.id(), (self.id, subscription));
        cx.publish(Change::Channel { owner, subscription, peer, state, terms });
        self.update_online(cx);
        self.review_linger(cx);
        cx.write(channel, head, body);
        cx.out.push(Output::Count(Counter::Accepted(self.config.stream)));
        subscription
    }

    /// Re-evaluates a peer's subscriptions after its entry changed or was removed.
    pub(in crate::streams) fn on_peer_changed(
        &mut self,
        subscriptions: impl Iterator<Item = SubscriptionId> + Clone,
        entry: Option<&PeerEntry>,
        cx: &mut Cx<'_>,
    ) {
        for subscription in subscriptions.clone() {
            if self.disconnected.is_lost(subscription, entry) {
                self.stop_waiting(subscription, cx);
            }
        }
        for subscription in subscriptions {
            if !self.consumers.contains_key(&subscription) {
                continue;
            }
            let Some(entry) = entry else {
                self.end(subscription, End::Close(CloseCode::UNKNOWN_PEER), cx);
                continue;
            };
            let Some(consumer) = self.consumers.get_mut(&subscription) else { continue };
            consumer.entry = entry.clone();
            let terms = Some(consumer.terms);
            self.recheck(subscription, cx);
            if self.consumers.contains_key(&subscription) {
                let (owner, peer, state) = (self.owner(), entry.clone(), State::Connected);
                cx.publish(Change::Channel { owner, subscription, peer, state, terms });
            }
        }
        self.update_online(cx);
    }

    /// STR-11: closes a subscription that is no longer authorized, or schedules the next check.
    pub(in crate::streams) fn recheck(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get(&subscription) else { return };
        let entry = consumer.entry.clone();
        let decision = cx.authorize(requirements(&self.config), &entry, Stage::Open);
        let access = Access::granted_if(decision.outcome.is_ok());
        self.audience.set_access(&entry, access, &self.log, cx);
        match decision.with_code(CloseCode::STREAM_NOT_ALLOWED) {
            Ok(()) => cx.set_timer(Timer::RecheckConsumer(self.id, subscription), decision.recheck),
            Err(code) => self.end(subscription, End::Close(code), cx),
        }
    }

    /// Ends the subscription of a closed channel, unless its connection is migrating.
    pub(in crate::streams) fn on_channel_down(
        &mut self,
        subscription: SubscriptionId,
        reason: DownReason,
        cx: &mut Cx<'_>,
    ) {
        match self.consumers.get_mut(&subscription) {
            Some(consumer) if reason.is_move() && consumer.group.is_none() && !self.ending => {
                consumer.migrating = true;
                cx.set_timer(Timer::Lag(self.id, subscription), None);
                cx.set_timer(
                    Timer::ConsumerMigration(self.id, subscription),
                    Some(cx.now() + limits::MOVE_GRACE),
                );
            }
            _ => self.end(subscription, End::Down(reason), cx),
        }
    }

    /// Handles the end of a subscriber's link. If a worker's channel is still open, the link drains.
    pub(in crate::streams) fn on_disconnected(
        &mut self,
        subscription: SubscriptionId,
        cx: &mut Cx<'_>,
    ) {
        if let Some(consumer) = self.consumers.get_mut(&subscription) {
            consumer.is_on_old_link = consumer.group.is_some();
            self.move_if_idle(subscription, cx);
        }
    }

    /// Ends a subscription.
    pub(in crate::streams) fn end(
        &mut self,
        subscription: SubscriptionId,
        how: End,
        cx: &mut Cx<'_>,
    ) {
        let Some(consumer) = self.consumers.remove(&subscription) else { return };
        cx.shared.subscribers.remove(&consumer.peer, &(self.id, subscription));
        cx.shared.timers.cancel(&Timer::Lag(self.id, subscription));
        cx.shared.timers.cancel(&Timer::ConsumerMigration(self.id, subscription));
        cx.shared.timers.cancel(&Timer::RecheckConsumer(self.id, subscription));
        let of = (Direction::Out, self.config.stream, consumer.peer);
        let mut is_refused = false;
        match how {
            End::Close(code) => {
                cx.refused(of, By::Us, code);
                cx.close(consumer.channel, code);
            }
            End::Down(DownReason::Closed(code)) if code.denies_access() => {
                cx.refused(of, By::Them, code);
                is_refused = true;
            }
            End::Down(DownReason::Local(code)) if code.denies_access() => {
                self.audience.set_access(&consumer.entry, Access::NotAdmitted, &self.log, cx);
            }
            End::Down(_) => {}
        }
        // After the refusal above, which may have added the peer to the audience.
        self.on_subscriber_left(&consumer, cx);
        let (owner, mut reason) = (self.owner(), how.reason());
        if consumer.group.is_some() && matches!(how, End::Down(_)) && reason == EndReason::Closed {
            // A worker closes gracefully, so that its last acknowledgements arrive.
            reason = EndReason::Cancelled;
        }
        cx.shared.succession.on_end(self.config.stream, subscription, reason, cx.env.now.mono);
        self.report_if_cut_off(subscription, &consumer, cx);
        cx.publish(Change::ChannelGone { owner, subscription, reason });
        if let Some(group) = &consumer.group {
            let cause = match reason {
                EndReason::NotAllowed if is_refused => VacancyCause::RefusedBy(consumer.peer),
                EndReason::NotAllowed => VacancyCause::NoneAllowed,
                _ => VacancyCause::Left(consumer.peer),
            };
            self.on_worker_gone(group, subscription, cause, cx);
        } else if reason == EndReason::LinkLost && !self.is_cut_off {
            self.await_reconnect(subscription, &consumer, cx);
        }
        // A consumer that is now expected back keeps its items in flight.
        if self.disconnected.peer_of(subscription).is_none()
            && let Some(unacknowledged) = &mut self.unacknowledged
        {
            // A consumer that was too slow or was refused may still resume.
            unacknowledged.give_up(subscription, cx.now() + limits::RETURN, cx);
        }
        if consumer.group.is_none() && reason != EndReason::Cancelled {
            self.reported_gaps.add(consumer.peer, consumer.cursor.seq, consumer.gaps);
        }
        // Last, because the subscriber may have been the one that held the window shut.
        self.update_online(cx);
        self.open_window(cx);
    }

    /// Tells the parts that a subscriber was removed. None of them depends on another here.
    fn on_subscriber_left(&mut self, consumer: &Outgoing, cx: &mut Cx<'_>) {
        self.window.keep_buffer_for(consumer, cx);
        self.audience.on_subscriber_left(&consumer.peer, &self.log, cx);
        if self.total.is_some() {
            self.linger.on_served(consumer.peer);
        }
        if self.closing {
            cx.set_timer(Timer::Successors(self.config.stream, self.id), Some(cx.now()));
        }
        if self.consumers.len() + 1 >= self.config.max_consumers {
            self.beginnings.on_place_freed(consumer.known());
        }
        if let Some(retention) = &mut self.retention {
            retention.on_subscriber_left();
        }
    }

    /// STR-28: starts waiting for a disconnected consumer that had items in flight.
    fn await_reconnect(
        &mut self,
        subscription: SubscriptionId,
        consumer: &Outgoing,
        cx: &mut Cx<'_>,
    ) {
        let disconnected =
            DisconnectedConsumer::new(&consumer.entry, consumer.gaps.from, consumer.known());
        if !self.ending && self.disconnected.add(subscription, disconnected) {
            cx.shared.subscribers.add(disconnected.peer, (self.id, subscription));
            cx.set_timer(
                Timer::DisconnectedConsumer(self.id, subscription),
                Some(cx.now() + limits::RETURN),
            );
        } else {
            self.report_missed(disconnected.peer, disconnected.first_unconfirmed, cx);
        }
    }

    /// STR-28: stops waiting for a disconnected consumer that did not reconnect in time.
    pub(in crate::streams) fn stop_waiting(
        &mut self,
        subscription: SubscriptionId,
        cx: &mut Cx<'_>,
    ) {
        if let Some(disconnected) = self.disconnected.remove(subscription) {
            cx.set_timer(Timer::DisconnectedConsumer(self.id, subscription), None);
            if let Some(unacknowledged) = &mut self.unacknowledged {
                unacknowledged.give_up(subscription, cx.now(), cx);
            }
            cx.shared.subscribers.remove(&disconnected.peer, &(self.id, subscription));
            self.report_missed(disconnected.peer, disconnected.first_unconfirmed, cx);
        }
    }
}
