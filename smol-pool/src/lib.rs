//! The thread pool that nodes of `mosaik-driver-smol` run on by default.
//!
//! One thread leads: it alone waits for work and for I/O. The others help when the leader has been
//! busy for a while, and go when they find nothing. If all of them waited at the executor, each
//! task would wake one of them, mostly for nothing: an item that goes back and forth would cost
//! half as much processor time again.
//!
//! A task that blocks must not stop all nodes of the process. So while there are tasks, the first
//! helper checks now and then whether the leader gets on, and works in its place until it does.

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
use mosaik_driver::quic::udp::Readiness;

use crate::reactor::{Reactor, lock};

/// The variable that sets the number of threads, read once.
const VARIABLE: &str = "MOSAIK_SMOL_THREADS";
/// Fewest threads by default: one of them watches the leader.
const THREADS_MIN: usize = 2;
/// Most threads by default; beyond this they mostly wake each other.
const THREADS_MAX: usize = 4;
/// Tasks in a row after which another thread is called to help. One item on its way from program to
/// program takes fewer.
const CALL_AFTER: usize = 12;
/// Work in one go after which another thread is called as well: bulk is a few long tasks.
const CALL_AFTER_BUSY: Duration = Duration::from_micros(100);
/// Tasks in a row after which the leader looks for I/O.
const LOOK_AFTER: usize = 128;
/// How long a helper looks for more tasks before it goes: a few times the cost of calling it again.
const LINGER: Duration = Duration::from_micros(40);
/// How often the first helper checks whether the leader gets on.
const WATCH: Duration = Duration::from_millis(200);
/// Longest wait of a stand-in for packets. Tasks wake the leader only.
const STAND_IN_WAIT: Duration = Duration::from_millis(1);

static POOL: LazyLock<Pool> = LazyLock::new(|| {
    let told = env::var(VARIABLE).ok().and_then(|number| number.parse().ok());
    let processors = || thread::available_parallelism().map_or(1, usize::from);
    let threads = told.unwrap_or_else(|| processors().clamp(THREADS_MIN, THREADS_MAX)).max(1);
    for number in 0..threads {
        let run = move || if number == 0 { POOL.lead() } else { POOL.help(number == 1) };
        let named = thread::Builder::new().name(format!("mosaik-smol-{number}"));
        named.spawn(run).expect("a thread");
    }
    let (executor, resting, helping, called, call, steps) = Default::default();
    let reactor = Arc::new(Reactor::new().expect("three file descriptors"));
    Pool { executor, reactor, resting, helping, called, call, steps }
});

/// The executor of all nodes that were started without one; its threads live as long as the
/// process.
///
/// # Panics
/// If the system gives no thread or no file descriptor.
#[must_use]
pub fn executor() -> &'static Executor<'static> {
    &POOL.executor
}

/// Has the pool wait for the packets of a socket that does not block.
///
/// # Errors
/// Those of the system.
pub fn register(socket: UdpSocket) -> io::Result<impl Readiness> {
    POOL.reactor.register(socket)
}

struct Pool {
    executor: Executor<'static>,
    reactor: Arc<Reactor>,
    /// Number of helpers that rest, and of those that help.
    resting: AtomicUsize,
    helping: AtomicUsize,
    /// Helpers that were called and have not got up yet.
    called: Mutex<usize>,
    call: Condvar,
    /// Times that the leader looked for work.
    steps: AtomicUsize,
}

impl Pool {
    fn lead(&self) {
        let waker = Waker::from(Arc::clone(&self.reactor));
        loop {
            let (mut tick, mut since) = (pin!(self.executor.tick()), Instant::now());
            while tick.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.steps.fetch_add(1, Ordering::Relaxed);
                self.reactor.wait();
                since = Instant::now();
            }
            while self.run(since, 1) == LOOK_AFTER {
                self.steps.fetch_add(1, Ordering::Relaxed);
                self.reactor.look(Duration::ZERO);
            }
        }
    }

    /// Works until the leader takes a step again.
    fn stand_in(&self, steps: usize) {
        while self.steps.load(Ordering::Relaxed) == steps {
            let idle = self.run(Instant::now(), 1) == 0;
            self.reactor.look(if idle { STAND_IN_WAIT } else { Duration::ZERO });
        }
    }

    fn help(&self, watches: bool) {
        let mut steps = 0;
        loop {
            let called = self.rest(if watches { WATCH } else { Duration::MAX });
            let before = std::mem::replace(&mut steps, self.steps.load(Ordering::Relaxed));
            if !called {
                self.reactor.look(Duration::ZERO);
                // A leader that only waits takes a new task before this helper can.
                if steps == before && self.executor.try_tick() {
                    self.stand_in(steps);
                }
                continue;
            }
            self.helping.fetch_add(1, Ordering::Relaxed);
            let mut since = Instant::now();
            while since.elapsed() < LINGER {
                if self.run(since, usize::MAX) > 0 {
                    since = Instant::now();
                }
                self.reactor.look(Duration::ZERO);
            }
            self.helping.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Runs up to [`LOOK_AFTER`] tasks and returns how many there were. Calls for help while fewer than
    /// `helpers` help: the leader wants one helper, and a helper calls more if it finds as much to
    /// do as the leader did.
    fn run(&self, since: Instant, helpers: usize) -> usize {
        for count in 0..LOOK_AFTER {
            if !self.executor.try_tick() {
                return count;
            }
            let busy = count % CALL_AFTER == CALL_AFTER - 1 || since.elapsed() >= CALL_AFTER_BUSY;
            if busy && self.helping.load(Ordering::Relaxed) < helpers {
                self.call_one();
            }
        }
        LOOK_AFTER
    }

    /// Waits for a call up to `longest`; false if none came.
    fn rest(&self, longest: Duration) -> bool {
        self.resting.fetch_add(1, Ordering::Relaxed);
        let called = lock(&self.called);
        let waited = self.call.wait_timeout_while(called, longest, |called| *called == 0);
        let (mut called, _) = waited.unwrap_or_else(PoisonError::into_inner);
        self.resting.fetch_sub(1, Ordering::Relaxed);
        let was_called = *called > 0;
        *called = 0;
        was_called
    }

    fn call_one(&self) {
        // A thread that is just going to rest is called the next time.
        if self.resting.load(Ordering::Relaxed) == 0 {
            return;
        }
        let mut called = lock(&self.called);
        if *called == 0 {
            *called = 1;
            self.call.notify_one();
        }
    }
}
