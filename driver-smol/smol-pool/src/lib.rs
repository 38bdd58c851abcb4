//! The thread pool that nodes of `mosaik-driver-smol` run on by default.
//!
//! Only one thread, the leader, waits for tasks and I/O. It wakes helper threads when it has been
//! busy for a while, and they park again when they find no work. If all threads waited on the
//! executor, each task would wake one of them, mostly needlessly, and a request-response exchange
//! would use 50% more CPU time.
//!
//! A task that blocks must not stall all nodes of the process. So the first helper periodically
//! checks that the leader makes progress, and takes over its work until it does.

#![forbid(unsafe_code)]

mod reactor;

use std::{
    env, io,
    net::UdpSocket,
    pin::pin,
    sync::{
        Arc, Condvar, LazyLock, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Waker},
    thread,
    time::{Duration, Instant},
};

use async_executor::Executor;
use mosaik_driver::{internal::lock, quic::udp::Readiness};

use crate::reactor::Reactor;

/// The environment variable that sets the number of threads. It is read once.
const ENV_VAR: &str = "MOSAIK_SMOL_THREADS";
/// The minimum default number of threads: the leader, and a helper that monitors it.
const THREADS_MIN: usize = 2;
/// The maximum default number of threads. More would mostly wake each other.
const THREADS_MAX: usize = 4;
/// The number of consecutive tasks after which a helper is woken. Delivering one item takes fewer.
const WAKE_AFTER_TASKS: usize = 12;
/// The busy time after which a helper is also woken, because bulk transfers are a few long tasks.
const WAKE_AFTER_BUSY: Duration = Duration::from_micros(100);
/// The number of consecutive tasks after which the leader polls for I/O.
const POLL_IO_AFTER_TASKS: usize = 128;
/// How long a helper spins for more tasks before it parks: a few times the cost of waking it again.
const LINGER: Duration = Duration::from_micros(40);
/// How often the first helper checks that the leader makes progress.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(200);
/// How long a helper that replaces a blocked leader waits for I/O. New tasks wake only the leader.
const TAKEOVER_WAIT: Duration = Duration::from_millis(1);

static POOL: LazyLock<Pool> = LazyLock::new(|| {
    let configured = env::var(ENV_VAR).ok().and_then(|number| number.parse().ok());
    let processors = || thread::available_parallelism().map_or(1, usize::from);
    let threads = configured.unwrap_or_else(|| processors().clamp(THREADS_MIN, THREADS_MAX)).max(1);
    for number in 0..threads {
        let run =
            move || if number == 0 { POOL.run_leader() } else { POOL.run_helper(number == 1) };
        let named = thread::Builder::new().name(format!("mosaik-smol-{number}"));
        named.spawn(run).expect("failed to spawn a pool thread");
    }
    let (executor, parked, helping, woken, wakeup, steps) = Default::default();
    let reactor = Arc::new(Reactor::new().expect("failed to create the pool's reactor"));
    Pool { executor, reactor, parked, helping, woken, wakeup, steps }
});

/// Returns the executor of all nodes that were started without their own. Its threads live as long
/// as the process.
///
/// # Panics
/// If the threads or the reactor's file descriptors cannot be created.
#[must_use]
pub fn executor() -> &'static Executor<'static> {
    &POOL.executor
}

/// Registers a non-blocking UDP socket with the pool's reactor.
///
/// # Errors
/// Any I/O error from the registration.
pub fn register(socket: UdpSocket) -> io::Result<impl Readiness> {
    POOL.reactor.register(socket)
}

struct Pool {
    executor: Executor<'static>,
    reactor: Arc<Reactor>,
    /// The number of parked helpers, and of those that are running tasks.
    parked: AtomicUsize,
    helping: AtomicUsize,
    /// The number of wake-ups that no helper has consumed yet: 0 or 1.
    woken: Mutex<usize>,
    wakeup: Condvar,
    /// A counter that the leader increments whenever it polls for I/O, to show progress.
    steps: AtomicUsize,
}

impl Pool {
    fn run_leader(&self) {
        let waker = Waker::from(Arc::clone(&self.reactor));
        loop {
            let (mut tick, mut since) = (pin!(self.executor.tick()), Instant::now());
            while tick.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.steps.fetch_add(1, Ordering::Relaxed);
                self.reactor.wait();
                since = Instant::now();
            }
            while self.run(since, 1) == POLL_IO_AFTER_TASKS {
                self.steps.fetch_add(1, Ordering::Relaxed);
                self.reactor.try_poll(Duration::ZERO);
            }
        }
    }

    /// Runs tasks and polls I/O in place of a blocked leader, until that makes progress again.
    fn replace_leader(&self, steps: usize) {
        while self.steps.load(Ordering::Relaxed) == steps {
            let idle = self.run(Instant::now(), 1) == 0;
            self.reactor.try_poll(if idle { TAKEOVER_WAIT } else { Duration::ZERO });
        }
    }

    fn run_helper(&self, watches: bool) {
        let mut steps = 0;
        loop {
            let woken = self.park(if watches { WATCHDOG_INTERVAL } else { Duration::MAX });
            let before = std::mem::replace(&mut steps, self.steps.load(Ordering::Relaxed));
            if !woken {
                self.reactor.try_poll(Duration::ZERO);
                // An idle leader would have taken a new task before this helper, so the leader is
                // blocked.
                if steps == before && self.executor.try_tick() {
                    self.replace_leader(steps);
                }
                continue;
            }
            self.helping.fetch_add(1, Ordering::Relaxed);
            let mut since = Instant::now();
            while since.elapsed() < LINGER {
                if self.run(since, usize::MAX) > 0 {
                    since = Instant::now();
                }
                self.reactor.try_poll(Duration::ZERO);
            }
            self.helping.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Runs up to [`POLL_IO_AFTER_TASKS`] tasks and returns their number. When busy, wakes another
    /// helper if fewer than `helpers` are running: the leader wakes one, and a busy helper wakes
    /// more.
    fn run(&self, since: Instant, helpers: usize) -> usize {
        for count in 0..POLL_IO_AFTER_TASKS {
            if !self.executor.try_tick() {
                return count;
            }
            let busy = count % WAKE_AFTER_TASKS == WAKE_AFTER_TASKS - 1
                || since.elapsed() >= WAKE_AFTER_BUSY;
            if busy && self.helping.load(Ordering::Relaxed) < helpers {
                self.wake_one();
            }
        }
        POLL_IO_AFTER_TASKS
    }

    /// Parks this helper for up to `longest`. Returns false if it was not woken.
    fn park(&self, longest: Duration) -> bool {
        self.parked.fetch_add(1, Ordering::Relaxed);
        let woken = lock(&self.woken);
        let waited = self.wakeup.wait_timeout_while(woken, longest, |woken| *woken == 0);
        let (mut woken, _) = waited.unwrap_or_else(PoisonError::into_inner);
        self.parked.fetch_sub(1, Ordering::Relaxed);
        let was_woken = *woken > 0;
        *woken = 0;
        was_woken
    }

    fn wake_one(&self) {
        // A helper that is just about to park is woken by the next call.
        if self.parked.load(Ordering::Relaxed) == 0 {
            return;
        }
        let mut woken = lock(&self.woken);
        if *woken == 0 {
            *woken = 1;
            self.wakeup.notify_one();
        }
    }
}
