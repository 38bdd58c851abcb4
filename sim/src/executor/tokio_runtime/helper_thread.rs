//! Lets a test that runs in a tokio runtime drive others, which tokio forbids on the same thread.

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::mpsc::{SyncSender, sync_channel},
    thread,
};

use tokio::runtime::Handle;

type Job = Box<dyn FnOnce() + Send>;

thread_local! {
    /// The helper of this thread, which ends with it.
    static HELPER: SyncSender<Job> = start();
}

/// Runs `work` on a thread that is in no runtime. The caller waits, so the two never race.
pub(super) fn outside_runtime<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> R {
    if Handle::try_current().is_err() {
        return work();
    }
    let (sender, result) = sync_channel(1);
    let job = Box::new(move || drop(sender.send(catch_unwind(AssertUnwindSafe(work)))));
    HELPER.with(|helper| helper.send(job)).expect("the helper outlives this thread");
    result.recv().expect("every job replies").unwrap_or_else(|panic| resume_unwind(panic))
}

fn start() -> SyncSender<Job> {
    let (sender, jobs) = sync_channel::<Job>(1);
    thread::spawn(move || jobs.into_iter().for_each(|job| job()));
    sender
}
