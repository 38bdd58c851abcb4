//! Runs the blocking work, the sleeps and the delayed callbacks of a node on its runtime.

use std::{
    future::{Future, poll_fn},
    pin::Pin,
    sync::Mutex,
    task::Poll,
};

use futures_util::future::{Either, select};
use mosaik_proto::time::Instant;
use mosaik_storage::internal::{Backend, Background, Cancel, Sleep, Work};

use super::DynRuntime;
use crate::sync::watch::lock;

impl DynRuntime {
    /// Returns a handle for blocking work and delayed callbacks on this runtime.
    pub(crate) fn background(&self) -> Background {
        Background::new(OnRuntime(self.clone()))
    }

    /// Resolves at the time `at`. The future owns its timer, so dropping it leaves nothing behind.
    pub(crate) fn sleep_until(&self, at: Instant) -> Sleep {
        let mut timer = self.timer();
        timer.arm(Some(at));
        // The mutex only makes the future `Sync`.
        let timer = Mutex::new(timer);
        let runtime = self.clone();
        let mut has_fired = false;
        let mut has_yielded = false;
        Box::pin(poll_fn(move |cx| {
            has_fired = has_fired || lock(&timer).poll_fired(cx).is_ready();
            match (has_fired, std::mem::replace(&mut has_yielded, true)) {
                (true, true) => return Poll::Ready(()),
                // A loop of very short sleeps must not starve the node.
                (true, false) => runtime.defer(cx.waker()),
                (false, _) => {}
            }
            Poll::Pending
        }))
    }
}

struct OnRuntime(DynRuntime);

impl Backend for OnRuntime {
    fn now(&self) -> Instant {
        self.0.mono()
    }

    fn run(&self, work: Work) {
        self.0.spawn_blocking(work);
    }

    fn offload(&self, work: Work) {
        self.0.offload(work);
    }

    fn spawn(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.0.spawn_erased(name, task);
    }

    fn checks_invariants(&self) -> bool {
        self.0.checks_invariants()
    }

    fn sleep_until(&self, at: Instant) -> Sleep {
        self.0.sleep_until(at)
    }

    fn call_at(&self, at: Instant, cancel: Cancel, call: Work) {
        let time = self.0.sleep_until(at);
        self.0.spawn(async move {
            if let Either::Right(_) = select(cancel, time).await {
                call();
            }
        });
    }
}
