//! A consumer that is one of several workers: it gets a part of the items, and says what became of each.

use alloc::string::String;

use bytes::Bytes;

use super::Consumer;
use crate::{
    ids::{PeerId, SubscriptionId},
    refusals::By,
    streams::{
        Change, Claim, ConsumerConfig, EndReason, JobStatus, JobUpdate, Jobs, Report,
        context::{Cx, Timer, Way},
        frames::{self, Credit, Notice, Order, Settle, Share, Violation},
        incoming::{Incoming, Phase},
        item,
    },
    wire::{CloseCode, Head},
};

/// The frame that opens the channel to a producer.
pub(super) fn first_frame(
    incoming: &mut Incoming,
    config: &ConsumerConfig,
    crew: Option<&String>,
    tracked: bool,
) -> (Head, Bytes) {
    let subscribe = incoming.subscribe(config);
    let Some(crew) = crew.cloned() else {
        return frames::message(frames::SUBSCRIBE, &subscribe);
    };
    let (stream, window) = (subscribe.stream, subscribe.window);
    let known = subscribe.resume.map(|at| at.incarnation);
    let tracked = tracked && frames::tracks(&incoming.entry);
    if let Some(held) = &mut incoming.held {
        held.tracked = tracked;
    }
    let kind = if tracked { frames::SHARE_TRACKED } else { frames::SHARE };
    frames::message(kind, &Share { stream, window, known, crew, tracked })
}

impl Consumer {
    /// Leaves a producer because the handle is gone. A worker's last words are still sent.
    pub(super) fn take_leave(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let (Some(channel), Some(held)) = (incoming.channel(), &mut incoming.held) else {
            return self.leave(peer, EndReason::Cancelled, cx);
        };
        while let Some((head, body)) = held.next_word() {
            cx.write(channel, head, body);
        }
        self.leave_with(peer, EndReason::Cancelled, CloseCode::GRACEFUL_SHUTDOWN, cx);
    }

    /// STR-30: takes nothing from a producer that would send everything to each worker.
    pub(super) fn refuse_unshared(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        incoming.phase = Phase::Waiting;
        cx.refused((Way::In, self.config.stream, *peer), By::Us, CloseCode::STREAM_NOT_SHARED);
        self.hide(peer, EndReason::NotShared, cx);
    }

    /// STR-29: takes items that nobody else has.
    pub(super) fn on_jobs(
        &mut self,
        peer: &PeerId,
        payload: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        let at = incoming.position().filter(|_| incoming.is_active()).ok_or(Violation)?;
        let held = incoming.held.as_mut().ok_or(Violation)?;
        let (first, items, deliveries, data) = frames::read_jobs(payload).map_err(|_| Violation)?;
        let mut payloads = alloc::vec::Vec::new();
        for item in item::Items::new(data.clone()) {
            payloads.push(item.map_err(|_| Violation)?.len() as u64);
        }
        if payloads.len() != items as usize {
            return Err(Violation);
        }
        let bytes: u64 = payloads.iter().sum();
        held.take(first, deliveries, payloads.into_iter())?;
        // What was done before comes back by itself.
        if items == 1 && held.has_done(first, deliveries) {
            self.say(peer, cx);
            return Ok(());
        }
        let gated = held.tracked && deliveries > 1;
        incoming.count(u64::from(items), bytes);
        let (subscription, incarnation) = (incoming.subscription, at.incarnation);
        let Credit { items: all, bytes } = incoming.delivered;
        let (owner, consumer) = (self.owner(), self.id);
        let jobs =
            Jobs { consumer, subscription, incarnation, first, items, deliveries, gated, data };
        cx.shared.jobs.push_back(Report::Jobs(jobs));
        let next = first + u64::from(items);
        cx.publish(Change::Progress { owner, subscription, items: all, bytes, next, before: 0 });
        Ok(())
    }

    /// STR-31: passes on what the application says of its items.
    pub(in crate::streams) fn on_settled(
        &mut self,
        subscription: SubscriptionId,
        incarnation: u64,
        word: Settle,
        cx: &mut Cx<'_>,
    ) {
        let Some(peer) = self.subscriptions.get(&subscription).copied() else { return };
        let Some(incoming) = self.producers.get_mut(&peer) else { return };
        if incoming.position().is_some_and(|at| at.incarnation == incarnation)
            && let Some(held) = &mut incoming.held
        {
            held.settle(word);
            self.say(&peer, cx);
        }
    }

    /// STR-35, STR-36: passes an order of the producer to the host.
    pub(super) fn on_order(
        &self,
        peer: &PeerId,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get(peer).filter(|it| it.is_active()).ok_or(Violation)?;
        let held = incoming.held.as_ref().filter(|held| held.tracked).ok_or(Violation)?;
        let incarnation = incoming.position().ok_or(Violation)?.incarnation;
        let (consumer, subscription) = (self.id, incoming.subscription);
        let report = match frames::read(payload).map_err(|_| Violation)? {
            Order::Recall => Some(Report::Recall { consumer, subscription }),
            // The job may have been released or confirmed meanwhile.
            Order::Proceed(number) => held.deliveries(number).map(|deliveries| {
                let claim = Claim { subscription, incarnation, number, deliveries };
                Report::Job { consumer, claim, status: JobStatus::Granted }
            }),
        };
        cx.shared.jobs.extend(report);
        Ok(())
    }

    /// Starts or releases a job, or sets its deadline. A delivery that is over stays over.
    pub(in crate::streams) fn update_job(
        &mut self,
        claim: Claim,
        update: JobUpdate,
        cx: &mut Cx<'_>,
    ) {
        let (consumer, number) = (self.id, claim.number);
        let peer = self.subscriptions.get(&claim.subscription).copied();
        let incoming = peer.and_then(|peer| self.producers.get_mut(&peer));
        let held = incoming
            .filter(|it| it.position().is_some_and(|at| at.incarnation == claim.incarnation))
            .and_then(|incoming| incoming.held.as_mut())
            .filter(|held| held.deliveries(number) == Some(claim.deliveries));
        match (update, held.zip(peer)) {
            (JobUpdate::Start, held) => {
                if !held.is_some_and(|(held, _)| held.start(number)) {
                    let status = JobStatus::Revoked;
                    cx.shared.jobs.push_back(Report::Job { consumer, claim, status });
                }
            }
            (JobUpdate::Release, Some((held, _))) => held.release(number),
            (JobUpdate::Deadline(after), Some((held, peer))) => {
                held.extend(number, cx.now() + after);
                cx.set_timer(Timer::Ack(consumer, peer), held.deadline());
            }
            (_, None) => {}
        }
        if let Some(peer) = peer {
            self.say(&peer, cx);
        }
    }

    /// STR-35: asks a producer for jobs again.
    pub(in crate::streams) fn resume(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(peer) = self.subscriptions.get(&subscription).copied() else { return };
        let incoming = self.producers.get_mut(&peer).filter(|incoming| incoming.is_active());
        if let Some(held) = incoming.and_then(|incoming| incoming.held.as_mut()) {
            held.notify(Notice::Resume);
            self.say(&peer, cx);
        }
    }

    /// STR-38: returns the jobs whose acknowledgement deadline has passed.
    pub(in crate::streams) fn expire_jobs(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let (Some(at), Some(held)) = (incoming.position(), &mut incoming.held) else { return };
        let (consumer, subscription) = (self.id, incoming.subscription);
        while let Some((number, deliveries)) = held.expire(cx.now()) {
            let claim = Claim { subscription, incarnation: at.incarnation, number, deliveries };
            cx.shared.jobs.push_back(Report::Job { consumer, claim, status: JobStatus::TimedOut });
        }
        cx.set_timer(Timer::Ack(consumer, *peer), held.deadline());
        self.say(peer, cx);
    }
}
