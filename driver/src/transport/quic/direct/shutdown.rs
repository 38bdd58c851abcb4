//! Graceful shutdown of the polled transport: closes all connections and keeps the sockets open
//! until they have drained.

use std::{
    future::poll_fn,
    task::{Context, Poll},
};

use mosaik_proto::{internal::sorted::SortedSet, links::DialError, time::Instant, wire::CloseCode};

use super::{PolledDriver, system::System};
use crate::runtime::DynRuntime;

impl PolledDriver {
    /// Closes all links and resolves when their connections have drained. Dropping the future
    /// releases the ports.
    pub(crate) async fn shutdown(mut self: Box<Self>, runtime: DynRuntime) {
        self.close_all(runtime.now().mono, CloseCode::GRACEFUL_SHUTDOWN);
        let mut timer = runtime.timer();
        poll_fn(|cx| {
            loop {
                if self.poll_drained(cx, runtime.now().mono).is_ready() {
                    return Poll::Ready(());
                }
                timer.arm(self.engine.deadline());
                if timer.poll_fired(cx).is_pending() {
                    return Poll::Pending;
                }
            }
        })
        .await;
    }

    /// Returns true if a flush puts packets on the wire without help from the program.
    pub(crate) fn has_real_sockets(&self) -> bool {
        matches!(self.local.system, System::Real(_))
    }

    /// Reads the packets of the links and runs their timers, although no runtime may watch the
    /// sockets any more. Starts no connection.
    pub(crate) fn receive_without_runtime(&mut self, now: Instant) {
        self.now = now;
        // Records stay unread, and must not count as work that is left.
        self.bulk.readable = SortedSet::new();
        for link in self.links.keys() {
            self.engine.read_eagerly(*link);
        }
        self.engine.receive(now);
        self.engine.on_timeout(now);
    }

    fn close_all(&mut self, now: Instant, code: CloseCode) {
        for (purpose, _) in self.local.dial_requests.close() {
            self.dial_failed(Some((purpose, DialError::Transport)));
        }
        self.engine.close_all(now, code);
    }

    /// Drives the closing connections and refuses new ones. It is ready once all have drained.
    fn poll_drained(&mut self, cx: &Context<'_>, now: Instant) -> Poll<()> {
        self.watch(cx.waker());
        self.engine.on_timeout(now);
        let mut more = self.engine.receive(now);
        while let Some(attempt) = self.engine.next_attempt() {
            self.engine.refuse(attempt);
        }
        while self.engine.next().is_some() {}
        more |= self.engine.flush(now);
        if more {
            cx.waker().wake_by_ref();
        }
        if self.engine.is_idle() { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// Sends one close to each peer if the event loop stops without a shutdown, because of a panic or
/// because its runtime was dropped.
impl Drop for PolledDriver {
    fn drop(&mut self) {
        if !self.engine.is_idle() {
            self.close_all(self.now, CloseCode::CANCELLED);
            self.engine.flush(self.now);
        }
    }
}
