//! The executor of a group, which carries out its jobs: a task while the machine is quick, else a
//! thread.
//!
//! Nobody knows beforehand how long a machine will take, and a task cannot be interrupted: on a
//! runtime with one thread nothing else of the program would go on, and on others the task that was
//! woken last may have to wait for the same thread. So a machine works on a thread until it was
//! quick for long enough ([`Pace`]), and work that is rarely quick, such as a restore, always does.
//! A thread costs each command two wake-ups; that is why quick machines come back.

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
    jobs::{Job, Work},
    pace::Pace,
    reads::Verdict,
    runner::{Carried, Run},
    site::Site,
    store::Store,
    workshop,
};
use crate::runtime::Machines;

/// Jobs that are done before other tasks have their turn.
const JOBS: usize = 256;
/// The time for which a thread waits for more work of the same machine.
const LINGER: Duration = Duration::from_millis(200);

/// Carries out the jobs of one group, wherever it is.
pub(crate) struct Executor {
    reach: Reach,
    runner: Box<dyn Run>,
    /// Jobs that were taken from the queue and are not begun.
    next: VecDeque<Job>,
    wakers: Vec<Waker>,
    pace: Pace,
    machines: Machines,
    /// True if the next job is for a thread, however quick the machine is: a query keeps it busy.
    stays: bool,
    /// The way back to the runtime, as a task.
    home: Home,
}

/// Makes an executor a task of the runtime.
pub(crate) type Home = Arc<dyn Fn(Task) + Send + Sync>;

/// The parts of its group that an executor reaches.
pub(crate) struct Reach {
    pub(super) store: Arc<Store>,
    pub(super) site: Site,
}

/// The reason why an executor does nothing more for the moment.
enum Rest {
    /// There is nothing to do; the waker is registered.
    Idle,
    /// Other tasks have their turn.
    Turn,
    /// The next job is not for the place where the executor is now.
    Elsewhere,
    /// The group is over.
    Over,
}

impl Executor {
    /// An executor that begins as a task of `home`.
    pub(crate) fn start(reach: Reach, runner: Box<dyn Run>, machines: Machines, home: Home) {
        let (next, wakers, pace) = (VecDeque::new(), Vec::new(), Pace::default());
        let begin = Arc::clone(&home);
        let stays = false;
        begin(Task(Some(Self { reach, runner, next, wakers, pace, machines, stays, home })));
    }

    /// Works until there is a reason to rest.
    fn work(&mut self, on_thread: bool, cx: &mut Context<'_>) -> Rest {
        for _ in 0..JOBS {
            let Some(job) = self.next.pop_front() else {
                let woke = self.wake();
                match self.reach.site.jobs.poll(&mut self.next, cx) {
                    // A task that was just woken may wait for this very thread.
                    Poll::Ready(()) if woke && !on_thread => return Rest::Turn,
                    Poll::Ready(()) => continue,
                    Poll::Pending => return Rest::Idle,
                }
            };
            let timed = matches!(job, Job::Work(Work::Apply(_) | Work::Upkeep(_)))
                && self.machines != Machines::InTasks;
            let begun = timed.then(|| self.reach.site.now());
            if self.is_misplaced(&job, on_thread, begun) {
                self.next.push_front(job);
                return Rest::Elsewhere;
            }
            let last = matches!(job, Job::End);
            if on_thread && job.may_last() {
                // Callers whose commands ended must not wait for this slow job.
                self.wake();
            }
            match self.carry_out(job, on_thread, begun) {
                Carried::Out if last => {
                    self.wake();
                    return Rest::Over;
                }
                Carried::Out => {}
                Carried::Partly(rest) => {
                    self.next.push_front(Job::Work(rest));
                    return Rest::Turn;
                }
                Carried::Not(work) => {
                    self.next.push_front(Job::Work(work));
                    self.stays = true;
                    return Rest::Elsewhere;
                }
            }
        }
        Rest::Turn
    }

    /// Does a job; `begun` is the present moment if the job counts for the pace.
    fn carry_out(&mut self, job: Job, on_thread: bool, begun: Option<Instant>) -> Carried {
        let Reach { store, site } = &self.reach;
        let callers = &site.callers;
        let work = match job {
            Job::Work(work) => work,
            Job::Outcome { first, count, outcome } => {
                let answer = |at| self.runner.answer(at);
                callers.ended((first, count), outcome, answer, &mut self.wakers);
                return Carried::Out;
            }
            Job::ReadReady(read) => {
                callers.reads.answer(read, Verdict::Ready);
                return Carried::Out;
            }
            Job::ReadFailed(read) => {
                callers.reads.answer(read, Verdict::Failed);
                return Carried::Out;
            }
            Job::End => {
                callers.end();
                store.close();
                return Carried::Out;
            }
        };
        let commands = if let Work::Apply(run) = &work { run.count } else { 1 };
        let patient = on_thread || self.machines == Machines::InTasks;
        let carried = self.runner.carry_out(work, site, patient);
        if let Some(begun) = begun {
            self.pace.note_batch(commands, begun, site.now());
        }
        carried
    }

    /// True if a job is for a thread and this is a task, or the other way round.
    fn is_misplaced(&mut self, job: &Job, on_thread: bool, begun: Option<Instant>) -> bool {
        let quick = match (self.machines, begun) {
            (Machines::InTasks, _) => true,
            (Machines::WhereQuick, Some(now)) => self.pace.is_quick(now),
            _ => !job.may_last(),
        };
        match (on_thread, job) {
            (false, _) => !quick,
            (true, Job::Work(Work::Apply(_) | Work::Upkeep(_))) => {
                quick && !std::mem::take(&mut self.stays)
            }
            (true, _) => false,
        }
    }

    /// Wakes the callers whose calls ended. True if there were any.
    fn wake(&mut self) -> bool {
        let any = !self.wakers.is_empty();
        self.wakers.drain(..).for_each(Waker::wake);
        any
    }

    /// Works on a thread, until the machine is quick or has nothing to do.
    fn on_thread(mut self) {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut cx = Context::from_waker(&waker);
        loop {
            match self.work(true, &mut cx) {
                Rest::Turn => {}
                Rest::Elsewhere => break,
                Rest::Over => return,
                Rest::Idle if workshop::is_busy() => break,
                Rest::Idle => {
                    thread::park_timeout(LINGER);
                    if self.reach.site.jobs.is_empty() {
                        break;
                    }
                }
            }
        }
        self.wake();
        let home = Arc::clone(&self.home);
        home(Task(Some(self)));
    }
}

/// An executor as a task. It ends when the executor goes to a thread.
pub(crate) struct Task(Option<Executor>);

impl Unpin for Task {}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(executor) = &mut self.0 else { return Poll::Ready(()) };
        let rest = executor.work(false, cx);
        executor.wake();
        match rest {
            Rest::Idle => return Poll::Pending,
            Rest::Turn => {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Rest::Elsewhere => {
                if let Some(executor) = self.0.take() {
                    let background = executor.reach.site.background.clone();
                    workshop::run(&background, move || executor.on_thread());
                }
            }
            Rest::Over => self.0 = None,
        }
        Poll::Ready(())
    }
}

/// Wakes a thread.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
