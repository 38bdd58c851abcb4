//! Starts nodes on tokio with a wall clock that is wrong.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering::Relaxed},
};

use mosaik::{
    driver::{
        self, Config, Error, Launch,
        quic::QuicTransport,
        runtime::{Machines, Runtime},
    },
    proto::time::{Now, UnixMillis},
};
use mosaik_driver_tokio::{TokioRuntime, TokioTimer};

/// Seconds by which the wall clock of a node is ahead. A test may change them at any time.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClockOffset(pub(crate) Arc<AtomicI64>);

impl ClockOffset {
    pub(crate) fn new(seconds: i64) -> Self {
        Self(Arc::new(seconds.into()))
    }
}

#[derive(Debug)]
struct SkewedRuntime(TokioRuntime, ClockOffset);

impl Runtime for SkewedRuntime {
    type Timer = TokioTimer;

    fn now(&self) -> Now {
        let now = self.0.now();
        let ahead = self.1.0.load(Relaxed) * 1_000;
        Now { wall: UnixMillis(now.wall.0.saturating_add_signed(ahead)), ..now }
    }

    fn timer(&self) -> TokioTimer {
        self.0.timer()
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(task);
    }

    fn machines(&self) -> Machines {
        self.0.machines()
    }
}

impl Launch for ClockOffset {
    fn launch(self, config: Config) -> Result<driver::Network, Error> {
        let tokio = TokioRuntime::current();
        let transport = QuicTransport::bind(tokio.quinn(), config.key(), config.addrs());
        driver::start(SkewedRuntime(tokio, self), transport.map_err(Error::Bind)?, config)
    }
}
