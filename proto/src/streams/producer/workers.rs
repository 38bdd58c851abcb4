//! The subscriptions of workers: passes their frames to their consumer group, and assigns jobs.

use alloc::{sync::Arc, vec::Vec};

use super::{
    Producer,
    consumer_groups::{Patience, announce_skipped, order, vacancy},
};
use crate::{
    discovery::PeerEntry,
    ids::{ChannelId, SubscriptionId},
    limits,
    streams::{
        consumer_group::VacancyCause,
        context::Cx,
        frames::{self, Credit, Notice, Order, Resize, Settle, Share, Undecodable},
        outgoing_subscription::Outgoing,
        terms::End,
    },
    support::paths::DownReason,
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
        let Share { window, ref group, .. } = *share;
        if !is_worker_window(window) || group.len() > limits::CONSUMER_GROUP_NAME {
            return Err(CloseCode::PROTOCOL_VIOLATION);
        }
        let start = self.start_for(&entry.id(), share.wait, cx);
        // A worker that returns has had the first items, even if its group was evicted since.
        let first_start = start.filter(|_| share.known != Some(self.incarnation));
        let retention = self.retention.as_mut();
        let name = self.groups.open(
            group,
            first_start,
            retention,
            self.config.max_deliveries,
            &self.log,
            cx,
        );
        let name = name.ok_or(CloseCode::STREAM_NO_CAPACITY)?;
        let cursor = self.groups.by_name()[&name].cursor;
        let peer = entry.id();
        let mut worker = Outgoing::new(entry, channel, reader, window, (cursor, self.config.kind));
        worker.group = Some(Arc::clone(&name));
        cx.mark_jobs(channel);
        // Items of a worker have no order, so there is no first one.
        let subscription = self.register(None, worker, 0, cx);
        if let Some(group) = self.groups.get_mut(&name) {
            let refused = share.wait.and_then(|wait| wait.refused);
            let allowed = refused.and(start).map(|start| start.first);
            group.end_vacancy(peer, self.audience.withheld_from(&peer), allowed, &self.log);
            group.join(subscription, peer, window, cx.now());
            if let Some(start) = first_start.filter(|it| it.due < group.first_due) {
                let last = core::mem::replace(&mut group.first_due, start.due) - 1;
                announce_skipped(self.id, subscription, (start.due, last), &mut self.consumers, cx);
            }
        }
        self.recheck(subscription, cx);
        self.advance_groups(cx);
        Ok(subscription)
    }

    /// Resumes assigning jobs to a worker whose channel has room again.
    #[inline(never)]
    pub(super) fn unblock(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(worker) = self.consumers.get(&subscription) else { return };
        let group = worker.group.as_ref().and_then(|name| self.groups.get_mut(name));
        if let Some(group) = group {
            group.block(subscription, worker.is_channel_full());
            self.advance_groups(cx);
        }
    }

    /// Handles a frame from a worker.
    #[inline(never)]
    pub(super) fn on_worker_frame(
        &mut self,
        subscription: SubscriptionId,
        kind: u8,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) {
        let Some(worker) = self.consumers.get_mut(&subscription) else { return };
        let Some(group) = worker.group.as_ref().and_then(|name| self.groups.get_mut(name)) else {
            return;
        };
        let (end, now) = (self.log.next(), cx.now());
        let is_valid = |Settle { first, last, .. }: &Settle| {
            first <= last && *last < end && last - first < limits::WORKER_JOBS_MAX
        };
        match kind {
            frames::SETTLE => match frames::read(payload).ok().filter(is_valid) {
                Some(settle) => group.settle(subscription, settle, now),
                None => return self.on_violation(subscription, cx),
            },
            frames::NOTICE => match frames::read(payload) {
                Ok(Notice::Start(number)) => {
                    if group.start(subscription, number) {
                        order(worker, Order::Proceed(number), cx);
                    }
                }
                Ok(Notice::Release(number)) => group.release(subscription, number, now),
                Ok(Notice::Resume) => group.resume(subscription),
                Ok(Notice::LateAck(number)) => group.confirm_late(number),
                Err(_) => return self.on_violation(subscription, cx),
            },
            frames::RESIZE => match frames::read(payload) {
                Ok(Resize { window, .. }) if is_worker_window(window) => {
                    group.resize(subscription, window)
                }
                _ => return self.on_violation(subscription, cx),
            },
            frames::UNDECODABLE => {
                if let Ok(Undecodable { last, .. }) = frames::read(payload) {
                    group.reject(subscription, last);
                }
                return self.on_control_frame(subscription, kind, payload, cx);
            }
            _ => return self.on_violation(subscription, cx),
        }
        self.move_if_idle(subscription, cx);
        self.advance_groups(cx);
    }

    /// STR-31: redelivers the jobs of a worker that has left.
    pub(super) fn on_worker_gone(
        &mut self,
        name: &Arc<str>,
        subscription: SubscriptionId,
        cause: VacancyCause,
        cx: &mut Cx<'_>,
    ) {
        let vacancy = vacancy(self.log.next(), cause, self.retention.is_some());
        if let Some(group) = self.groups.get_mut(name) {
            group.leave(subscription, cx.env.now.mono);
            if group.is_empty() {
                group.vacancy = vacancy;
            }
            self.advance_groups(cx);
        }
    }

    /// Assigns requeued jobs, and ends the consumer groups that have finished.
    fn advance_groups(&mut self, cx: &mut Cx<'_>) {
        self.assign_jobs(cx);
        self.open_window(cx);
        if self.closing {
            self.finish_groups(cx);
        }
    }

    pub(super) fn assign_jobs(&mut self, cx: &mut Cx<'_>) {
        let Self { groups, log, spans, consumers, unacknowledged, .. } = self;
        groups.assign(log, spans, consumers, unacknowledged, cx);
    }

    pub(in crate::streams) fn on_groups_timer(&mut self, cx: &mut Cx<'_>) {
        for worker in self.groups.silent_workers(cx.now()) {
            self.end(worker, End::Close(CloseCode::STREAM_TOO_SLOW), cx);
        }
        self.groups.on_timer(self.patience(), &self.log, &mut self.consumers, cx);
        // Jobs may be due again, and a group that is no longer waited for frees the window.
        self.assign_jobs(cx);
        self.open_window(cx);
    }

    fn patience(&self) -> Patience {
        let is_shut = self.window.is_shut();
        let is_waiting = is_shut || self.awaited.is_some();
        match self.total {
            _ if self.closing => Patience::Closing,
            // A sealed producer finds no new workers, and closes only when its last item is offered.
            Some(total) => Patience::Sealed { total },
            None if is_waiting && self.disconnects_stalled() && self.has_idle_consumer() => {
                let slowest = is_shut.then(|| self.slowest().seq);
                Patience::Blocking { slowest, flushed: self.awaited }
            }
            None => Patience::Unlimited,
        }
    }

    /// Returns `true` if a connected consumer or worker has been sent everything, and waits for more.
    fn has_idle_consumer(&self) -> bool {
        self.consumers.values().any(|consumer| {
            let cursor = self.groups.of(consumer).map_or(consumer.cursor, |group| group.cursor);
            cursor.seq >= self.log.next()
        })
    }

    /// Updates the consumer groups' timer after each step, and reports changed job counts to the
    /// host.
    #[inline]
    pub(in crate::streams) fn update_groups_timer(&mut self, cx: &mut Cx<'_>) {
        // Most producers have no consumer groups, and this is on the hot path.
        if self.groups.are_active() {
            self.groups.settle(
                self.patience(),
                self.window.is_shut(),
                &self.log,
                &self.consumers,
                cx,
            );
        }
    }

    /// STR-33: ends the subscriptions of consumer groups that have confirmed every item.
    pub(super) fn finish_groups(&mut self, cx: &mut Cx<'_>) {
        // STR-53: the flush of retained items needs the groups that have confirmed them.
        self.ask(cx);
        let end = self.log.next();
        let done = self.groups.by_name().iter().filter(|(_, group)| group.has_done(end));
        for name in done.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let Some(group) = self.groups.end(&name) else { continue };
            for worker in group.workers() {
                // A shutdown that timed out leaves items that were never offered.
                let consumer = self.consumers.get_mut(&worker);
                if let Some(consumer) = consumer.filter(|_| self.total == Some(end)) {
                    consumer.notify(frames::END, &0_u64, cx);
                }
                self.end(worker, End::Close(CloseCode::GRACEFUL_SHUTDOWN), cx);
            }
        }
    }

    /// Makes a worker subscribe again on the new link, once it holds no job. Until then it gets
    /// further jobs, because it may need those to finish the ones that it has.
    pub(super) fn move_if_idle(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(worker) = self.consumers.get(&subscription) else { return };
        if !worker.is_on_old_link {
            return;
        }
        if !self.groups.of(worker).is_some_and(|group| group.is_busy(subscription)) {
            cx.close(worker.channel, CloseCode::MOVED);
            self.end(subscription, End::Down(DownReason::Local(CloseCode::MOVED)), cx);
        }
    }
}

/// Returns whether a worker may ask for this window.
fn is_worker_window(window: Credit) -> bool {
    (1..=limits::WORKER_JOBS_MAX).contains(&window.items)
        && (1..=limits::GRANT_BYTES).contains(&window.bytes)
}
