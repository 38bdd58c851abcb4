//! Finds out whether a runtime has timers, so that an unused one need not run every millisecond.
//!
//! tokio has no API for that. But when a paused runtime parks, it advances its clock to the next
//! timer unless it was woken, and only a park that finds a timer forgets the wake. The probe lets
//! the runtime park three times:
//!
//! 1. A timer of the probe fires, and has another thread wake the runtime while it is still parked.
//! 2. That wake ends the second park at once, and is forgotten if there are timers.
//! 3. With a timer of the probe at the next tick, the clock moves only if the wake was forgotten.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, mpsc::sync_channel},
    task::{Context, Poll, Wake, Waker},
    thread,
    time::Duration,
};

use futures_util::FutureExt;
use tokio::{
    runtime::{Builder, Runtime},
    time::{Instant, Sleep, advance, sleep},
};

use super::helper_thread::outside_runtime;

/// The resolution of tokio's timers.
pub(in crate::executor) const TICK: Duration = Duration::from_millis(1);
/// The real time after which the probe is taken to hang with the linked version of tokio.
const SELF_TEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct TimerProbe(Mutex<State>);

#[derive(Default)]
struct State {
    /// The parks of this probe that have ended.
    parks: u8,
    /// The waker of `block_on`.
    waker: Option<Waker>,
    /// The timer of the third park.
    timer: Option<Pin<Box<Sleep>>>,
}

impl TimerProbe {
    /// The runtime must not park outside of a probe.
    pub(super) fn install(builder: &mut Builder) -> Arc<Self> {
        let probe = Arc::new(Self::default());
        let hook = Arc::clone(&probe);
        builder.on_thread_unpark(move || hook.on_unpark());
        probe
    }

    /// Returns true if the linked version of tokio behaves as the probe assumes.
    pub(super) fn works() -> bool {
        static WORKS: LazyLock<bool> = LazyLock::new(|| {
            let (sender, result) = sync_channel(1);
            thread::spawn(move || sender.send(self_test()));
            result.recv_timeout(SELF_TEST_TIMEOUT) == Ok(true)
        });
        *WORKS
    }

    /// Advances the clock of a runtime without tasks by `elapsed`, which must take it to a new tick.
    /// If timers are left then, advances it by one more tick and returns true.
    pub(super) fn run(self: &Arc<Self>, runtime: &Runtime, elapsed: Duration) -> bool {
        let _context = runtime.enter();
        let _timer = start_timer(elapsed, &Arc::clone(self).into());
        advance(elapsed).now_or_never();
        let before = Instant::now();
        runtime.block_on(poll_fn(|cx| {
            let mut state = self.lock();
            state.waker = Some(cx.waker().clone());
            if state.parks < 3 { Poll::Pending } else { Poll::Ready(()) }
        }));
        *self.lock() = State::default();
        Instant::now() > before
    }

    fn on_unpark(&self) {
        let mut state = self.lock();
        state.parks += 1;
        match (state.parks, &state.waker) {
            (2, _) => state.timer = Some(start_timer(TICK, Waker::noop())),
            (3, Some(waker)) => waker.wake_by_ref(),
            _ => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for TimerProbe {
    fn wake(self: Arc<Self>) {
        let waker = self.lock().waker.take();
        if let Some(waker) = waker {
            outside_runtime(|| waker.wake());
        }
    }
}

fn start_timer(time: Duration, waker: &Waker) -> Pin<Box<Sleep>> {
    let mut timer = Box::pin(sleep(time));
    let _ = timer.as_mut().poll(&mut Context::from_waker(waker));
    timer
}

fn self_test() -> bool {
    let mut builder = Builder::new_current_thread();
    let probe = TimerProbe::install(builder.enable_time().start_paused(true));
    let Ok(runtime) = builder.build() else { return false };
    let _context = runtime.enter();
    let start = Instant::now();
    let finds_none = !probe.run(&runtime, TICK);
    let _timer = start_timer(Duration::from_secs(1), Waker::noop());
    finds_none && probe.run(&runtime, TICK) && start.elapsed() == 3 * TICK
}

#[cfg(test)]
mod tests {
    /// Otherwise simulations are still correct, but much slower.
    #[test]
    fn the_probe_works_with_this_version_of_tokio() {
        assert!(super::TimerProbe::works());
    }
}
