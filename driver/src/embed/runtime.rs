//! The [`Runtime`] that the program advances.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use futures_util::future::BoxFuture;
use mosaik_os::internal::fs;
use mosaik_proto::time::{Instant, Now, UnixMillis};
use mosaik_storage::internal::{Work, pool};

use super::{
    executor::{Executor, Job},
    offloaded::Offloaded,
    timer::{LoopTimer, Timers},
};
use crate::runtime::{Machines, Runtime, host_uptime};

/// Whether the node of a [`Driver`](super::Driver) may start threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Threads {
    /// Disk I/O, DNS lookups and state machines run on a pool of threads, so they never delay the
    /// loop.
    Pool,
    /// The node starts no thread. Disk I/O, DNS lookups and state machines run inside
    /// [`run`](super::Driver::run), so each `fsync` delays the loop, and a hung disk stops it.
    ///
    /// The node needs [seeds](crate::NetworkBuilder::with_bootstrap) to find other processes. The
    /// host's address book, mDNS and port mapping are off, and `build` fails if one of them, the
    /// DHT or the Prometheus endpoint is requested. The process no longer asks glibc to return
    /// freed memory.
    ///
    /// Only the program's own calls of [`blocking`](crate::LocalNode::blocking) use a thread. The
    /// driver waits for them before it finishes, and when it is dropped.
    None,
}

/// A handle of a driver's tasks and timers.
#[derive(Clone)]
pub(super) struct LoopRuntime {
    pub(super) executor: Arc<Executor>,
    pub(super) timers: Arc<Timers>,
    pub(super) offloaded: Arc<Offloaded>,
    pub(super) threads: Threads,
}

impl LoopRuntime {
    pub(super) fn new(threads: Threads) -> Self {
        let executor = Arc::new(Executor::default());
        let timers = Arc::new(Timers::new(executor.ready.clone()));
        Self { executor, timers, offloaded: Arc::default(), threads }
    }
}

impl Runtime for LoopRuntime {
    type Timer = LoopTimer;

    fn now(&self) -> Now {
        // Treat a wall clock before 1970 as the Unix epoch.
        let wall = fs::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { mono: self.mono(), wall: UnixMillis(wall.as_millis() as u64) }
    }

    fn mono(&self) -> Instant {
        self.timers.now()
    }

    fn uptime(&self) -> Duration {
        host_uptime()
    }

    fn timer(&self) -> LoopTimer {
        self.timers.timer()
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.executor.spawn(Job::Future(Box::pin(task)));
    }

    fn spawn_erased(&self, _: &'static str, task: BoxFuture<'static, ()>) {
        self.executor.spawn(Job::Future(task));
    }

    fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) {
        match self.threads {
            Threads::Pool => pool::run(Box::new(work)),
            Threads::None => self.executor.spawn(Job::Blocking(Box::new(work))),
        }
    }

    fn offload(&self, work: Work) {
        match self.threads {
            Threads::Pool => pool::run(work),
            Threads::None => self.offloaded.run(work, self.executor.ready.clone()),
        }
    }

    fn machines(&self) -> Machines {
        match self.threads {
            Threads::Pool => Machines::OnThreads,
            Threads::None => Machines::InTasks,
        }
    }
}
