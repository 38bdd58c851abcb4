//! Runs the blocking work and the delayed callbacks of a node on its runtime.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
};

use mosaik_proto::time::Instant;
use mosaik_storage::internal::{Backend, Background, Cancel, Work};

use super::{DynRuntime, Runtime, Timer};

impl DynRuntime {
    /// Returns a handle for blocking work and delayed callbacks on this runtime.
    pub(crate) fn background(&self) -> Background {
        Background::new(OnRuntime(self.clone()))
    }
}

struct OnRuntime(DynRuntime);

impl Backend for OnRuntime {
    fn now(&self) -> Instant {
        self.0.mono()
    }

    fn run(&self, work: Work) {
        self.0.spawn_work(work);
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

    fn call_at(&self, at: Instant, cancel: Cancel, call: Work) {
        let mut timer = self.0.timer();
        timer.arm(Some(at));
        self.0.spawn(async move {
            let time = pin!(poll_fn(|cx| timer.poll_fired(cx)));
            if let futures_util::future::Either::Right(_) =
                futures_util::future::select(cancel, time).await
            {
                call();
            }
        });
    }
}
