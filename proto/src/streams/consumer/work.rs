//! A consumer that is one of several workers: it gets a part of the items, and says what became of each.

use alloc::string::String;

use bytes::Bytes;

use super::Consumer;
use crate::{
    ids::{PeerId, SubscriptionId},
    refusals::By,
    streams::{
        Change, ConsumerConfig, EndReason, Jobs,
        context::{Cx, Way},
        frames::{self, Credit, Settle, Share, Violation},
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
) -> (Head, Bytes) {
    let subscribe = incoming.subscribe(config);
    let Some(crew) = crew.cloned() else {
        return frames::message(frames::SUBSCRIBE, &subscribe);
    };
    let (stream, window) = (subscribe.stream, subscribe.window);
    let known = subscribe.resume.map(|at| at.incarnation);
    frames::message(frames::SHARE, &Share { stream, window, known, crew })
}

impl Consumer {
    /// Leaves a producer because the handle is gone. A worker's last words are still sent.
    pub(super) fn take_leave(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let (Some(channel), Some(held)) = (incoming.channel(), &mut incoming.held) else {
            return self.leave(peer, EndReason::Cancelled, cx);
        };
        while let Some(word) = held.next_word() {
            let (head, body) = frames::message(frames::SETTLE, &word);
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
        incoming.count(u64::from(items), bytes);
        let (subscription, incarnation) = (incoming.subscription, at.incarnation);
        let Credit { items: all, bytes } = incoming.delivered;
        let (owner, consumer) = (self.owner(), self.id);
        let jobs = Jobs { consumer, subscription, incarnation, first, items, deliveries, data };
        cx.shared.jobs.push_back(jobs);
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
}
