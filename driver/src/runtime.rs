//! The interface to an async runtime: clocks, timers, task spawning and entropy.

mod background;
pub(crate) mod clock;
pub(crate) mod descriptors;
mod erased;
pub(crate) mod ready_queue;
#[doc(hidden)]
pub mod tcp;
mod uptime;

use std::{
    future::Future,
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use futures_util::future::BoxFuture;
use mosaik_proto::{
    Digest,
    time::{Instant, Now},
};
use mosaik_storage::internal::pool;

pub(crate) use self::erased::{DynRuntime, DynTimer};
pub use self::uptime::host_uptime;
use crate::sync::watch::Watched;

/// The services that the event loop needs from an async runtime. An implementation takes about 80
/// lines.
pub trait Runtime: Send + Sync + 'static {
    /// The runtime's timer.
    type Timer: Timer;

    /// Reads the monotonic clock and the wall clock. Monotonic time starts when this value is
    /// created.
    fn now(&self) -> Now;

    /// Reads only the monotonic clock. This is called more often than [`now`](Self::now), so
    /// override it if reading the wall clock has a cost.
    fn mono(&self) -> Instant {
        self.now().mono
    }

    /// Reads a clock that, unlike [`mono`](Self::mono), keeps running while the host is suspended.
    /// The holder of a lock or a job needs it to know for how long it has been out of contact,
    /// and a node that its status is out of date.
    ///
    /// The default is `mono`. A runtime on the host's clocks returns [`host_uptime`].
    fn uptime(&self) -> Duration {
        self.mono().since(Instant::ZERO)
    }

    /// Creates a timer that is not armed.
    fn timer(&self) -> Self::Timer;

    /// Spawns a detached task.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Like [`spawn`](Self::spawn), for a task that is boxed already. The name is that of its type,
    /// for the reports of a simulator.
    #[doc(hidden)]
    fn spawn_erased(&self, _name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawn(task);
    }

    /// Runs work that may block for a long time, such as disk I/O or a state machine, without
    /// stalling any task.
    ///
    /// The default uses a thread pool that all nodes of the process share. It outlives every
    /// runtime, and grows while a disk hangs.
    ///
    /// An implementation must not wait for the work. It must run all work that it accepts, even
    /// during runtime shutdown, because stores write their last entries then. Work that hangs must
    /// not keep other work from running.
    fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) {
        pool::run(Box::new(work));
    }

    /// Like [`spawn_blocking`](Self::spawn_blocking), for work that the program has asked to move
    /// off its thread.
    #[doc(hidden)]
    fn offload(&self, work: Box<dyn FnOnce() + Send>) {
        self.spawn_blocking(work);
    }

    /// Resolves the host of a seed, which is a name or an IP address, to addresses with this port.
    ///
    /// The default asks the system's resolver through [`spawn_blocking`](Self::spawn_blocking). A
    /// runtime that wraps another one should forward this call.
    fn resolve(
        &self,
        host: &str,
        port: u16,
    ) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + Send {
        let slot = Arc::new(Watched::new(None));
        let answer = Arc::clone(&slot);
        let name = (host.to_owned(), port);
        self.spawn_blocking(move || {
            let addrs = name.to_socket_addrs().map(Vec::from_iter);
            answer.change(|answer| *answer = Some(addrs));
        });
        async move { slot.until(Option::take).await }
    }

    /// Returns whether state machines run on blocking threads or in tasks.
    fn machines(&self) -> Machines {
        Machines::default()
    }

    /// Returns the runtime's TCP sockets. Without them, the default transport uses only UDP.
    #[doc(hidden)]
    fn tcp(&self) -> Option<Arc<dyn tcp::Tcp>> {
        None
    }

    /// Returns true if the node checks its own state as it runs, and panics if that is
    /// inconsistent. Only simulators do.
    #[doc(hidden)]
    fn checks_invariants(&self) -> bool {
        false
    }

    /// Wakes a task of this runtime that is about to yield. A runtime that rarely checks its sockets
    /// and timers while tasks are ready does that first.
    #[doc(hidden)]
    fn defer(&self, waker: &Waker) {
        waker.wake_by_ref();
    }

    /// Returns true if a task that is dropped now must do nothing, because that stands for a kill.
    #[doc(hidden)]
    fn drops_to_kill(&self) -> bool {
        false
    }

    /// Returns true if no time passes while a task runs, so that none has to yield.
    #[doc(hidden)]
    fn has_virtual_time(&self) -> bool {
        false
    }

    /// Returns a number that identifies the calling task, or the thread outside any task. It decides
    /// who [learns of a failed write](crate::groups::Group#write-order) that was not awaited.
    ///
    /// The default is `None`, with which all tasks count as one. A runtime that wraps another one
    /// should forward this call.
    fn current_task(&self) -> Option<u64> {
        None
    }

    /// Returns unpredictable bytes; called once per node. A simulator returns seeded bytes, which
    /// together with the clock and task order determine a run.
    fn entropy(&self) -> [u8; 32] {
        *Digest::random().as_bytes()
    }
}

/// Where the state machines of groups run. A slow command in an async task would stall other tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Machines {
    /// A state machine runs on a blocking thread until enough of its commands were fast, then in a
    /// task.
    #[default]
    WhereQuick,
    /// State machines always run on blocking threads. For runtimes with one worker thread, which
    /// one unexpectedly slow command would stall.
    OnThreads,
    /// State machines always run in tasks, however long they take. For single-threaded simulators.
    InTasks,
}

/// A resettable timer. It only wakes the event loop, which then checks its deadlines against the
/// clock.
pub trait Timer: Send + Unpin + 'static {
    /// Sets the deadline, or disarms the timer with `None`. The runtime may round up to a
    /// millisecond.
    fn arm(&mut self, at: Option<Instant>);

    /// Returns `Ready` once after the deadline has passed, which disarms the timer.
    fn poll_fired(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}
