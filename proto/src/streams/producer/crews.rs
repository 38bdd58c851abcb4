//! Workers: consumers that share the items of a producer, each of which goes to one of them.

use alloc::{sync::Arc, vec::Vec};

use super::{Outgoing, Producer};
use crate::{
    discovery::PeerEntry,
    ids::{ChannelId, PeerId, SubscriptionId},
    limits,
    streams::{
        Action, Change, Counter, Criteria, DeadJob,
        context::{Cx, Timer},
        crew::{Crew, Dead, Handout},
        frames::{self, Credit, Notice, Order, Settle, Share, Subscribe, Undecodable},
        log::Cursor,
        reports::{Report, Work},
        spans,
        terms::End,
    },
    time::Instant,
    why::Reason,
    wire::{CloseCode, FrameReader},
};

impl Producer {
    /// STR-29: accepts an admitted worker, and gives it items.
    pub(in crate::streams) fn accept_worker(
        &mut self,
        entry: PeerEntry,
        channel: ChannelId,
        reader: FrameReader,
        share: &Share,
        cx: &mut Cx<'_>,
    ) -> Result<SubscriptionId, CloseCode> {
        let Share { stream, window, ref crew, tracked, .. } = *share;
        let sensible = (1..=limits::WORKER_JOBS_MAX).contains(&window.items)
            && (1..=limits::GRANT_BYTES).contains(&window.bytes)
            && crew.len() <= limits::CREW_NAME;
        if !sensible {
            return Err(CloseCode::PROTOCOL_VIOLATION);
        }
        let name = self.crew_named(crew).ok_or(CloseCode::STREAM_NO_CAPACITY)?;
        let cursor = self.crews[&name].cursor;
        let (criteria, grant) = (Criteria::default(), Credit::default());
        let subscribe = Subscribe { stream, criteria, window, grant, resume: None, replay: 0 };
        let (peer, begin) = (entry.id(), (cursor, self.config.kind));
        let mut worker = Outgoing::new(peer, entry, channel, reader, &subscribe, begin)
            .map_err(|_| CloseCode::PROTOCOL_VIOLATION)?;
        worker.crew = Some(Arc::clone(&name));
        // Items of a worker have no order, so there is no first one.
        let subscription = self.enlist(None, worker, 0, cx);
        if let Some(crew) = self.crews.get_mut(&name) {
            crew.join(subscription, peer, window, tracked, cx.now());
        }
        self.check_tickets(subscription, cx);
        self.deal_all(cx);
        self.open_window(cx);
        Ok(subscription)
    }

    /// The name of a crew that is there now, if there is room for it.
    fn crew_named(&mut self, name: &str) -> Option<Arc<str>> {
        if let Some((name, _)) = self.crews.get_key_value(name) {
            return Some(Arc::clone(name));
        }
        if self.crews.len() >= limits::CREWS {
            let end = self.log.next();
            let idle = self.crews.iter().filter(|(_, crew)| crew.is_empty() && crew.has_done(end));
            let longest = idle.min_by_key(|(_, crew)| crew.empty_since)?.0.clone();
            self.crews.remove(&longest);
        }
        let name: Arc<str> = name.into();
        self.crews.insert(Arc::clone(&name), Crew::new(self.log.end(), self.max_deliveries));
        Some(name)
    }

    /// The peers that consume, each with its state for `why`.
    pub(in crate::streams) fn peers(&self) -> impl Iterator<Item = (PeerId, Reason)> + '_ {
        self.consumers.iter().map(|(id, consumer)| {
            let crew = consumer.crew.as_ref().and_then(|name| self.crews.get(name));
            (consumer.peer, crew.map_or(Reason::Connected, |crew| crew.reason(*id)))
        })
    }

    /// STR-33: true if a closing producer still has something for a worker that lost its link.
    pub(super) fn expects_worker(&self, share: &Share) -> bool {
        share.known == Some(self.incarnation) && self.crews.contains_key(share.crew.as_str())
    }

    /// Hands out what there is to all crews, and reports their dead letters.
    #[inline(never)]
    pub(super) fn deal_all(&mut self, cx: &mut Cx<'_>) {
        let mut crews = core::mem::take(&mut self.crews);
        for (name, crew) in &mut crews {
            for Dead { number, deliveries, reason, item: data } in crew.dead.drain(..) {
                let (producer, workers) = (self.id, Arc::clone(name));
                let job = DeadJob { producer, workers, number, deliveries, reason, data };
                cx.shared.dead.push_back(job);
            }
            self.deal(crew, cx);
        }
        self.crews = crews;
    }

    /// STR-29: hands out items to the workers of a crew, while there are items and room.
    fn deal(&mut self, crew: &mut Crew, cx: &mut Cx<'_>) {
        let (stream, owner) = (self.config.stream, self.owner());
        while let Some(Handout { to: subscription, deliveries, items, gap }) =
            crew.deal(&self.log, cx.env.now.mono)
        {
            let Some(worker) = self.consumers.get_mut(&subscription) else { return };
            if let Some((first, last)) = gap {
                cx.publish(Change::Gap { owner, subscription, first, last });
            }
            if let Some(unsent) = &mut self.unsent {
                unsent.remove(items.first, items.first + u64::from(items.items));
            }
            self.repeats += u64::from(deliveries > 1);
            spans::send(&self.spans, (items.first, items.items), worker, cx);
            let head = frames::jobs_head(items.first, items.items, deliveries, items.data.len());
            worker.owe(head.len() + items.data.len());
            crew.block(subscription, worker.is_in_debt());
            worker.cursor = crew.cursor;
            worker.sent.items += u64::from(items.items);
            worker.sent.bytes += items.payload;
            cx.write(worker.channel, head, items.data);
            let (count, bytes) = (items.items, items.payload as u32);
            cx.out.push(Action::Count(Counter::Sent { stream, items: count, bytes }));
            // No item waits for this worker: what it has no room for goes to others.
            let (Credit { items, bytes }, next, before) = (worker.sent, u64::MAX, u64::MAX);
            cx.publish(Change::Progress { owner, subscription, items, bytes, next, before });
        }
    }

    /// Goes on with a worker whose channel takes more.
    #[inline(never)]
    pub(super) fn unblock(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(worker) = self.consumers.get(&subscription) else { return };
        let crew = worker.crew.as_ref().and_then(|name| self.crews.get_mut(name));
        if let Some(crew) = crew {
            crew.block(subscription, worker.is_in_debt());
            self.go_on(cx);
        }
    }

    /// Reads a frame of a worker.
    #[inline(never)]
    pub(super) fn on_worker_frame(
        &mut self,
        subscription: SubscriptionId,
        kind: u8,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) {
        let Some(worker) = self.consumers.get_mut(&subscription) else { return };
        let Some(crew) = worker.crew.as_ref().and_then(|name| self.crews.get_mut(name)) else {
            return;
        };
        let (end, now) = (self.log.next(), cx.now());
        let sensible = |Settle { first, last, .. }: &Settle| {
            first <= last && *last < end && last - first < limits::WORKER_JOBS_MAX
        };
        match kind {
            frames::SETTLE => match frames::read(payload).ok().filter(sensible) {
                Some(settle) => crew.settle(subscription, settle, now),
                None => return self.on_violation(subscription, cx),
            },
            frames::NOTICE if crew.is_tracked(subscription) => match frames::read(payload) {
                Ok(Notice::Start(number)) => {
                    if crew.start(subscription, number) {
                        order(worker, Order::Proceed(number), cx);
                    }
                }
                Ok(Notice::Release(number)) => crew.release(subscription, number, now),
                Ok(Notice::Resume) => crew.resume(subscription),
                Ok(Notice::LateAck(number)) => crew.confirm_late(number),
                Err(_) => return self.on_violation(subscription, cx),
            },
            frames::UNDECODABLE => {
                if let Ok(Undecodable { last, .. }) = frames::read(payload) {
                    crew.reject(subscription, last);
                }
                return self.on_word(subscription, kind, payload, cx);
            }
            _ => return self.on_violation(subscription, cx),
        }
        self.go_on(cx);
    }

    /// STR-31: gives the items of a worker that has gone to others.
    pub(super) fn on_worker_gone(
        &mut self,
        name: &Arc<str>,
        subscription: SubscriptionId,
        cx: &mut Cx<'_>,
    ) {
        if let Some(crew) = self.crews.get_mut(name) {
            crew.leave(subscription, cx.env.now.mono);
            self.go_on(cx);
        }
    }

    /// Hands out what became free, and ends what is done.
    fn go_on(&mut self, cx: &mut Cx<'_>) {
        self.deal_all(cx);
        self.open_window(cx);
        if self.closing {
            self.conclude_crews(cx);
        }
    }

    /// STR-32: the place of the slowest crew that the producer waits for, if it is before `slowest`.
    #[inline(never)]
    pub(super) fn slowest_crew(&self, slowest: Cursor) -> Cursor {
        let holding = self.crews.values().filter(|crew| crew.holds).map(|crew| crew.cursor);
        holding.chain([slowest]).min_by_key(|cursor| cursor.seq).unwrap_or(slowest)
    }

    /// Serves the timer of crews: items are due again, or workers have stalled or were away for long.
    pub(in crate::streams) fn look_at_crews(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        for stalled in self.crews.values_mut().flat_map(|crew| crew.check(now)) {
            if let Some(worker) = self.consumers.get_mut(&stalled) {
                order(worker, Order::Recall, cx);
            }
        }
        for name in self.crews.keys().cloned().collect::<Vec<_>>() {
            let over = self.patience_ends(&self.crews[&name]).is_some_and(|at| at <= now);
            if over && self.closing {
                self.give_up_crew(&name, cx);
            } else if over && let Some(crew) = self.crews.get_mut(&name) {
                crew.holds = false;
                tracing::info!(
                    stream = %self.config.stream, workers = %name,
                    "all workers of this name have gone; what leaves the producer's tail from now on is lost to them"
                );
            }
        }
        self.deal_all(cx);
        self.open_window(cx);
    }

    /// When the producer stops waiting for the workers of an empty crew.
    fn patience_ends(&self, crew: &Crew) -> Option<Instant> {
        let since = crew.empty_since?;
        if self.closing {
            return Some(since + limits::RETURN);
        }
        (crew.holds && self.is_impatient()).then(|| since + limits::CREW_AWAY)
    }

    /// Sets the timer of crews behind each step, and tells the host what became different.
    #[inline]
    pub(in crate::streams) fn watch_crews(&mut self, cx: &mut Cx<'_>) {
        // Most producers have none, and this is on the way of every item.
        if !self.crews.is_empty() || self.work.unconfirmed > 0 {
            self.note_work(cx);
        }
    }

    #[inline(never)]
    fn note_work(&mut self, cx: &mut Cx<'_>) {
        let unconfirmed = self.crews.values().map(|crew| crew.unconfirmed() as u64).sum();
        let shut =
            self.offered.items >= self.window.items || self.offered.bytes >= self.window.bytes;
        let slowest = self.slowest_crew(self.log.end()).seq;
        let mut others = self.consumers.values().filter(|consumer| consumer.holds());
        let waits = shut && others.all(|consumer| consumer.cursor.seq >= slowest);
        let work = Work { unconfirmed, repeated: self.repeats, waits };
        if work != self.work {
            self.work = work;
            cx.shared.reports.push(Report::Work { producer: self.id, work });
        }
        let now = cx.now();
        let due = self.crews.values().filter(|crew| !crew.is_empty());
        let due = due.flat_map(|crew| [crew.next_due(now), crew.check_at]).flatten();
        let over = self.crews.values().filter_map(|crew| self.patience_ends(crew));
        let (timer, next) = (Timer::Crews(self.id), due.chain(over).min());
        if cx.shared.timers.at(&timer) != next {
            cx.set_timer(timer, next);
        }
    }

    /// STR-33: gives workers that are gone the time to come back to a producer that closes.
    pub(super) fn close_crews(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        for crew in self.crews.values_mut().filter(|crew| crew.is_empty()) {
            crew.empty_since = Some(now);
        }
        self.conclude_crews(cx);
    }

    /// STR-33: ends the subscriptions of crews that have done everything.
    fn conclude_crews(&mut self, cx: &mut Cx<'_>) {
        let end = self.log.next();
        let done = self.crews.iter().filter(|(_, crew)| crew.has_done(end));
        for name in done.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let Some(crew) = self.crews.remove(&name) else { continue };
            for worker in crew.workers() {
                self.end(worker, End::Close(CloseCode::GRACEFUL_SHUTDOWN), cx);
            }
        }
    }

    /// STR-33: ends all crews, because the node ends.
    pub(super) fn give_up_crews(&mut self, cx: &mut Cx<'_>) {
        for name in self.crews.keys().cloned().collect::<Vec<_>>() {
            self.give_up_crew(&name, cx);
        }
    }

    /// Tells the host what the workers of a name left undone.
    fn give_up_crew(&mut self, name: &Arc<str>, cx: &mut Cx<'_>) {
        let Some(mut crew) = self.crews.remove(name) else { return };
        let (producer, next) = (self.id, self.log.next());
        let items = crew.unconfirmed() as u64 + next.saturating_sub(crew.cursor.seq);
        if items > 0 {
            self.undone_from = self.undone_from.min(crew.first_unconfirmed());
            cx.shared.reports.push(Report::Undone { producer, items });
        }
        if self.config.undelivered {
            for (_, data) in crew.take_jobs() {
                cx.out.push(Action::Undelivered { producer, items: 1, data });
            }
        }
    }
}

/// Sends an order to a tracked worker. There are at most two for each delivery, so the channel's debt stays bounded.
fn order(worker: &mut Outgoing, order: Order, cx: &mut Cx<'_>) {
    let (head, body) = frames::message(frames::ORDER, &order);
    worker.owe(head.len() + body.len());
    cx.write(worker.channel, head, body);
}
