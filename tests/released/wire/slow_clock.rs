//! Runs a node on tokio with a slow monotonic clock, so that a busy machine seems fast to it.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use mosaik::{
    driver::{
        Config, Error, Launch, Network, quic,
        runtime::{Runtime, Timer, tcp::Tcp},
    },
    proto::time::{Instant, Now},
};
use mosaik_driver_tokio::{TokioRuntime, TokioTimer};

/// Real seconds per second of the node.
const SLOWDOWN: u32 = 20;

#[derive(Default)]
pub struct SlowClock;

struct SlowRuntime(TokioRuntime);

struct SlowTimer(TokioTimer);

impl Launch for SlowClock {
    fn launch(self, config: Config) -> Result<Network, Error> {
        let runtime = TokioRuntime::current();
        let quinn = runtime.quinn();
        quic::start(SlowRuntime(runtime), quinn, config)
    }
}

impl Runtime for SlowRuntime {
    type Timer = SlowTimer;

    fn now(&self) -> Now {
        let Now { mono, wall } = self.0.now();
        Now { mono: Instant::ZERO + mono.since(Instant::ZERO) / SLOWDOWN, wall }
    }

    fn timer(&self) -> SlowTimer {
        SlowTimer(self.0.timer())
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(task);
    }

    fn tcp(&self) -> Option<Arc<dyn Tcp>> {
        self.0.tcp()
    }
}

impl Timer for SlowTimer {
    fn arm(&mut self, at: Option<Instant>) {
        self.0.arm(at.map(|at| Instant::ZERO + at.since(Instant::ZERO) * SLOWDOWN));
    }

    fn poll_fired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll_fired(cx)
    }
}
