//! Implements the runtime traits of the event loop and of quinn for tokio.

use std::{
    future::Future,
    io,
    net::UdpSocket,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::{Duration, Instant as StdInstant, SystemTime, UNIX_EPOCH},
};

use mosaik_driver::{
    internal::{task_number, thread_number},
    quic::udp::Udp,
    runtime::{Machines, Runtime, Timer, tcp::Tcp},
};
use mosaik_proto::time::{Instant, Now, UnixMillis};
use quinn::{AsyncTimer, AsyncUdpSocket};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    time::{Sleep, sleep_until},
};

use crate::{socket::Registered, tcp::TokioTcp};

/// The maximum timer duration. It exceeds any real deadline and is below tokio's limit of about two
/// years.
const MAX_SLEEP: Duration = Duration::from_secs(365 * 24 * 3600);

/// A handle of a tokio runtime. It can start tasks and timers outside the runtime's context, such
/// as in a destructor on another thread.
#[derive(Clone, Debug)]
pub struct TokioRuntime {
    handle: Handle,
    origin: StdInstant,
}

impl TokioRuntime {
    /// Returns the runtime that the caller is running on.
    ///
    /// # Panics
    /// Outside of a tokio runtime; see [`with_handle`](Self::with_handle).
    #[must_use]
    pub fn current() -> Self {
        Self::with_handle(Handle::current())
    }

    /// Wraps this runtime, whose timers and I/O must be enabled.
    #[must_use]
    pub fn with_handle(handle: Handle) -> Self {
        Self { handle, origin: StdInstant::now() }
    }

    /// Returns this runtime as a [`quinn::Runtime`].
    #[must_use]
    pub fn quinn(&self) -> Arc<dyn quinn::Runtime> {
        Arc::new(QuinnRuntime { handle: self.handle.clone() })
    }
}

/// Blocking work uses the driver's own pool. tokio's pool drops queued work at shutdown, which
/// could lose a store's last writes, and a hung disk would take all its threads from the
/// application.
impl Runtime for TokioRuntime {
    type Timer = TokioTimer;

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

    fn timer(&self) -> TokioTimer {
        let _entered = self.handle.enter();
        let sleep = Box::pin(sleep_until((self.origin + MAX_SLEEP).into()));
        TokioTimer { sleep, origin: self.origin, armed: false }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.handle.spawn(task));
    }

    fn tcp(&self) -> Option<Arc<dyn Tcp>> {
        Some(Arc::new(TokioTcp(self.handle.clone())))
    }

    /// While tasks are ready, tokio checks its sockets and timers only after 61 polls. The first poll
    /// of `yield_now` makes it do that before it wakes the task.
    fn defer(&self, waker: &Waker) {
        let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(waker));
    }

    fn current_task(&self) -> Option<u64> {
        Some(tokio::task::try_id().map_or_else(thread_number, task_number))
    }

    fn machines(&self) -> Machines {
        let many = self.handle.runtime_flavor() == RuntimeFlavor::MultiThread;
        match many && self.handle.metrics().num_workers() == 1 {
            true => Machines::OnThreads,
            false => Machines::WhereQuick,
        }
    }
}

/// The event loop's timer on tokio. It has millisecond resolution and never fires early.
#[derive(Debug)]
pub struct TokioTimer {
    sleep: Pin<Box<Sleep>>,
    origin: StdInstant,
    armed: bool,
}

impl Timer for TokioTimer {
    fn arm(&mut self, at: Option<Instant>) {
        self.armed = at.is_some();
        if let Some(at) = at {
            let at = at.since(Instant::ZERO).min(self.origin.elapsed() + MAX_SLEEP);
            self.sleep.as_mut().reset((self.origin + at).into());
        }
    }

    fn poll_fired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.armed {
            return Poll::Pending;
        }
        // A runtime that shuts down ends its timers early, and polling one then panics. The
        // futures of handles may outlive it on another executor.
        if !self.sleep.is_elapsed() {
            ready!(Future::poll(self.sleep.as_mut(), cx));
        } else if tokio::time::Instant::now() < self.sleep.deadline() {
            return Poll::Pending;
        }
        self.armed = false;
        Poll::Ready(())
    }
}

/// Wraps quinn's tokio runtime, to enter the runtime's context for each call and to use mosaik's
/// UDP socket.
#[derive(Debug)]
struct QuinnRuntime {
    handle: Handle,
}

impl quinn::Runtime for QuinnRuntime {
    fn new_timer(&self, at: StdInstant) -> Pin<Box<dyn AsyncTimer>> {
        let _entered = self.handle.enter();
        quinn::TokioRuntime.new_timer(at)
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        drop(self.handle.spawn(future));
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let _entered = self.handle.enter();
        Udp::wrap(socket, Registered::new)
    }

    fn now(&self) -> StdInstant {
        quinn::TokioRuntime.now()
    }
}
