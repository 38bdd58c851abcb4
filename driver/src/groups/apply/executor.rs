//! The executor runs a group's jobs: in an async task while the state machine is fast, otherwise on
//! a blocking thread.
//!
//! A task cannot be preempted, so a slow state machine would stall a single-threaded runtime and
//! delay tasks on any other. A state machine therefore runs on a thread until enough of its calls
//! were fast ([`Latency`]). Work that is usually slow, such as a restore, always does. Fast state
//! machines move to a task because a thread costs two wake-ups per command.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::Duration,
};

use mosaik_proto::time::Instant;

use super::{
    blocking_limit,
    environment::Environment,
    jobs::{Job, Work},
    latency::Latency,
    runner::{Runner, WorkResult},
};
use crate::{groups::client::read_queue::ReadOutcome, runtime::Machines};

/// The number of jobs after which the executor yields to other tasks.
const JOBS_PER_TURN: usize = 256;
/// How long an idle thread waits for more jobs before the executor moves back to a task.
const LINGER: Duration = Duration::from_millis(200);

/// Runs the jobs of one group, in a task or on a blocking thread.
pub(crate) struct Executor {
    env: Environment,
    runner: Box<Runner>,
    /// Jobs that were taken from the queue and have not started.
    next: VecDeque<Job>,
    wakers: Vec<Waker>,
    latency: Latency,
    machines: Machines,
    /// True if the next job must run on a thread because a query holds the state machine's lock.
    needs_thread: bool,
    /// Spawns the executor as a task again when it leaves a thread.
    spawner: Spawner,
}

/// Spawns an executor as a task on the runtime.
pub(crate) type Spawner = Arc<dyn Fn(Task) + Send + Sync>;

/// The reason why the executor stopped running jobs.
enum Pause {
    /// The queue is empty, and the waker is registered.
    Idle,
    /// The executor yields to other tasks.
    Turn,
    /// The next job needs a move from the task to a thread, or back.
    Migrate,
    /// The member has left the group.
    Closed,
}

impl Executor {
    /// Creates an executor and spawns it as a task.
    pub(crate) fn start(
        env: Environment,
        runner: Box<Runner>,
        machines: Machines,
        spawner: Spawner,
    ) {
        spawner(Task(Some(Self {
            env,
            runner,
            next: VecDeque::new(),
            wakers: Vec::new(),
            latency: Latency::default(),
            machines,
            needs_thread: false,
            spawner: Arc::clone(&spawner),
        })));
    }

    /// Runs jobs until the executor has to pause.
    fn work(&mut self, on_thread: bool, cx: &mut Context<'_>) -> Pause {
        for _ in 0..JOBS_PER_TURN {
            let Some(job) = self.next.pop_front() else {
                let woke = self.wake();
                match self.env.jobs.poll(&mut self.next, cx) {
                    // Yield, because a task that was just woken may be queued on this thread.
                    Poll::Ready(()) if woke && !on_thread => return Pause::Turn,
                    Poll::Ready(()) => continue,
                    Poll::Pending => return Pause::Idle,
                }
            };
            let timed = matches!(job, Job::Work(Work::Apply(_) | Work::Upkeep(_)))
                && self.machines != Machines::InTasks;
            let begun = timed.then(|| self.env.now());
            if self.must_migrate(&job, on_thread, begun) {
                self.next.push_front(job);
                return Pause::Migrate;
            }
            let last = matches!(job, Job::End);
            if on_thread && job.may_be_slow() {
                // Wake the callers of completed commands before this slow job starts.
                self.wake();
            }
            match self.perform(job, on_thread, begun) {
                WorkResult::Done if last => {
                    self.wake();
                    return Pause::Closed;
                }
                WorkResult::Done => {}
                WorkResult::Yielded(rest) => {
                    self.next.push_front(Job::Work(rest));
                    return Pause::Turn;
                }
                WorkResult::LockBusy(work) => {
                    self.next.push_front(Job::Work(work));
                    self.needs_thread = true;
                    return Pause::Migrate;
                }
            }
        }
        Pause::Turn
    }

    /// Runs one job. `begun` is its start time if its latency is measured.
    fn perform(&mut self, job: Job, on_thread: bool, begun: Option<Instant>) -> WorkResult {
        let env = &self.env;
        let callers = &env.callers;
        match job {
            Job::Work(work) => {
                let commands = if let Work::Apply(run) = &work { run.count } else { 1 };
                let may_block = on_thread || self.machines == Machines::InTasks;
                let result = self.runner.perform(work, env, may_block);
                if let Some(begun) = begun {
                    self.latency.note_batch(commands, begun, env.now());
                }
                return result;
            }
            Job::Outcome { first, count, outcome } => {
                let answer = |at| self.runner.answer(at);
                callers.ended((first, count), outcome, answer, &mut self.wakers);
            }
            Job::ReadReady(read) => callers.reads.answer(read, ReadOutcome::Ready),
            Job::ReadFailed(read) => callers.reads.answer(read, ReadOutcome::Failed),
            Job::Barrier(barrier) => self.runner.on_barrier(barrier, env),
            Job::Call(callback) => callback.0(),
            Job::End => {
                callers.end();
                env.snapshots.store.close();
            }
        }
        WorkResult::Done
    }

    /// Returns true if the job needs a thread and this is a task, or the other way round.
    fn must_migrate(&mut self, job: &Job, on_thread: bool, begun: Option<Instant>) -> bool {
        let quick = match (self.machines, begun) {
            (Machines::InTasks, _) => true,
            (Machines::WhereQuick, Some(now)) => self.latency.is_fast(now),
            _ => !job.may_be_slow(),
        };
        match (on_thread, job) {
            (false, _) => !quick,
            (true, Job::Work(Work::Apply(_) | Work::Upkeep(_))) => {
                quick && !std::mem::take(&mut self.needs_thread)
            }
            (true, _) => false,
        }
    }

    /// Wakes the callers of completed commands. Returns true if there were any.
    fn wake(&mut self) -> bool {
        let any = !self.wakers.is_empty();
        self.wakers.drain(..).for_each(Waker::wake);
        any
    }

    /// Runs jobs on a blocking thread until the state machine is fast or idle.
    fn on_thread(mut self) {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut cx = Context::from_waker(&waker);
        loop {
            match self.work(true, &mut cx) {
                Pause::Turn => {}
                Pause::Migrate => break,
                Pause::Closed => return,
                Pause::Idle if blocking_limit::is_busy() => break,
                Pause::Idle => {
                    thread::park_timeout(LINGER);
                    if self.env.jobs.is_empty() {
                        break;
                    }
                }
            }
        }
        self.wake();
        let spawner = Arc::clone(&self.spawner);
        spawner(Task(Some(self)));
    }
}

/// The async task of an executor. It completes when the executor moves to a thread.
pub(crate) struct Task(Option<Executor>);

impl Unpin for Task {}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(executor) = &mut self.0 else { return Poll::Ready(()) };
        let rest = executor.work(false, cx);
        executor.wake();
        match rest {
            Pause::Idle => return Poll::Pending,
            Pause::Turn => {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Pause::Migrate => {
                if let Some(executor) = self.0.take() {
                    let background = executor.env.background.clone();
                    blocking_limit::run(&background, move || executor.on_thread());
                }
            }
            Pause::Closed => self.0 = None,
        }
        Poll::Ready(())
    }
}

/// A waker that unparks a thread.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
