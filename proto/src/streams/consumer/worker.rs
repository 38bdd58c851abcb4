//! The worker side of a consumer group: receiving jobs and acknowledging them.

use bytes::Bytes;

use super::Consumer;
use crate::{
    ids::{PeerId, SubscriptionId},
    streams::{
        Change, Claim, EndReason, JobStatus, JobUpdate, Jobs, Report,
        context::{Cx, Timer},
        frames::{self, Credit, Notice, Order, Settle, Violation},
        item,
    },
    wire::CloseCode,
};

impl Consumer {
    /// Unsubscribes from a producer because the handle was dropped. A worker's pending
    /// acknowledgements are sent first.
    pub(super) fn unsubscribe_gracefully(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let (Some(channel), Some(unacked)) = (incoming.channel(), &mut incoming.unacked) else {
            return self.leave(peer, EndReason::Cancelled, cx);
        };
        while let Some((head, body)) = unacked.next_control_frame() {
            cx.write(channel, head, body);
        }
        self.leave_with(peer, EndReason::Cancelled, CloseCode::GRACEFUL_SHUTDOWN, cx);
    }

    /// STR-29: handles a `JOBS` frame, whose items are assigned to this worker only.
    pub(super) fn on_jobs(
        &mut self,
        peer: &PeerId,
        payload: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        let at = incoming.position().filter(|_| incoming.is_active()).ok_or(Violation)?;
        let unacked = incoming.unacked.as_mut().ok_or(Violation)?;
        let (first, items, deliveries, data) = frames::read_jobs(payload).map_err(|_| Violation)?;
        let mut payloads = alloc::vec::Vec::new();
        for item in item::Items::new(data.clone()) {
            payloads.push(item.map_err(|_| Violation)?.len() as u64);
        }
        if payloads.len() != items as usize {
            return Err(Violation);
        }
        let bytes: u64 = payloads.iter().sum();
        unacked.take(first, deliveries, payloads.into_iter())?;
        // A redelivered job that was already confirmed is acknowledged without the application.
        if items == 1 && unacked.has_done(first, deliveries) {
            self.send_control(peer, cx);
            return Ok(());
        }
        let gated = deliveries > 1;
        incoming.count(u64::from(items), bytes);
        let (subscription, incarnation) = (incoming.subscription, at.incarnation);
        let Credit { items: all, bytes } = incoming.delivered;
        let (owner, consumer) = (self.owner(), self.id);
        let jobs =
            Jobs { consumer, subscription, incarnation, first, items, deliveries, gated, data };
        cx.shared.reports.jobs.push(Report::Jobs(jobs));
        let next = first + u64::from(items);
        cx.publish(Change::Progress { owner, subscription, items: all, bytes, next, before: 0 });
        Ok(())
    }

    /// STR-31: forwards the application's acknowledgements or rejections to the producer.
    pub(in crate::streams) fn on_settled(
        &mut self,
        subscription: SubscriptionId,
        incarnation: u64,
        ack: Settle,
        cx: &mut Cx<'_>,
    ) {
        let Some(peer) = self.subscriptions.get(&subscription).copied() else { return };
        let Some(incoming) = self.producers.get_mut(&peer) else { return };
        if incoming.position().is_some_and(|at| at.incarnation == incarnation)
            && let Some(unacked) = &mut incoming.unacked
        {
            unacked.settle(ack);
            let done = if ack.done { ack.last.saturating_sub(ack.first) + 1 } else { 0 };
            self.tune(&peer, Credit { items: done, bytes: 0 }, cx);
            self.send_control(&peer, cx);
        }
    }

    /// STR-35, STR-36: passes a producer's `ORDER` frame (proceed or recall) to the host.
    pub(super) fn on_order(
        &self,
        peer: &PeerId,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get(peer).filter(|it| it.is_active()).ok_or(Violation)?;
        let unacked = incoming.unacked.as_ref().ok_or(Violation)?;
        let incarnation = incoming.position().ok_or(Violation)?.incarnation;
        let (consumer, subscription) = (self.id, incoming.subscription);
        let report = match frames::read(payload).map_err(|_| Violation)? {
            Order::Recall => Some(Report::Recall { consumer, subscription }),
            // The job may have been released or confirmed meanwhile.
            Order::Proceed(number) => unacked.deliveries(number).map(|deliveries| {
                let claim = Claim { subscription, incarnation, number, deliveries };
                Report::Job { consumer, claim, status: JobStatus::Granted }
            }),
        };
        cx.shared.reports.jobs.extend(report);
        Ok(())
    }

    /// Starts or releases a job, or sets its deadline. Has no effect on a delivery that has ended.
    pub(in crate::streams) fn update_job(
        &mut self,
        claim: Claim,
        update: JobUpdate,
        cx: &mut Cx<'_>,
    ) {
        let (consumer, number) = (self.id, claim.number);
        let peer = self.subscriptions.get(&claim.subscription).copied();
        let incoming = peer.and_then(|peer| self.producers.get_mut(&peer));
        let unacked = incoming
            .filter(|it| it.position().is_some_and(|at| at.incarnation == claim.incarnation))
            .and_then(|incoming| incoming.unacked.as_mut())
            .filter(|unacked| unacked.deliveries(number) == Some(claim.deliveries));
        match (update, unacked.zip(peer)) {
            (JobUpdate::Start, unacked) => {
                if !unacked.is_some_and(|(unacked, _)| unacked.start(number)) {
                    let status = JobStatus::Revoked;
                    cx.shared.reports.jobs.push(Report::Job { consumer, claim, status });
                }
            }
            (JobUpdate::Release, Some((unacked, _))) => unacked.release(number),
            (JobUpdate::Deadline(after), Some((unacked, peer))) => {
                unacked.extend(number, cx.now() + after);
                cx.set_timer(Timer::Ack(consumer, peer), unacked.deadline());
            }
            (_, None) => {}
        }
        if let Some(peer) = peer {
            self.send_control(&peer, cx);
        }
    }

    /// STR-35: asks a producer for jobs again.
    pub(in crate::streams) fn resume(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(peer) = self.subscriptions.get(&subscription).copied() else { return };
        let incoming = self.producers.get_mut(&peer).filter(|incoming| incoming.is_active());
        if let Some(unacked) = incoming.and_then(|incoming| incoming.unacked.as_mut()) {
            unacked.notify(Notice::Resume);
            self.send_control(&peer, cx);
        }
    }

    /// STR-38: returns the jobs whose acknowledgement deadline has passed.
    pub(in crate::streams) fn expire_jobs(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let (Some(at), Some(unacked)) = (incoming.position(), &mut incoming.unacked) else {
            return;
        };
        let (consumer, subscription) = (self.id, incoming.subscription);
        while let Some((number, deliveries)) = unacked.expire(cx.now()) {
            let claim = Claim { subscription, incarnation: at.incarnation, number, deliveries };
            cx.shared.reports.jobs.push(Report::Job {
                consumer,
                claim,
                status: JobStatus::TimedOut,
            });
        }
        cx.set_timer(Timer::Ack(consumer, *peer), unacked.deadline());
        self.send_control(peer, cx);
    }
}
