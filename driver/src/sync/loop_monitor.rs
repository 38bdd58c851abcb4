//! Tells handles whether the event loop runs. The application shares its threads with the loop, and
//! can keep it from running.

use std::{
    panic::{RefUnwindSafe, UnwindSafe},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Waker},
    time::Duration,
};

use event_listener::{Event, EventListener};
use metrics::Counter;
use mosaik_proto::time::Instant;

use super::{first_uses::FirstUses, scheduler::Scheduler, spin_guard::SpinGuard};

/// The time without a round after which the node is stalled. An idle loop runs twice as often, and
/// the other members of a group end its sessions after this long.
pub(crate) const STALL: Duration = Duration::from_secs(3);
/// The time without a round after which the node's timers are no longer relied on.
const LATE: Duration = Duration::from_millis(500);
/// The interval of the backup timer. It is below the margin by which a lock's guard expires early.
const BACKUP_INTERVAL: Duration = Duration::from_millis(125);
/// The time of the last round before the loop starts and after it ends.
pub(super) const NO_ROUND: u64 = u64::MAX;

const ADVICE: &str = "peers may consider this node dead, and its locks and jobs are lost. Keep the \
                      node's runtime running, and move blocking or long work to other threads; if \
                      the program does both, the process was paused or had no processor, or the \
                      host was suspended";

/// The time of the event loop's last round, and what follows from its age.
#[derive(derive_more::Debug)]
#[debug("LoopMonitor {{ .. }}")]
pub(crate) struct LoopMonitor {
    /// In nanoseconds of monotonic time.
    last_round: AtomicU64,
    /// The same in nanoseconds of uptime. Its age counts a suspend of the host, as peers do.
    last_uptime: AtomicU64,
    pub(super) yields: YieldCount,
    pub(super) first_uses: FirstUses,
    /// True from the start of the shutdown.
    is_stopping: AtomicBool,
    spin_guard: SpinGuard,
    pub(super) scheduler: Box<dyn Scheduler>,
    /// The address of the virtual table of the loop's waker, which identifies its kind of task.
    task_kind: AtomicUsize,
    /// Fires after every round.
    ran: Event,
    /// The uptime of the last round before the latest stall that was logged.
    logged: AtomicU64,
    stalls: Counter,
    /// `None` if the node may not use threads.
    backup: Option<BackupTimer>,
}

/// Counts the budgets that ran out. Every send and receive reads it, so it has its own cache line.
#[repr(align(64))]
pub(super) struct YieldCount(pub(super) AtomicU64);

#[derive(Default)]
struct BackupTimer {
    is_armed: AtomicBool,
    fired: Event,
}

// A panic cannot leave the atomics or the clock inconsistent.
impl UnwindSafe for LoopMonitor {}
impl RefUnwindSafe for LoopMonitor {}

impl LoopMonitor {
    pub(crate) fn new(scheduler: Box<dyn Scheduler>, has_threads: bool, stalls: Counter) -> Self {
        Self {
            last_round: AtomicU64::new(NO_ROUND),
            last_uptime: AtomicU64::new(NO_ROUND),
            yields: YieldCount(AtomicU64::new(0)),
            first_uses: FirstUses::default(),
            is_stopping: AtomicBool::new(false),
            spin_guard: SpinGuard::default(),
            scheduler,
            task_kind: AtomicUsize::new(0),
            ran: Event::new(),
            logged: AtomicU64::new(NO_ROUND),
            stalls,
            backup: has_threads.then(BackupTimer::default),
        }
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Records the waker of the loop's task.
    pub(crate) fn on_poll(&self, waker: &Waker) {
        self.task_kind.store(task_kind(waker), Ordering::Relaxed);
    }

    /// Records a round. If it ends a stall, `on_resume` runs while handles still see the stall.
    pub(crate) fn on_round(&self, now: Instant, uptime: Duration, on_resume: impl FnOnce()) {
        let before = self.last_uptime();
        let gap = uptime.saturating_sub(Duration::from_nanos(before));
        if gap >= STALL {
            if self.count_stall(before) {
                tracing::warn!("the node's event loop did not run for {gap:.1?}: {ADVICE}");
            } else {
                tracing::info!("the node's event loop runs again after {gap:.1?}");
            }
            on_resume();
        }
        self.publish(nanos(now), uptime.as_nanos() as u64);
    }

    /// Records that the node shuts down, so that operations may fail at once.
    pub(crate) fn on_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Records that the loop has ended, which is no stall.
    pub(crate) fn on_end(&self) {
        self.on_stopping();
        self.publish(NO_ROUND, NO_ROUND);
    }

    fn publish(&self, round: u64, uptime: u64) {
        self.last_round.store(round, Ordering::Release);
        self.last_uptime.store(uptime, Ordering::Release);
        self.ran.notify(usize::MAX);
    }

    // --- called by handles -----------------------------------------------------------------

    /// Returns true if the loop has not run for [`STALL`]. Call it without a lock, because it logs.
    pub(crate) fn is_stalled(&self) -> bool {
        let round = self.last_uptime();
        let age = self.age_of(round);
        // The loop may never run again, so the first caller that notices logs the stall.
        if age >= STALL && self.count_stall(round) {
            tracing::warn!("the node's event loop has not run for {age:.1?}: {ADVICE}");
        }
        age >= STALL
    }

    /// Like [`is_stalled`](Self::is_stalled), and wakes the task when the stall ends. `listener` keeps
    /// the registration between polls.
    pub(crate) fn poll_stalled(
        &self,
        listener: &mut Option<EventListener>,
        cx: &mut Context<'_>,
    ) -> bool {
        while self.is_stalled() {
            // Register the listener and check again before sleeping, so that no round is missed.
            match listener {
                None => *listener = Some(self.ran.listen()),
                Some(waiting) => {
                    if Pin::new(waiting).poll(cx).is_pending() {
                        return true;
                    }
                    *listener = None;
                }
            }
        }
        *listener = None;
        false
    }

    /// Returns a listener that fires soon if the loop is late, for waits that must end on time even
    /// if the node's runtime stands still. A pool thread keeps the time while anybody listens.
    pub(crate) fn backup_tick(self: &Arc<Self>) -> Option<EventListener> {
        let listener = self.backup.as_ref()?.fired.listen();
        self.arm_backup();
        Some(listener)
    }

    fn arm_backup(self: &Arc<Self>) {
        if self.backup.as_ref().is_some_and(|timer| !timer.is_armed.swap(true, Ordering::SeqCst)) {
            let this = Arc::clone(self);
            self.scheduler.call_on_thread(BACKUP_INTERVAL, Box::new(move || this.on_backup()));
        }
    }

    fn on_backup(self: &Arc<Self>) {
        let Some(timer) = &self.backup else { return };
        timer.is_armed.store(false, Ordering::SeqCst);
        let round = self.last_uptime();
        if self.age_of(round) >= LATE {
            timer.fired.notify(usize::MAX);
        } else if round != NO_ROUND && timer.fired.total_listeners() > 0 {
            self.arm_backup();
        }
    }

    /// Returns true, once, for the stall that follows this round.
    fn count_stall(&self, round: u64) -> bool {
        let is_new = self.logged.swap(round, Ordering::Relaxed) != round;
        self.stalls.increment(u64::from(is_new));
        is_new
    }

    fn age_of(&self, round: u64) -> Duration {
        self.scheduler.uptime().saturating_sub(Duration::from_nanos(round))
    }

    fn last_uptime(&self) -> u64 {
        self.last_uptime.load(Ordering::Acquire)
    }

    // --- called by budgets -----------------------------------------------------------------

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Returns the guard if the node stops, and time slices do not apply.
    pub(super) fn spin_guard(&self) -> Option<&SpinGuard> {
        let applies =
            self.is_stopping() && (self.last_round() == NO_ROUND || self.has_virtual_time());
        applies.then_some(&self.spin_guard)
    }

    pub(super) fn last_round(&self) -> u64 {
        self.last_round.load(Ordering::Acquire)
    }

    pub(super) fn now(&self) -> u64 {
        nanos(self.scheduler.now())
    }

    pub(super) fn has_virtual_time(&self) -> bool {
        self.scheduler.has_virtual_time()
    }

    /// Schedules a task that yields.
    pub(super) fn reschedule(&self, waker: &Waker) {
        // Another kind of waker may belong to a `block_on` inside a task. The runtime would not get
        // to a deferred wake-up before that returns.
        if task_kind(waker) == self.task_kind.load(Ordering::Relaxed) {
            self.scheduler.defer(waker);
        } else {
            waker.wake_by_ref();
        }
    }
}

fn nanos(time: Instant) -> u64 {
    time.since(Instant::ZERO).as_nanos() as u64
}

fn task_kind(waker: &Waker) -> usize {
    std::ptr::from_ref(waker.vtable()).addr()
}
