//! Resizing a consumer's windows: when items are taken, when time passes, and when memory is short.

use super::Consumer;
use crate::{
    ids::PeerId,
    limits,
    streams::{
        Report,
        autotune::{AutoWindow, DEFAULT},
        context::{Cx, Timer},
        frames::{Credit, Violation},
        incoming_subscription::Incoming,
    },
};

impl Consumer {
    /// Returns whether the consumer has the default window, which is the only one that is resized
    /// automatically.
    pub(super) fn has_default_window(&self) -> bool {
        let items =
            if self.config.consumer_group.is_some() { limits::WORKER_JOBS } else { DEFAULT.items };
        let window = (self.config.window_items, self.config.window_bytes);
        !self.config.fixed_window && window == (items, DEFAULT.bytes)
    }

    /// Sizes the window for a new channel to a producer.
    pub(super) fn prepare_window(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let default = self.has_default_window();
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let reservation = cx.shared.resources.budget.reserve().filter(|_| default);
        if let Some(unacked) = &mut incoming.unacked {
            return unacked.restart_prefetch(reservation.is_some());
        }
        if let Some(reservation) = reservation {
            incoming.auto.get_or_insert_with(|| AutoWindow::new(reservation));
        }
        self.tune(peer, Credit::default(), cx);
        if let Some(incoming) = self.producers.get_mut(peer)
            && let Some(auto) = &incoming.auto
        {
            incoming.window = auto.window().min(DEFAULT);
        }
    }

    /// Resizes a subscription's window after the application consumed `taken`.
    pub(super) fn tune(&mut self, peer: &PeerId, taken: Credit, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let (queued, now) = (incoming.queued(), cx.now());
        let grown = match (&mut incoming.auto, &mut incoming.unacked) {
            (Some(auto), _) => auto.tune(taken, queued, cx.env.paths.long_rtt(peer), now),
            (_, Some(unacked)) => unacked.tune(taken.items, cx.env.paths.long_rtt(peer), now),
            (None, None) => return,
        };
        incoming.account();
        let (window, timer) = (incoming.limit().bytes, Timer::Window(self.id, *peer));
        if grown && cx.shared.timers.at(&timer).is_none() {
            cx.set_timer(timer, Some(now + limits::WINDOW_MEMORY));
        }
        self.report_window(window, cx);
    }

    /// Shrinks a grown window whose throughput has fallen.
    pub(in crate::streams) fn on_window_timer(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        self.tune(peer, Credit::default(), cx);
        self.regrant(peer, cx);
        self.send_control(peer, cx);
    }

    /// WIN-05: shrinks idle windows to the minimum, and all others to their share of the budget.
    pub(in crate::streams) fn reclaim(&mut self, cx: &mut Cx<'_>) {
        for peer in self.peers().collect::<alloc::vec::Vec<_>>() {
            let Some(incoming) = self.producers.get_mut(&peer) else { continue };
            let queued = incoming.queued();
            let Some(auto) = &mut incoming.auto else { continue };
            if auto.is_idle() {
                auto.park(queued);
                let window = auto.window().bytes;
                self.report_window(window, cx);
            } else {
                self.tune(&peer, Credit::default(), cx);
            }
            self.regrant(&peer, cx);
        }
    }

    /// Handles a producer's acknowledgement of a lowered grant.
    pub(super) fn on_resized(&mut self, peer: &PeerId) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).filter(|it| it.is_active()).ok_or(Violation)?;
        incoming.auto.as_mut().ok_or(Violation)?.acknowledged()?;
        incoming.account();
        Ok(())
    }

    /// Reports the consumer's smallest window to the host if it changed, after one subscription's
    /// window was set to `window` bytes.
    fn report_window(&mut self, window: u64, cx: &mut Cx<'_>) {
        // Powers of two keep reports rare.
        let round = |bytes: u64| match self.config.window_bytes {
            configured if bytes >= configured => configured,
            _ => 1 << bytes.max(1).ilog2(),
        };
        let mut smallest = round(window);
        if smallest > self.smallest_window {
            let windows = self.producers.values().map(Incoming::limit);
            smallest = windows.map(|window| round(window.bytes)).min().unwrap_or(smallest);
        }
        if smallest != core::mem::replace(&mut self.smallest_window, smallest) {
            // This queue drops nothing: a host that missed the report would stall the stream.
            cx.shared.reports.jobs.push(Report::Window { consumer: self.id, bytes: smallest });
        }
    }
}
