//! Reporting the items that a consumer will not get from a producer that ended or was lost
//! (STR-41 to STR-44).
//!
//! The reports go through the queue of job reports, which never drops one.

use alloc::vec::Vec;

use super::Consumer;
use crate::{
    ids::PeerId,
    limits,
    streams::{
        EndReason, Report,
        context::{Cx, Timer},
        frames::{self, Violation},
        incoming_subscription::Incoming,
        remainder::Remainder,
    },
};

impl Consumer {
    /// STR-41: handles an `END` frame.
    pub(super) fn on_end(&mut self, peer: &PeerId, payload: &[u8]) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).filter(|it| it.is_active()).ok_or(Violation)?;
        let end: u64 = frames::read(payload).map_err(|_| Violation)?;
        if incoming.position().is_none_or(|at| end < at.next) {
            return Err(Violation);
        }
        incoming.remainder.end = Some(end);
        Ok(())
    }

    /// STR-44, STR-48: handles a `SKIPPED` frame. A worker gets it again with a redelivered job.
    pub(super) fn on_skipped(
        &mut self,
        peer: &PeerId,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).filter(|it| it.is_active()).ok_or(Violation)?;
        let (first, last): (u64, u64) = frames::read(payload).map_err(|_| Violation)?;
        if first > last || last == u64::MAX {
            return Err(Violation);
        }
        if incoming.unacked.is_none() {
            let arrival = incoming.skip(first, last)?;
            self.report(peer, arrival, cx);
        } else if core::mem::replace(&mut incoming.remainder.skipped_to, last + 1) != last + 1 {
            let (consumer, subscription, peer) = (self.id, incoming.subscription, *peer);
            cx.shared.reports.jobs.push(Report::Gap { consumer, subscription, peer, first, last });
        }
        Ok(())
    }

    /// STR-66: handles a `SUCCEEDED` or `BYPASSED` frame.
    pub(super) fn on_succession(
        &mut self,
        peer: &PeerId,
        kind: u8,
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).filter(|it| it.is_active()).ok_or(Violation)?;
        if kind == frames::SUCCEEDED {
            incoming.remainder.has_successor = true;
        } else {
            cx.shared.reports.jobs.push(Report::UnknownGap { consumer: self.id, peer: *peer });
        }
        Ok(())
    }

    /// STR-42: reports what an interrupted subscription misses, or waits for it to resume.
    pub(super) fn account_for_interruption(
        &mut self,
        peer: &PeerId,
        reason: EndReason,
        cx: &mut Cx<'_>,
    ) {
        let Some(incoming) = self.producers.get(peer) else { return };
        let timer = Timer::Resume(self.id, *peer);
        match reason {
            EndReason::Closed => self.report_remainder(peer, cx),
            EndReason::NotAllowed | EndReason::NotProduced => self.report_unknown_gap(peer, cx),
            _ if incoming.may_miss_items() && cx.shared.timers.at(&timer).is_none() => {
                cx.set_timer(timer, Some(cx.now() + limits::RESUME_GRACE));
            }
            _ => {}
        }
    }

    /// Restarts the time in which a subscription may resume, if it is running.
    pub(super) fn extend_resume_timer(&self, peer: &PeerId, cx: &mut Cx<'_>) {
        let timer = Timer::Resume(self.id, *peer);
        if cx.shared.timers.at(&timer).is_some() {
            cx.set_timer(timer, Some(cx.now() + limits::RESUME_GRACE));
        }
    }

    /// STR-42: reports an unknown gap, unless the consumer has not tried to resume because its
    /// window is full.
    pub(in crate::streams) fn on_resume_timer(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get(peer) else { return };
        if incoming.can_take() {
            self.report_unknown_gap(peer, cx);
        } else {
            cx.set_timer(Timer::Resume(self.id, *peer), Some(cx.now() + limits::RESUME_GRACE));
        }
    }

    /// Settles the interruption that an `ACCEPT` ends, before the position is replaced.
    pub(super) fn on_resumed(&mut self, peer: &PeerId, incarnation: u64, cx: &mut Cx<'_>) {
        cx.set_timer(Timer::Resume(self.id, *peer), None);
        let Some(incoming) = self.producers.get(peer) else { return };
        if self.unreached.remove(&(incoming.entry.started_at(), *peer)) == Some(true) {
            cx.shared.reports.jobs.push(Report::GapResolved { consumer: self.id });
        }
        let Some(at) = incoming.position() else { return };
        if at.incarnation == incarnation {
            return self.resolve_unknown_gap(peer, cx);
        }
        self.report_remainder(peer, cx);
        if let Some(incoming) = self.producers.get_mut(peer) {
            incoming.remainder = Remainder::default();
        }
    }

    /// Reports what the consumer misses from producers that have ended or are lost, because its
    /// node is shutting down and it cannot wait for them.
    pub(in crate::streams) fn report_at_shutdown(&mut self, cx: &mut Cx<'_>) {
        for peer in self.peers().collect::<Vec<_>>() {
            self.report_if_over(&peer, cx);
        }
    }

    pub(super) fn report_if_over(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let over = |it: &Incoming| it.remainder.end.is_some() || !(it.is_active() || it.migrating);
        if self.producers.get(peer).is_some_and(over) {
            self.report_remainder(peer, cx);
        }
    }

    /// Reports the items after the consumer's position as missed: exactly if the end is known.
    pub(super) fn report_remainder(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        cx.set_timer(Timer::Resume(self.id, *peer), None);
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let Some((first, last)) = incoming.skip_to_end() else {
            return self.report_unknown_gap(peer, cx);
        };
        let (consumer, subscription) = (self.id, incoming.subscription);
        cx.shared.reports.jobs.push(Report::Gap {
            consumer,
            subscription,
            peer: *peer,
            first,
            last,
        });
        self.resolve_unknown_gap(peer, cx);
    }

    /// STR-57: reports a new producer that ends for this reason before it has responded.
    pub(super) fn report_unreached(&mut self, peer: &PeerId, reason: EndReason, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let has_items = core::mem::take(&mut incoming.remainder.has_successor);
        let since = incoming.interest.unanswered_since.take();
        let Some(since) = since.or_else(|| has_items.then(|| cx.now())) else { return };
        let is_lost = match cx.entry(peer) {
            Some(entry) => entry.started_at() != incoming.entry.started_at(),
            None => cx.env.catalog.tombstone(peer).is_none(),
        };
        let may_have_sent = match reason {
            EndReason::Cancelled => false,
            EndReason::NotAllowed => true,
            // A short shutdown leaves the next producer of a known publisher no time to linger.
            _ if incoming.position().is_some() && cx.entry(peer).is_none() => true,
            // A producer that closes gracefully lingers if it has items.
            _ => has_items || is_lost || since + limits::STREAM_LINGER / 2 <= cx.now(),
        };
        if !may_have_sent {
            return;
        }
        if self.unreached.len() >= limits::REMEMBERED_PRODUCERS {
            self.unreached.pop_first();
        }
        let may_return =
            self.unreached.entry((incoming.entry.started_at(), *peer)).or_insert_with(|| {
                cx.shared.reports.jobs.push(Report::UnknownGap { consumer: self.id, peer: *peer });
                true
            });
        *may_return &= is_lost;
    }

    fn report_unknown_gap(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if incoming.may_miss_items() && !core::mem::replace(&mut incoming.remainder.unknown, true) {
            cx.shared.reports.jobs.push(Report::UnknownGap { consumer: self.id, peer: *peer });
        }
    }

    fn resolve_unknown_gap(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if core::mem::take(&mut incoming.remainder.unknown) {
            cx.shared.reports.jobs.push(Report::GapResolved { consumer: self.id });
        }
    }
}
