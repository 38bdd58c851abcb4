//! Tells a signal for the whole process group from one for `mosaik lock` alone.
//!
//! The command has got the first kind already, and many programs abandon their cleanup at a second
//! signal. No system tells a process which kind it has received, so an idle `cat` waits in the group,
//! and dies of the first kind. It is another program, so that `killall mosaik` does not reach it.

use std::{
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    process::{Child, Command, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use crate::process::disposition;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Without a `cat`, every signal counts as one for `mosaik lock` alone.
pub(super) struct Sentinel(Option<Child>);

impl Sentinel {
    pub(super) fn start() -> Self {
        let start = |program| {
            let mut cat = Command::new(program);
            cat.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
            #[allow(unsafe_code, reason = "the standard library cannot set a child's limits")]
            // SAFETY: the closure makes only system calls.
            unsafe {
                cat.pre_exec(|| {
                    disposition::forbid_core_dump();
                    Ok(())
                });
            }
            cat.spawn().ok()
        };
        Self(["/bin/cat", "cat"].into_iter().find_map(start))
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.0.as_mut().is_some_and(|cat| matches!(cat.try_wait(), Ok(Some(_))))
    }

    /// Ends the sentinel, and returns the signal that it has got. A signal takes effect before the end of
    /// the input does, however late the process is scheduled.
    pub(super) async fn stop(mut self) -> Option<i32> {
        let cat = self.0.as_mut()?;
        cat.stdin = None;
        loop {
            if let Some(status) = cat.try_wait().ok()? {
                return status.signal();
            }
            _ = kill_process(Pid::from_child(cat), Signal::CONT);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
