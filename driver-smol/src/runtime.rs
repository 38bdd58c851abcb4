//! Implements the runtime traits of the event loop and of quinn for smol.

use std::{
    future::Future,
    io,
    net::UdpSocket,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant as StdInstant, SystemTime, UNIX_EPOCH},
};

use mosaik_driver::{
    quic::udp::Udp,
    runtime::{Runtime, Timer, tcp::Tcp},
};
use mosaik_proto::time::{Instant, Now, UnixMillis};
use quinn::{AsyncTimer, AsyncUdpSocket};

use crate::{socket::Socket, tasks::Tasks, tcp::SmolTcp, timer::CoarseTimer};

/// The smol runtime: the `async-io` reactor and an executor for tasks.
#[derive(Clone, Debug)]
pub struct SmolRuntime {
    tasks: Tasks,
    origin: StdInstant,
}

impl SmolRuntime {
    pub(crate) fn new(tasks: Tasks) -> Self {
        Self { tasks, origin: StdInstant::now() }
    }

    /// Returns this runtime as a [`quinn::Runtime`].
    #[must_use]
    pub fn quinn(&self) -> Arc<dyn quinn::Runtime> {
        Arc::new(self.clone())
    }
}

impl Runtime for SmolRuntime {
    type Timer = SmolTimer;

    fn now(&self) -> Now {
        // Treat a wall clock before 1970 as the Unix epoch.
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { mono: self.mono(), wall: UnixMillis(wall.as_millis() as u64) }
    }

    fn mono(&self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }

    fn uptime(&self) -> Duration {
        mosaik_driver::runtime::host_uptime()
    }

    fn timer(&self) -> SmolTimer {
        SmolTimer { inner: CoarseTimer::new(self.origin), origin: self.origin }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    fn tcp(&self) -> Option<Arc<dyn Tcp>> {
        Some(Arc::new(SmolTcp))
    }
}

impl quinn::Runtime for SmolRuntime {
    fn new_timer(&self, at: StdInstant) -> Pin<Box<dyn AsyncTimer>> {
        let mut timer = CoarseTimer::new(self.origin);
        timer.reset(Some(at));
        Box::pin(timer)
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.tasks.spawn(future);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        match self.tasks {
            Tasks::Pool => Udp::wrap(socket, mosaik_smol_pool::register),
            Tasks::Executor(_) => Udp::wrap(socket, Socket::new),
        }
    }
}

impl AsyncTimer for CoarseTimer {
    fn reset(self: Pin<&mut Self>, at: StdInstant) {
        Self::reset(self.get_mut(), Some(at));
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Self::poll(self.get_mut(), cx)
    }
}

/// The event loop's timer on smol. It has millisecond resolution and never fires early.
#[derive(Debug)]
pub struct SmolTimer {
    inner: CoarseTimer,
    origin: StdInstant,
}

impl Timer for SmolTimer {
    fn arm(&mut self, at: Option<Instant>) {
        let at = at.and_then(|at| self.origin.checked_add(at.since(Instant::ZERO)));
        self.inner.reset(at);
    }

    fn poll_fired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.inner.poll(cx)
    }
}
