//! Sends the farewell of diskless voters if the event loop ends without a complete shutdown (NODE-05).
//!
//! Dropping a `Network` cannot tell whether the program continues, so it only starts a graceful
//! shutdown. The farewell waits until the end is certain: the runtime drops the loop's task, as
//! tokio's does after `main`, or the process exits while the task exists, as on smol.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use mosaik_os::internal::{process, simulation};
use mosaik_proto::{groups::NodeInput, node::Event};

use super::{EVENTS, EventLoop, exit_hook::ExitHook};
use crate::{runtime::Machines, sync::watch::lock, transport::quic::PolledDriver};

/// How long the peers get to acknowledge the farewell. It is sent at once; the wait serves for a
/// full congestion window and for retransmissions.
const ACK_TIMEOUT: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The task of an event loop, which an exiting process can take away between two polls.
struct LoopTask {
    slot: Arc<Slot>,
    _hook: Option<ExitHook>,
}

type Slot = Mutex<Option<Box<EventLoop>>>;

impl EventLoop {
    /// Spawns the loop as a task.
    pub(super) fn spawn(self) {
        let runtime = self.clock.runtime.clone();
        let is_simulated = runtime.has_virtual_time();
        // The hook needs a thread.
        if !is_simulated
            && (simulation::current().is_some() || runtime.machines() == Machines::InTasks)
        {
            return runtime.spawn(self);
        }
        let is_needed = self.groups.diskless_voters.flag();
        let slot = Arc::new(Mutex::new(Some(Box::new(self))));
        let at_exit = Arc::clone(&slot);
        // Dropping the loop would release the data directory while other threads still write to it.
        let hook = (!is_simulated)
            .then(|| ExitHook::new(is_needed, move || std::mem::forget(end(&at_exit))));
        runtime.spawn(LoopTask { slot, _hook: hook });
    }

    /// Closes all groups and then the connections, without help from the runtime.
    fn send_farewell(&mut self) {
        let has_sockets = self.links.direct().is_some_and(|polled| polled.has_real_sockets());
        let can_send =
            has_sockets || self.clock.runtime.has_virtual_time() && self.links.direct().is_some();
        if self.stopped
            || !can_send
            || self.groups.diskless_voters.is_empty()
            || self.clock.runtime.drops_to_kill()
        {
            return;
        }
        self.clock.read_clocks();
        self.step(Event::Groups(NodeInput::LeaveNow));
        if !has_sockets {
            // Virtual time stands still, so nothing can be acknowledged.
            _ = (0..EVENTS).all(|_| self.transmit());
            return;
        }
        let deadline = process::monotonic() + ACK_TIMEOUT;
        loop {
            let more = self.transmit();
            if !more && self.links.has_settled() || process::monotonic() >= deadline {
                break;
            }
            if !more {
                process::pause(POLL_INTERVAL);
            }
            self.clock.read_clocks();
            if let Some(polled) = self.links.direct() {
                polled.receive_without_runtime(self.clock.now.mono);
            }
        }
        drop(self.links.close());
    }

    /// Sends what the transport can. Returns true if it has more work now.
    fn transmit(&mut self) -> bool {
        let mut handled = 0;
        while handled < EVENTS
            && let Some(event) = self.links.direct().and_then(PolledDriver::next)
        {
            handled += 1;
            // Relayed links send through the node. Other events could start work of the program.
            if matches!(event, Event::Reach(_) | Event::Drained { .. }) {
                self.step(event);
            }
        }
        self.links.direct().is_some_and(|polled| polled.flush(self.clock.now.mono)) || handled > 0
    }
}

impl Future for LoopTask {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        lock(&self.slot).as_mut().map_or(Poll::Ready(()), |running| Pin::new(running).poll(cx))
    }
}

impl Drop for LoopTask {
    fn drop(&mut self) {
        let Some(ended) = end(&self.slot) else { return };
        let runtime = ended.clock.runtime.clone();
        // Dropping the loop closes its connections, which in virtual time would overtake the farewell.
        // This task never runs, and is dropped when the host can no longer send.
        if runtime.has_virtual_time() && !runtime.drops_to_kill() {
            runtime.spawn(async move { drop(ended) });
        }
    }
}

/// Takes the loop, so that it never runs again, and sends its farewell.
fn end(slot: &Slot) -> Option<Box<EventLoop>> {
    // The lock is kept, so that an exit waits for a runtime that shuts down in the background.
    let mut guard = lock(slot);
    let mut ended = guard.take()?;
    // A loop that has panicked may be in the middle of a step.
    if !slot.is_poisoned() {
        // A runtime may panic if it is used during its own shutdown.
        _ = catch_unwind(AssertUnwindSafe(|| ended.send_farewell()));
    }
    Some(ended)
}
